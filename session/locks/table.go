package locks

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// LOCK TABLE takes an advisory lock on the table until the transaction ends. In most modes that lock also names the table's log, whose other
// writers then wait. See "Locks" in ../DESIGN.md.

// tableLocks is the first half of the key of such a lock. The second half is the table's ID.
const tableLocks = 0x7461626c

// LockTables runs LOCK TABLE.
func (ls *Set) LockTables(ctx context.Context, st *syntax.LockTable) (string, error) {
	if !ls.tx.InBlock() {
		return "", fault.SQL(fault.Conflict, "25P01", "LOCK TABLE can only be used in transaction blocks")
	}
	var written []*sql.Object
	for _, name := range st.Names {
		var o *sql.Object
		there, err := ls.catalog.Lookup(ctx, func(c *catalogcache.Snapshot) (ok bool) {
			o, ok = c.Lookup(name)
			return ok
		})
		if err == nil && !there {
			err = fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", name)
		}
		if err == nil && st.Mode != syntax.LockNothing {
			err = ls.lockTable(ctx, st, o)
		}
		if err != nil {
			return "", err
		}
		if excludesWriters(st.Mode) {
			written = append(written, o)
		}
	}
	return "LOCK TABLE", ls.reader.SeeEarlierWriters(ctx, written)
}

func excludesWriters(m syntax.LockMode) bool { return m == syntax.LockShared || m == syntax.LockAll }

func (ls *Set) lockTable(ctx context.Context, st *syntax.LockTable, o *sql.Object) error {
	id := o.ID
	if o.Kind == syntax.ObjectTable {
		id = o.Stream.Id // unlike the ID of its rows, this survives ALTER
	}
	l := lock{Lock: pgcatalog.Lock{Key: tableLocks<<32 | int64(uint32(id)), Pair: true, Shared: st.Mode == syntax.LockShared}}
	if excludesWriters(st.Mode) {
		if o.Kind != syntax.ObjectTable {
			return fault.SQL(fault.Invalid, syntax.StateWrongObject, "cannot lock %q against writes, because it is %s; lock a table, or use an advisory lock", o.Name, o.Kind.One())
		}
		if err := catalog.RequireUpgrade(ls.catalog.State(), "a LOCK TABLE that blocks writers"); err != nil {
			return err
		}
		l.table = id
	}
	got, err := ls.acquire(ctx, l, true, !st.NoWait)
	if err == nil && !got {
		return fault.SQL(fault.Conflict, "55P03", "could not obtain lock on relation %q", o.Name)
	}
	return err
}

func (ls *Set) asWriter(table uint64) *internalv1.AdvisoryLock {
	return &internalv1.AdvisoryLock{Table: table, Writer: true, Session: ls.Owner}
}

// Holders implements txn.TableLocks.
func (ls *Set) Holders(st *internalv1.ClusterState, table uint64) (own, others bool) {
	held := catalog.TableLockOf(st.TableLocks, table).GetHeld()
	others = held && catalog.LockConflicts(st, ls.asWriter(table))
	return held && !others, others
}

// AwaitTable implements txn.TableLocks.
func (ls *Set) AwaitTable(ctx context.Context, table uint64) error {
	return ls.await(ctx, ls.asWriter(table), func(context.Context) (bool, error) {
		_, others := ls.Holders(ls.catalog.State(), table)
		return !others, nil
	})
}
