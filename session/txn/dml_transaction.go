package txn

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/maphash"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// ownWrites collects the changes of one statement in a transaction, in order.
type ownWrites struct {
	of     *tableChanges // the transaction's earlier changes of the table; may be nil
	prints fingerprints
	rows   []*changedRow
	rules  *keyRules // may be nil
	events []keyEvent
}

// put records the new value of a key; see changeStatement.put.
func (o *ownWrites) put(key, value []byte, was *record.Delta, wasAt int, is *record.Delta, isAt int) {
	r := &changedRow{key: string(key), value: value, has: o.rules.of(is, isAt)}
	if old := o.of.row(r.key); old != nil {
		r.stored, r.before, r.had = old.stored, old.before, old.had
	} else if was != nil {
		r.stored, r.before, r.had = true, o.prints.of(was, wasAt), o.rules.of(was, wasAt)
	}
	o.rows = append(o.rows, r)
}

// note records the change of a row for constraint checks, even if its key changes.
func (o *ownWrites) note(was *record.Delta, wasAt int, is *record.Delta, isAt int) {
	if o != nil && o.rules != nil {
		o.events = append(o.events, keyEvent{o.rules, o.rules.of(was, wasAt), o.rules.of(is, isAt)})
	}
}

// fingerprints hashes rows, to detect concurrent changes.
type fingerprints struct{ buf []byte }

var fingerprintSeed = maphash.MakeSeed()

func (f *fingerprints) of(d *record.Delta, i int) uint64 {
	f.buf = f.buf[:0]
	for k := range d.Cols {
		at := len(f.buf)
		if !d.Cols[k].Null(i) {
			f.buf = record.AppendText(f.buf, &d.Cols[k], i)
			at--
		}
		f.buf = binary.LittleEndian.AppendUint32(f.buf, uint32(len(f.buf)-at)) // 0 for NULL, otherwise the length plus one
	}
	return maphash.Bytes(fingerprintSeed, f.buf)
}

// runInTransactionReplanning is runInTransaction for a table whose rows may be rebuilt concurrently. Only a transaction that has not read yet can
// continue with the new rows.
func (c *changeStatement) runInTransactionReplanning(ctx context.Context) error {
	tx := &c.wr.tc.tx
	for {
		err := c.runInTransaction(ctx)
		if !reading.IsReplaced(err) {
			return err
		}
		if tx.tick != 0 || !tx.changes.Empty() {
			return reading.ReplacedInTransaction(c.ch.Table.Name)
		}
		if err := c.replan(ctx); err != nil {
			return err
		}
	}
}

// runInTransaction executes the statement in the open transaction, whose later statements see its changes.
func (c *changeStatement) runInTransaction(ctx context.Context) error {
	tx := &c.wr.tc.tx
	picks := tx.tick == 0 || tx.mustSee != 0 // this statement chooses the transaction's tick
	defer c.wr.reader.changed.endStatement()
	for key := c.keyAccess(); ; key = (keyAccess{}) { // only the first attempt reads by key
		snap, err := c.wr.reader.chooseSnapshot(ctx, snapshotRequest{plan: c.readPlan(), key: key})
		if err != nil {
			return err
		}
		writes, err := c.evaluateIn(ctx, snap, tx.changes)
		confirmed := c.confirms(writes, err)
		switch {
		case snap.MustSee != 0:
			// Neither advancing the tick nor COMMIT validates a row that the statement leaves unchanged.
			if needsOrdinarySnapshot(err) || err == nil && !confirmed {
				c.wr.reader.changed.found = reading.RowChanged(err)
				continue
			}
		case reading.Elsewhere(err) && !reading.IsReplaced(err) && retry.Pause(ctx, retry.Soon) == nil:
			continue // a partition moved after the read had returned rows
		case picks && !fault.Retryable(err) && !confirmed:
			// COMMIT does not validate a result such as "no row matches", so it must come from a tick that includes all earlier writes.
			if err := c.wr.reader.CatchUp(ctx); err != nil {
				return err
			}
			if picks = false; tx.changes.Empty() {
				tx.tick = 0
			} else {
				tx.mustSee = c.wr.reader.Seen
			}
			continue
		}
		if err != nil {
			return err
		}
		if !confirmed {
			tx.noteRead(c.ch.Plan, snap)
		}
		return c.buffer(ctx, snap, writes)
	}
}

// buffer adds the changes that the statement has computed at a snapshot to the open transaction.
func (c *changeStatement) buffer(ctx context.Context, snap *reading.Snapshot, writes map[ids.PartitionID]*write) error {
	tx := &c.wr.tc.tx
	tx.adopt(snap)
	for _, w := range writes {
		c.changed += w.rows
		if err := c.returned.add(w.returned); err != nil {
			return err
		}
	}
	return c.keep(ctx, snap, tx.changes)
}

// mergeInto adds a statement's changes to changes, which belong to the transaction or to the statement alone.
func (wr *Writer) mergeInto(changes *changeSet, table *sql.Object, own *ownWrites) error {
	if changes != wr.tc.tx.changes {
		changes.change(table, own.rules, own.rows)
		return nil
	}
	size := 0
	for _, r := range own.rows {
		size += r.size()
		if old := own.of.row(r.key); old != nil && !wr.tc.tx.changes.undoing {
			size -= old.size()
		}
	}
	if err := wr.tc.reserve(size); err != nil {
		return err
	}
	held := wr.tc.lockHolder()
	for _, r := range own.rows {
		if old := own.of.row(r.key); r.stored && (old == nil || old.shared) { // other transactions cannot see a new row
			held.Add(rowlocks.Key(table.Stream.Id, []byte(r.key)), r.shared)
		}
	}
	changes.change(table, own.rules, own.rows)
	if t := changes.of(table.ID); t != nil {
		t.tick = cmp.Or(t.tick, wr.tc.tx.tick)
	}
	return nil
}
