package reading

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Most statements of applications are about one row of a table, whose key they name. A row's partition knows which rows were changed of late, so it can tell whether a row as of a tick that
// is at hand is the row as it is now. Then nobody has to be asked how far all partitions are, and what was written a moment ago, to other rows, needn't be waited for.

// ErrNotAsNow says that a row has changed since the layout's tick, or that nobody can tell.
var ErrNotAsNow = fault.New(fault.Conflict, "the row may have changed since the requested tick").WithReason("CHANGED_SINCE")

// NotAsNow tells whether a statement has to be read at a tick that Readable finds, as the layout was one of AsNow. It has given no row.
func NotAsNow(err error) bool { return fault.HasReason(err, "CHANGED_SINCE") }

// ofOne is how old the tick may be that AsNow finds. An older one is of a table that is far behind, where more rows have changed since than not.
const ofOne = time.Second

// AsNow returns a layout for statements about rows of a table that are looked for by their keys, one in each query: each row is as of the layout's tick and as it is now, or the query fails
// with NotAsNow. heard is the newest tick that who asks has seen something of, at least 1. tick is that of a transaction that goes on; 0: the newest that this node has at hand. Nil: there is none.
func (gw *Gateway) AsNow(ctx context.Context, table *sql.Object, tick, heard ids.Tick) *Layout {
	var l *Layout
	if tick == 0 {
		l = gw.recentLayout(ctx, table)
	} else {
		l = gw.At(ctx, table, tick)
	}
	if l != nil {
		l.asNow = heard
	}
	return l
}

// oneTickPatience is how long ReadableAfterChange relies on a single tick. It exceeds the longest interval of awaited ticks.
const oneTickPatience = 50 * time.Millisecond

// ReadableAfterChange is Readable for a writer whose row has changed since the tick that it has tried. Such a writer needs one more tick. Readable
// would speed up all ticks for a while, and a busy table has enough of these writers to make that permanent.
func (gw *Gateway) ReadableAfterChange(ctx context.Context, inputs []Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*Layout, error) {
	defer time.AfterFunc(oneTickPatience, gw.applied.WantTick).Stop()
	return gw.readable(ctx, inputs, minTick, wanted, gw.awaitsOne(), maxStaleness)
}

// atHand returns the newest tick as of which this node can read a table in all partitions that it leads; 0: there is none, or it is too old.
func (gw *Gateway) atHand(ctx context.Context, table *sql.Object) ids.Tick {
	c := gw.catalog()
	if c.Views[ids.StreamID(table.ID)] == nil {
		return 0
	}
	var parts []ids.PartitionID
	for _, p := range c.State.Partitions {
		if ids.NodeID(p.Primary) == gw.self {
			parts = append(parts, ids.PartitionID(p.Id))
		}
	}
	// A partition that has just come here may have to work the rows out first: that is waited for by Readable, which knows what else to do.
	ctx, cancel := context.WithTimeout(ctx, apart)
	defer cancel()
	done, err := gw.views.BeginRead(ctx, ids.StreamID(table.ID), parts, 0)
	if err != nil || len(done) == 0 {
		return 0
	}
	tick := slices.Min(done)
	if len(parts) < len(c.State.Partitions) {
		tick = gw.reached.before(tick, time.Now())
	}
	if gw.applied.TickAge(tick) <= ofOne {
		return tick
	}
	return 0
}

// reachedTicks are ticks that this node has reached. Others close a tick a moment earlier or later: whoever looks for one that all have had time for finds it here.
type reachedTicks struct {
	mu          sync.Mutex
	older, last ids.Tick
	at          time.Time // when last was reached
}

// apart is how long others may need to reach a tick after this node, while they have transactions that hold it back.
const apart = 10 * time.Millisecond

// before takes a tick that is reached now, and returns one that was reached a moment ago, or this one after a pause.
func (r *reachedTicks) before(tick ids.Tick, now time.Time) ids.Tick {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch since := now.Sub(r.at); {
	case since > 10*apart:
		r.older, r.last, r.at = tick, tick, now
	case since > apart:
		r.older, r.last, r.at = r.last, max(r.last, tick), now
	}
	return r.older
}

