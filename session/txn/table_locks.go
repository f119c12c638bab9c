package txn

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// TableLocks is the session's view of LOCK TABLE. A table is identified by its log.
type TableLocks interface {
	// Holders reports whether only this session, or whether other sessions, have locked a table against writers.
	Holders(st *internalv1.ClusterState, table uint64) (own, others bool)
	// AwaitTable waits until no other session has done so.
	AwaitTable(ctx context.Context, table uint64) error
}

// SeeEarlierHolders makes later reads include what the earlier holders of a lock have committed. Reader.Seen must include the lock.
func (rd *Reader) SeeEarlierHolders() { rd.advanceForLock(rd.Seen) }

// advanceForLock is Advance, except at an isolation level at which the client expects one snapshot, as PostgreSQL provides it.
func (rd *Reader) advanceForLock(to ids.Tick) {
	if tx := &rd.tc.tx; tx.chosenLevel && tx.isolation == RepeatableRead || tx.isolation == Serializable {
		rd.Seen = max(rd.Seen, to)
		return
	}
	rd.Advance(to)
}

// SeeEarlierWriters makes later reads include all writes that were admitted to some tables before the session locked them.
func (rd *Reader) SeeEarlierWriters(ctx context.Context, tables []*sql.Object) error {
	if len(tables) == 0 {
		return nil
	}
	var inputs []reading.Input
	for _, table := range tables {
		inputs = append(inputs, reading.InputsOf(scanOf(table))...)
	}
	// A transaction that was prepared before the lock has ended once the lock's tick has closed, but its commit tick may be a later one.
	err := rd.tc.Outside(func() error {
		_, err := rd.SnapshotOf(ctx, inputs)
		return err
	})
	if err := cmp.Or(err, rd.CatchUp(ctx)); err != nil {
		return err
	}
	rd.SeeEarlierHolders()
	return nil
}

// awaitTable waits while other sessions have locked a table, and makes later reads include their changes. It reports whether it has waited.
func (wr *Writer) awaitTable(ctx context.Context, table uint64) (waited bool, err error) {
	st := wr.catalog.State()
	if wr.tc.TableLocks == nil || catalog.TableLockOf(st.TableLocks, table) == nil {
		return false, nil
	}
	if _, waited = wr.tc.TableLocks.Holders(st, table); waited {
		if err := wr.tc.TableLocks.AwaitTable(ctx, table); err != nil {
			return true, err
		}
	}
	ctx, cancel := retry.WithinDeadline(ctx, wr.tc.Timeout())
	defer cancel()
	l := catalog.TableLockOf(wr.catalog.State().TableLocks, table)
	if l == nil { // the table has been dropped
		return waited, nil
	}
	if _, err := wr.catalog.InEffect(ctx, l.Index); err != nil {
		return waited, err
	}
	wr.reader.advanceForLock(wr.lockTick(l))
	return waited, nil
}

// lockChange is the first tick that includes a change of a table's lock.
type lockChange struct {
	index uint64
	first ids.Tick
}

// lockTick returns the first tick that includes the state of a lock, or 0 if there is none yet. It is remembered, because the clock answers with
// ever later ticks as it forgets old changes.
func (wr *Writer) lockTick(l *internalv1.TableLock) ids.Tick {
	known := &wr.engine.tables.writer(ids.StreamID(l.Table)).lock
	if c := known.Load(); c != nil && c.index == l.Index {
		return c.first
	}
	_, first, ok := wr.catalog.Clock.Change(l.Index)
	if ok {
		known.Store(&lockChange{l.Index, first})
	}
	return first
}

// lockedSince reports whether another session has locked a table at some time since a tick.
func (wr *Writer) lockedSince(now *catalogcache.Snapshot, table uint64, tick ids.Tick) bool {
	l := catalog.TableLockOf(now.State.TableLocks, table)
	if l == nil || wr.tc.TableLocks == nil {
		return false
	}
	own, others := wr.tc.TableLocks.Holders(now.State, table)
	first := wr.lockTick(l)
	return others || !own && (first == 0 || first > tick)
}

// checkTableLocks fails with errOtherRules, after it has waited for the lock, if a table that the statement changes has been locked since a tick.
func (c *changeStatement) checkTableLocks(ctx context.Context, now *catalogcache.Snapshot, tick ids.Tick) error {
	check := func(table *sql.Object) error {
		if !c.wr.lockedSince(now, table.Stream.Id, tick) {
			return nil
		}
		_, err := c.wr.awaitTable(ctx, table.Stream.Id)
		return cmp.Or(err, error(errOtherRules))
	}
	if c.keyed == nil {
		return check(c.ch.Table)
	}
	for _, t := range c.keyed.tables {
		if err := check(t.table); err != nil {
			return err
		}
	}
	return nil
}

// checkTableLock fails if another session has locked the table since the transaction first changed it. PostgreSQL would have made that session wait.
func (c *tableCommit) checkTableLock(now *catalogcache.Snapshot) error {
	if !c.wr.lockedSince(now, c.ch.Table.Stream.Id, c.readTick) {
		return nil
	}
	return fault.SQL(fault.Conflict, "40001", "could not serialize access: another transaction has locked table %q; retry the transaction", c.ch.Table.Name).
		WithReason("SERIALIZATION_FAILURE")
}
