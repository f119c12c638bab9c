package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// A job or a lock can be newer than the snapshot of the transaction that receives it. The transaction would then miss the rows that it is meant to
// process, so its snapshot advances. COMMIT still validates from the first snapshot, because the client may have computed its writes from what it
// read there.

// snapshots has what a transaction needs to know about its earlier reads when its snapshot advances.
type snapshots struct {
	first ids.Tick       // the tick before the first advance; 0 if there was none
	reads []relationRead // one for each relation
}

// relationRead is a transaction's first read of a relation whose result COMMIT does not validate.
type relationRead struct {
	reading.Input
	tick ids.Tick
}

// adopt makes the tick of a confirmed snapshot that of a transaction that has none yet. The caller must buffer the row that it has read, so that
// checkAdvance and COMMIT validate it.
func (tx *transaction) adopt(snap *reading.Snapshot) {
	if snap.MustSee != 0 && tx.tick == 0 {
		tx.tick, tx.mustSee = snap.Tick, snap.MustSee
	}
}

// noteRead records the relations that a statement has read at a snapshot.
func (tx *transaction) noteRead(p *plan.Plan, snap *reading.Snapshot) {
	if tx.status != txOpen || snap.MustSee != 0 {
		return
	}
	for _, in := range reading.InputsOf(p) {
		if in.AsOf == 0 && !slices.ContainsFunc(tx.snapshots.reads, func(r relationRead) bool { return r.Object == in.Object }) {
			tx.snapshots.reads = append(tx.snapshots.reads, relationRead{in, snap.Tick})
		}
	}
}

// Advance makes the session's later reads include a tick, even in a transaction that has read an earlier one.
func (rd *Reader) Advance(to ids.Tick) {
	rd.Acknowledge(to)
	if tx := &rd.tc.tx; tx.isOlderThan(to) {
		if tx.mustSee == 0 { // otherwise the tick is not final yet
			tx.snapshots.first = cmp.Or(tx.snapshots.first, tx.tick)
		}
		tx.mustSee = to
	}
}

// isOlderThan reports whether the transaction's next read could lack the writes of a tick.
func (tx *transaction) isOlderThan(tick ids.Tick) bool {
	return tx.status == txOpen && tx.tick != 0 && max(tx.tick, tx.mustSee) < tick
}

// OutdatedRead returns the name of a relation that the open transaction has read, and that may have changed between its snapshot and a later tick.
// It returns "" if there is none.
func (rd *Reader) OutdatedRead(ctx context.Context, tick ids.Tick) (name string, err error) {
	if !rd.tc.tx.isOlderThan(tick) {
		return "", nil
	}
	rd.Acknowledge(tick) // also for a retry of the transaction
	for _, r := range rd.tc.tx.snapshots.reads {
		var snap *reading.Snapshot
		err := rd.tc.Outside(func() (err error) { snap, err = rd.SnapshotOf(ctx, []reading.Input{r.Input}); return err })
		if err != nil && !reading.IsReplaced(err) {
			return "", err
		}
		if err != nil || !rd.Unchanged(ctx, snap, r.Input, r.tick) {
			return r.Name, nil
		}
	}
	return "", nil
}

// readsTwoSnapshots reports whether a transaction has read relations both before and after an advance of its snapshot.
func (tx *transaction) readsTwoSnapshots() bool {
	s := &tx.snapshots
	return s.first != 0 && tx.tick > s.first && slices.ContainsFunc(s.reads, func(r relationRead) bool { return r.tick < tx.tick })
}

// firstReadOf returns the earliest tick at which a table was read, directly or through a view, or 0. log is the ID of the table's log.
func (s *snapshots) firstReadOf(c *catalogcache.Snapshot, log uint64) ids.Tick {
	for _, r := range s.reads {
		if r.View && c.LogsOf(plan.ScanView, r.Object)[log] {
			return r.tick
		}
	}
	return 0
}

// checkEarlierReads prevents lost updates after an advance of the snapshot. It fails if the transaction changes a row of which it may have read an
// earlier version. snap is a snapshot for the table.
func (c *tableCommit) checkEarlierReads(ctx context.Context, snap *reading.Snapshot, changes []*changedRow) error {
	if c.firstRead == 0 {
		return nil
	}
	keys, rows, err := c.keysOf(changes)
	if err != nil {
		return err
	}
	if swapped, err := c.wr.catalog.SwapTick(ctx, c.ch.Table.ID); err != nil || swapped > c.firstRead {
		return cmp.Or(err, reading.ReplacedInTransaction(c.ch.Table.Name))
	}
	then := *snap
	then.Tick = c.firstRead
	found, err := c.existing(ctx, &then, rows, keys, true)
	if err != nil {
		return err
	}
	var prints fingerprints
	for i, r := range changes {
		if at, there := found.At[r.key]; there && (!r.stored || prints.of(found.Rows, at) != r.before) {
			return c.concurrentUpdate(rows, i)
		}
	}
	return nil
}

// checkAdvance checks that the rows which the transaction has changed are the same at the snapshot's tick. The errors are those of COMMIT.
func (wr *Writer) checkAdvance(ctx context.Context, snap *reading.Snapshot, from ids.Tick) error {
	for _, t := range wr.tc.tx.changes.tables {
		c, err := wr.newTableCommit(t, from)
		if err != nil {
			return err
		}
		stored := *snap
		stored.Own, stored.Reads = nil, nil
		if err := c.checkRows(ctx, &stored, t.rows); reading.IsReplaced(err) {
			return reading.ReplacedInTransaction(t.table.Name)
		} else if err != nil {
			return err
		}
	}
	return nil
}