// At returns a layout for statements about rows of a table that are looked for by their keys, as of a tick that all partitions have reached, or will in a moment. Nobody is
// asked where they are: those that have moved say so. Nil: this node may be cut off, or the table wasn't there at that tick, or isn't any more.
func (gw *Gateway) At(ctx context.Context, table *sql.Object, tick ids.Tick) *Layout {
	c := gw.catalog()
	def := c.Views[ids.StreamID(table.ID)]
	if def == nil || def.ReplacedBy != 0 || table.Kind != syntax.ObjectTable || tick < ids.Tick(def.CreatedTick) || gw.applied.Fresh(catalogcache.StaleGrace) != nil {
		return nil
	}
	if first, err := gw.applied.SwapTick(ctx, table.ID); err != nil || tick < first {
		return nil
	}
	l := &Layout{Tick: tick, nodes: map[ids.NodeID][]ids.PartitionID{}, unasked: true, maxStaleness: gw.cfg.MaxStaleness}
	for _, p := range c.State.Partitions {
		if p.Primary == "" {
			return nil
		}
		l.nodes[ids.NodeID(p.Primary)] = append(l.nodes[ids.NodeID(p.Primary)], ids.PartitionID(p.Id))
	}
	return l
}

// Heard is what AsNow was given: what is read at the layout is as it is now, and not only as of its tick. 0: it was made otherwise.
func (l *Layout) Heard() ids.Tick { return l.asNow }

// LooksForOne tells whether a plan reads nothing but one row of a table, by its whole key.
func LooksForOne(p *plan.Plan, table *sql.Object) bool {
	scans := 0
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			if s := p.Stages[i].Ops[j].Scan; s != nil {
				if scans++; s.Object != table.ID || !ofOneRow(s, table) {
					return false
				}
			}
		}
	}
	return scans == 1
}

func ofOneRow(s *plan.Scan, table *sql.Object) bool {
	return s.Kind == plan.ScanView && s.AsOf == 0 && len(table.Key) > 0 && len(s.KeyPrefix) == len(table.Key) && len(s.Keys)+len(s.KeyAmong) == 0 && s.Index == nil
}

// rowOf returns the record's key of the only row that a scan looks for, and the partition that has both the row and its record. Not ok: it looks for others, or they are apart, as
// the columns of a key may be in another order in each.
func rowOf(c *catalogcache.Snapshot, s *plan.Scan) (p ids.PartitionID, log ids.StreamID, width int, key uint64, ok bool) {
	table := c.Objects[ids.StreamID(s.Object)]
	if table == nil || table.Kind != syntax.ObjectTable || table.Stream == nil || !ofOneRow(s, table) {
		return 0, 0, 0, 0, false
	}
	values := make([]record.Value, 0, 2)
	for _, name := range table.Stream.PrimaryKey {
		at := slices.Index(table.Key, table.Columns.Index(name))
		if at < 0 {
			return 0, 0, 0, 0, false
		}
		values = append(values, s.KeyPrefix[at])
	}
	of := record.AppendKey(nil, values)
	rows, ok := partitionOfKey(c, table, s.KeyPrefix)
	width = c.PartitionsOf(table.Stream)
	p, log, there := c.Place(table.Stream, int(ring.Partition(of, width)))
	return p, log, width, logformat.KeyHash(of), ok && there && rows == p
}

// asNow tells whether the row that a stage looks for in some partitions is as it was at l's tick.
func (pr *Partitions) asNow(s *plan.Stage, parts []ids.PartitionID, l *Layout) bool {
	leaf := LeafOf(s)
	if leaf < 0 {
		return false
	}
	p, log, width, key, ok := rowOf(pr.catalog(), s.Ops[leaf].Scan)
	return ok && len(parts) == 1 && parts[0] == p && pr.host.Unchanged(p, log, width, key, l.Tick, l.asNow)
}
