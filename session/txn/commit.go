package txn

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/dml"
)

// commitChanges commits the net changes of a transaction atomically, at one tick. It succeeds only if no other writer has changed the same rows
// since tick, nor, for a serializable transaction, what it has read.
//
// Errors: SQLSTATE 40001 after a concurrent change of the same rows; 23505 after a concurrent insert of the same key.
func (wr *Writer) commitChanges(ctx context.Context, changes *changeSet, tick ids.Tick, reads *readSet) error {
	err := wr.tryCommit(ctx, changes, tick, reads)
	if reading.IsReplaced(err) && fault.Retryable(err) && len(changes.tables) > 0 {
		return reading.ReplacedInTransaction(changes.tables[0].table.Name)
	}
	return err
}

func (wr *Writer) tryCommit(ctx context.Context, changes *changeSet, tick ids.Tick, reads *readSet) error {
	ctx, cancel := retry.WithinDeadline(ctx, wr.engine.limits.StatementTimeout)
	defer cancel()
	now, err := wr.catalog.Covering(ctx, tick)
	if err != nil {
		return err
	}
	defer wr.engine.writers.begin(now)() // before the check of the schemas, so that a job cannot overlook this commit
	var tables []*tableCommit
	for _, t := range changes.tables {
		c, err := wr.newTableCommit(t, tick)
		if err != nil {
			return err
		}
		if changes.advanced != nil {
			c.firstRead, c.readTick = changes.advanced.firstReadOf(now, t.table.Stream.Id), max(tick, t.tick)
		}
		if err := c.checkTableLock(now); err != nil {
			return err
		}
		tables = append(tables, c)
	}
	since, err := wr.validateConstraints(ctx, changes, tick)
	if err != nil {
		return err
	}
	for checked := false; ; checked = true {
		stamped, err := wr.applyPlaced(ctx, func(set *commitSet) error {
			if err := addChanges(set, tables, changes.streams); err != nil {
				return err
			}
			if err := set.acknowledge(changes.receipts); err != nil {
				return err
			}
			if err := set.serialize(reads, tick); err != nil {
				return err
			}
			return changes.claim(set, since)
		})
		if err == nil {
			wr.tc.unlockRows(stamped)
			if wr.reader.Acknowledge(stamped); changes.notified != nil {
				wr.tc.NotifiedAt = stamped
				wr.engine.leader.AwaitTicks() // listeners are notified with the next tick
			}
			return nil
		}
		if fault.HasReason(err, replica.ReasonContended) {
			return errContended
		}
		if !fault.HasReason(err, replica.ReasonChanged) {
			return err
		}
		if reads != nil && checked { // the written rows are unchanged, so the conflict is with the reads
			return errDependencies
		}
		// A primary treats all rows as changed where it cannot tell, as after a producer's batch. Comparing the rows at a later tick shows whether
		// the conflict is real. That overlooks a transaction that has only locked them, for which the next attempt states its ReadTick.
		for _, c := range tables {
			if err := c.check(ctx); err != nil {
				return err
			}
		}
		if since, err = wr.recheckConstraints(ctx, changes); err != nil {
			return err
		}
		if err := retry.Pause(ctx, retry.AfterConflict(1)); err != nil {
			return fault.Wrap(fault.Unavailable, err, "too many concurrent changes of the same rows; retry the transaction").WithReason("TABLE_BUSY")
		}
	}
}

var errContended = fault.SQL(fault.Conflict, "40001", "could not serialize access due to concurrent update: another transaction may have locked a row that this one "+
	"has locked or changed; retry the transaction").WithReason("SERIALIZATION_FAILURE")

// addChanges adds a transaction's rows and records to a set.
func addChanges(set *commitSet, tables []*tableCommit, streams []*streamChanges) error {
	for _, c := range tables {
		if c.since > c.readTick && slices.ContainsFunc(c.rows, func(r *changedRow) bool { return r.stored }) {
			set.lockedAt(c.ch.Table.Stream, c.readTick)
		}
		for _, r := range c.rows {
			add := set.AddRow
			if r.shared {
				add = set.ShareRow
			}
			if err := add(c.ch.Table.Stream, c.since, []byte(r.key), r.value); err != nil {
				return err
			}
		}
	}
	for _, st := range streams {
		if err := set.AddRecords(st.stream, st.records); err != nil {
			return err
		}
	}
	return nil
}

// tableCommit is a transaction's changes of one table.
type tableCommit struct {
	*changeStatement
	checked *keyRules // the constraints that the rows were checked against
	rows    []*changedRow
	since   ids.Tick // the newest tick at which the rows are known to be unchanged

	readTick  ids.Tick // the tick from which the transaction holds its rows
	firstRead ids.Tick // see checkEarlierReads; 0 unless the snapshot has advanced
}

