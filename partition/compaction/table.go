package compaction

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// A table's log is compacted by key: the primary appends the rows again whose last record lies in the front of the log,
// and then the front is removed. A copy is appended only while no other record of its key can have come since (see
// AppendCopies), so it is the same row once more, a record as any other: nobody who reads the log or its replicas needs to know
// of it, and whatever a crash interrupts is simply begun again.

// tableProgress is what is known of one table's log in one partition. Only the compaction loop uses it.
type tableProgress struct {
	// since identifies this node's time as the primary. It spans epochs, because the removal waits a minute, and a replica that keeps
	// leaving and joining would otherwise prevent it forever.
	since ids.Epoch
	again int64 // bytes of the log from which on it is looked at again

	// A pass that skipped rows of open transactions is repeated for the same front, once the stable offset has reached repeatAt.
	repeatFront, repeatAt ids.Offset

	trimTo ids.Offset // everything below is superseded or copied; 0: nothing waits
	tick   ids.Tick   // by records up to this tick
}

// compacted is a table's log as the loop found it.
type compacted struct {
	replica.LogState
	def *streamv1.Stream

	vacuum   ids.Tick // see StreamDef.VacuumTick
	width    uint32
	widening *internalv1.TableWidening // nil if the table has never been widened
}

func (l *compacted) bytes() int64 { return int64(l.CommittedBytes - l.LocalBytes) }

// compact is the loop that compacts the logs of tables, one after the other.
func (c *Compactor) compact(ctx context.Context) {
	ticker := time.NewTicker(c.cfg.Interval)
	defer ticker.Stop()
	var known map[replica.Handle]*replicaProgress
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			current := map[replica.Handle]*replicaProgress{} // omits the replicas that have been removed
			c.driver.Each(func(hd replica.Handle) {
				if current[hd] = known[hd]; current[hd] == nil {
					current[hd] = &replicaProgress{map[ids.StreamID]*tableProgress{}, map[ids.StreamID]*cleaned{}}
				}
				c.compactReplica(ctx, hd, current[hd])
			})
			known = current
		}
	}
}

// replicaProgress is what the compaction loop remembers about the logs of one replica.
type replicaProgress struct {
	tables map[ids.StreamID]*tableProgress
	topics map[ids.StreamID]*cleaned
}

func (c *Compactor) compactReplica(ctx context.Context, hd replica.Handle, known *replicaProgress) {
	var tables []*compacted
	hd.View(func(r *replica.Replica) { tables = tableLogs(r, known.tables) })
	for _, l := range tables {
		if ctx.Err() != nil {
			return
		}
		if err := c.compactLog(ctx, hd, l, known.tables); err != nil && ctx.Err() == nil {
			c.log.Warn("compaction of a table's log was interrupted; it will be retried", "partition", hd.ID(), "stream", l.Stream, "error", err)
		}
	}
	if c.cfg.MinBytes == 0 {
		return
	}
	if err := c.cleanTopics(ctx, hd, known.topics); err != nil && ctx.Err() == nil {
		c.log.Warn("compaction of a topic's log was interrupted; it will be retried", "partition", hd.ID(), "error", err)
	}
}

// tableLogs returns the logs of tables that a primary may compact, and deletes obsolete entries from known.
func tableLogs(r *replica.Replica, known map[ids.StreamID]*tableProgress) []*compacted {
	if _, ok := r.Sequencer().ClosedTick(); !ok {
		clear(known)
		return nil
	}
	replica.ForgetDropped(known, r.Catalog())
	var out []*compacted
	for s := range r.Streams() {
		// While a table is being widened, the old partitions have rows that exist nowhere else, and the new ones need their tombstones.
		if def := r.Catalog().Streams[s]; def != nil && len(def.Stream.PrimaryKey) > 0 && !catalog.IsWidening(def) {
			out = append(out, describeTable(r, def))
		}
	}
	return out
}

// describeTable describes a table's log in this partition, which may be empty.
func describeTable(r *replica.Replica, def *internalv1.StreamDef) *compacted {
	return &compacted{
		LogState: r.Log(ids.StreamID(def.Stream.Id)), def: def.Stream, width: r.Catalog().WidthOf(def), widening: def.Widening, vacuum: ids.Tick(def.VacuumTick),
	}
}

