package reading

import (
	"context"
	"slices"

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

// A statement that names one row by its key needs no new tick. It can read at a tick that is already available, if the row's primary confirms that
// the row has not changed since. It then neither asks all nodes for their progress, nor waits for recent writes to other rows. See "Statements by
// key" in session/DESIGN.md.

// ErrRowChanged means that the primary could not confirm that a row is unchanged since the snapshot's tick.
var ErrRowChanged = fault.New(fault.Conflict, "the row may have changed since the requested tick").WithReason("CHANGED_SINCE")

// RowChanged reports whether an error is ErrRowChanged, from any node. The read has returned no row, and must be repeated at a snapshot from Readable.
func RowChanged(err error) bool { return fault.HasReason(err, "CHANGED_SINCE") }

// ConfirmedSnapshot returns a snapshot for queries that each read one row of a table or view by its key, or nil if none is available. Such a query
// returns a row that includes all writes up to mustSee, or fails with ErrRowChanged. mustSee is at least 1.
//
// tick is that of an open transaction, which can only read tables this way. If it is 0, the snapshot has a recent tick.
func (gw *Gateway) ConfirmedSnapshot(ctx context.Context, o *sql.Object, tick, mustSee ids.Tick) *Snapshot {
	var shared *Snapshot
	switch {
	case tick != 0:
		shared = gw.SnapshotAt(ctx, o, tick)
	case o.Kind == syntax.ObjectTable:
		shared = gw.sharedTableSnapshot(ctx, o)
	default:
		shared = gw.sharedViewSnapshot(ctx, o, mustSee)
	}
	if shared == nil {
		return nil
	}
	snap := *shared
	snap.MustSee = mustSee
	return &snap
}

// SnapshotAt returns a snapshot for reading rows of a table or view by key, at a tick that all partitions have reached or soon will. It asks no other node, so
// only the read discovers a partition that has moved. It returns nil if this node may be cut off, or the relation did not have these rows at that tick.
func (gw *Gateway) SnapshotAt(ctx context.Context, o *sql.Object, tick ids.Tick) *Snapshot {
	c := gw.catalog()
	def := c.Views[ids.StreamID(o.ID)]
	if def == nil || def.ReplacedBy != 0 || tick < ids.Tick(max(def.CreatedTick, def.PatchedTick)) || gw.applied.Fresh(catalogcache.StaleGrace) != nil {
		return nil
	}
	if first, err := gw.applied.SwapTick(ctx, o.ID); err != nil || tick < first {
		return nil
	}
	nodes, err := gw.primaries(c)
	if err != nil {
		return nil
	}
	return &Snapshot{Tick: tick, nodes: nodes, unasked: true, maxStaleness: gw.cfg.MaxStaleness}
}

// KeyedRelation returns the relation of which a plan reads nothing but one row by its whole key, if ConfirmedSnapshot can serve that read. Otherwise
// it returns nil.
func KeyedRelation(c *catalogcache.Snapshot, p *plan.Plan) *sql.Object {
	scan := onlyScan(p)
	if scan == nil {
		return nil
	}
	o := c.Objects[ids.StreamID(scan.Object)]
	switch {
	case o == nil || !readsOneRow(scan, o):
		return nil
	case o.Kind == syntax.ObjectTable:
		return o
	// Only a Lookup confirms a view's row, by the view's deltas. Retention removes rows without a delta.
	case o.Kind != syntax.ObjectView || o.Plan.Retention != 0 || !isLookup(p):
		return nil
	}
	if _, placed := partitionOfKey(c, o, scan.KeyPrefix); !placed {
		return nil
	}
	return o
}

// ReadsOneRow reports whether a plan reads nothing but one row of a table, by its whole key.
func ReadsOneRow(p *plan.Plan, table *sql.Object) bool {
	scan := onlyScan(p)
	return scan != nil && scan.Object == table.ID && readsOneRow(scan, table)
}

// onlyScan returns the scan of a plan that has exactly one, and otherwise nil.
func onlyScan(p *plan.Plan) (only *plan.Scan) {
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			if s := p.Stages[i].Ops[j].Scan; s != nil && only != nil {
				return nil
			} else if s != nil {
				only = s
			}
		}
	}
	return only
}

func readsOneRow(s *plan.Scan, o *sql.Object) bool {
	return s.Kind == plan.ScanView && s.AsOf == 0 && len(o.Key) > 0 && len(s.KeyPrefix) == len(o.Key) && len(s.Keys)+len(s.KeyAmong) == 0 && s.Index == nil
}

// rowUnchanged reports whether the primary confirms that a row of a table has not changed since the request's tick.
func (pr *Partitions) rowUnchanged(c *catalogcache.Snapshot, req rowRequest) bool {
	table := req.relation
	if table.Kind != syntax.ObjectTable || table.Stream == nil {
		return false
	}
	values := make([]record.Value, 0, 2)
	for _, name := range table.Stream.PrimaryKey {
		at := slices.Index(table.Key, table.Columns.Index(name))
		if at < 0 {
			return false
		}
		values = append(values, req.key[at])
	}
	key, width := record.AppendKey(nil, values), c.PartitionsOf(table.Stream)
	ofRecord, log, known := c.Place(table.Stream, int(ring.Partition(key, width)))
	ofRow, placed := partitionOfKey(c, table, req.key)
	// The row and its record can be in different partitions, because their keys may order the columns differently.
	return known && placed && ofRecord == req.partition && ofRow == req.partition &&
		pr.host.Unchanged(req.partition, log, width, logformat.KeyHash(key), req.tick, req.mustSee)
}

// stageUnchanged is rowUnchanged for the general path, in which a stage scans some partitions.
func (pr *Partitions) stageUnchanged(s *plan.Stage, parts []ids.PartitionID, snap *Snapshot) bool {
	leaf := LeafOf(s)
	if leaf < 0 || len(parts) != 1 {
		return false
	}
	c, scan := pr.catalog(), s.Ops[leaf].Scan
	o := c.Objects[ids.StreamID(scan.Object)]
	return o != nil && readsOneRow(scan, o) && pr.rowUnchanged(c, rowRequest{relation: o, key: scan.KeyPrefix, partition: parts[0], tick: snap.Tick, mustSee: snap.MustSee})
}