func (wr *Writer) newTableCommit(t *tableChanges, tick ids.Tick) (*tableCommit, error) {
	table := t.table
	if err := checkSameColumns(wr.catalog.Snapshot(), table); err != nil {
		return nil, err
	}
	c := &tableCommit{changeStatement: newChangeStatement(wr, &dml.Change{Table: table, Kind: dml.ChangeUpdate}), checked: t.rules, since: tick, readTick: tick}
	for _, r := range t.rows {
		if r.value != nil || r.stored { // otherwise it was inserted and deleted again
			c.rows = append(c.rows, r)
		}
	}
	return c, c.prepare()
}

// checkSameColumns fails if a table has been altered or dropped since a transaction changed it.
func checkSameColumns(now *catalogcache.Snapshot, table *sql.Object) error {
	switch def := now.Streams[ids.StreamID(table.Stream.Id)]; {
	case def == nil:
		return fault.SQL(fault.NotFound, "42P01", "table %q was dropped before the transaction committed", table.Name)
	case def.Stream.Schema != table.Stream.Schema || now.Views[ids.StreamID(table.ID)] == nil:
		return fault.SQL(fault.Conflict, "40001", "the columns of table %q changed before the transaction committed; retry the transaction", table.Name)
	}
	return nil
}

// check verifies at a new tick that the stored rows are as the transaction read them, and advances since to that tick.
func (c *tableCommit) check(ctx context.Context) error {
	if err := c.wr.reader.CatchUp(ctx); err != nil {
		return err
	}
	snap, err := c.wr.reader.chooseSnapshot(ctx, snapshotRequest{plan: c.tablePlan(), purpose: forConflict})
	if err != nil {
		return err
	}
	now, err := c.wr.catalog.Covering(ctx, snap.Tick) // the conflict may be a change of the definition
	if err != nil {
		return err
	}
	if err := checkSameColumns(now, c.ch.Table); err != nil {
		return err
	}
	if !c.checked.isCurrent(now, c.ch.Table) {
		return errOtherRules
	}
	if err := c.checkTableLock(now); err != nil {
		return err
	}
	for part := range slices.Chunk(c.rows, reading.MaxKeysPerRead) {
		if err := c.checkRows(ctx, snap, part); err != nil {
			return err
		}
		if err := c.checkEarlierReads(ctx, snap, part); err != nil {
			return err
		}
	}
	c.since = snap.Tick
	return nil
}

func (c *tableCommit) checkRows(ctx context.Context, snap *reading.Snapshot, changes []*changedRow) error {
	keys, rows, err := c.keysOf(changes)
	if err != nil {
		return err
	}
	found, err := c.existing(ctx, snap, rows, keys, true)
	if err != nil {
		return err
	}
	var prints fingerprints
	for i, r := range changes {
		at, there := found.At[r.key]
		switch {
		case there && !r.stored:
			return c.duplicate(KeyText(c.ch.Table, rows, i, c.key))
		case there != r.stored, there && prints.of(found.Rows, at) != r.before:
			return c.concurrentUpdate(rows, i)
		}
	}
	return nil
}

// concurrentUpdate returns the serialization failure for one of the rows of keysOf.
func (c *tableCommit) concurrentUpdate(rows *record.Delta, i int) error {
	return fault.SQL(fault.Conflict, "40001", "could not serialize access due to concurrent update: row %s of table %q was changed by another transaction; retry the transaction",
		KeyText(c.ch.Table, rows, i, c.key), c.ch.Table.Name).WithReason("SERIALIZATION_FAILURE")
}

// keysOf returns the record keys of the changes, and rows in which only the key columns are set.
func (c *changeStatement) keysOf(changes []*changedRow) ([][]byte, *record.Delta, error) {
	def := c.ch.Table.Stream
	dec, err := dataflow.NewDecoder(def, c.tableScan().Columns)
	if err != nil {
		return nil, nil, err
	}
	keys := make([][]byte, len(changes))
	var b formats.BatchBuilder
	for i, r := range changes {
		keys[i] = []byte(r.key)
		b.Add(keys[i], true, nil) // a tombstone decodes to just the key columns
	}
	rows := record.NewDelta(dec.Schema(), len(changes))
	if err := dec.Decode(b.Payload(), formats.Meta{Schema: def.Schema}, rows, nil); err != nil || rows.N != len(changes) {
		return nil, nil, fault.New(fault.Internal, "decoded only %d of %d keys of table %q: %v", rows.N, len(changes), def.Name, err)
	}
	return keys, rows, nil
}