// mustCompact reports whether a log begins with records that are compacted whatever their size: those before a VACUUM FULL, and those that were placed
// by an earlier width, among which a Kafka consumer would find old versions of the rows that have moved.
func (c *Compactor) mustCompact(p ids.PartitionID, l *compacted) (old bool) {
	through := ids.Tick(l.widening.GetLastOldTick())
	if l.Closed >= l.vacuum { // otherwise the copies could get a tick that is to be compacted again
		through = max(through, l.vacuum)
	}
	// An error only postpones the pass.
	cursor := logformat.NewCursor(p, l.Stream, l.Local)
	cursor.MaxTick, cursor.Lazy = through, true
	_ = c.reader.Read(cursor, func(*logformat.Batch) (bool, error) {
		old = true
		return false, nil
	})
	return old
}

// mostlyLive reports whether the table's row count shows that a pass would find too few obsolete records. It leaves a margin below one half,
// because a pass that finds too few is not repeated until the log has doubled.
func (c *Compactor) mostlyLive(l *compacted) bool {
	return 9*c.reader.TableRows(l.Partition, l.Stream) > 4*int64(l.Committed-l.Local)
}

// compactLog takes the next step with one table's log.
func (c *Compactor) compactLog(ctx context.Context, hd replica.Handle, l *compacted, known map[ids.StreamID]*tableProgress) error {
	state := known[l.Stream]
	if state == nil || state.since != l.PrimarySince {
		state = &tableProgress{since: l.PrimarySince, again: c.cfg.MinBytes}
		known[l.Stream] = state
	}
	if state.trimTo != 0 {
		return c.trimCompacted(hd, l, state)
	}
	forced := c.mustCompact(hd.ID(), l)
	if !forced && (l.bytes() < state.again || c.cfg.MinBytes == 0 || c.mostlyLive(l)) || l.Stable < state.repeatAt {
		return nil
	}
	pass := &compactionPass{compactor: c, hd: hd, l: l, front: l.Committed, limit: min(l.Stable, cmp.Or(state.repeatFront, l.Stable)), forced: forced}
	pass.verbatim = !forced // a forced pass may encode the records again
	// The copies in the new partitions supersede the records of moved keys.
	pass.moved, pass.tick = catalog.MovedKeys(l.def, hd.ID(), math.MaxInt64), ids.Tick(l.widening.GetCopiedTick())
	worth, err := pass.run(ctx)
	if err != nil {
		return err
	}
	if pass.skipped {
		state.repeatFront, state.repeatAt = pass.front, pass.seen
		return nil
	}
	state.repeatFront = 0
	if !worth {
		state.again = max(c.cfg.MinBytes, 2*l.bytes())
		return nil
	}
	state.trimTo, state.tick = pass.front, pass.tick
	if state.again = c.cfg.MinBytes; pass.front == l.Committed { // what is left is the rows, once
		state.again = max(state.again, 2*pass.liveBytes)
	}
	c.counts.compacted.Add(1)
	return nil
}

// trimCompacted removes the front of a log once nobody reads it or asks for the rows as they were before its records were
// superseded: a view of the table that is computed anew has the rows right from then on only.
func (c *Compactor) trimCompacted(hd replica.Handle, l *compacted, state *tableProgress) error {
	if l.Closed < state.tick || l.Closed-state.tick < c.cfg.Delay {
		return nil
	}
	if low := c.writer.LowWater(hd.ID(), l.Stream); low < state.trimTo {
		return nil
	}
	if state.trimTo > l.Local {
		at, err := logformat.Search(c.store, hd.ID(), l.Stream, l.Local, l.Committed, func(b *logformat.Header) bool { return b.End() > state.trimTo })
		if err != nil {
			if fault.KindOf(err) == fault.Corrupted {
				return hd.ReportDamage(err)
			}
			return err
		}
		hd.Update(func(r *replica.Replica) {
			if r.Log(l.Stream).PrimarySince == state.since && !catalog.IsWidening(r.Catalog().Streams[l.Stream]) && c.writer.Trim(r, l.Stream, replica.TrimPoint{Start: at.Base, Local: at, Evicted: l.Local}) {
				r.Retention().TrimIndex()
				c.counts.compactedBytes.Add(int64(at.Bytes - l.LocalBytes))
			}
		})
	}
	state.trimTo = 0
	return nil
}
