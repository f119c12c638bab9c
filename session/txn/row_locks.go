package txn

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

// LockingQuery runs SELECT ... FOR UPDATE in a transaction. Each row becomes a change to its current value, so COMMIT fails after a concurrent
// change or lock of the row, and a concurrent transaction that commits later fails instead.
func (wr *Writer) LockingQuery(ctx context.Context, st *syntax.Select, out result.Output) (string, error) {
	if err := wr.tc.Writable("SELECT FOR UPDATE"); err != nil {
		return "", err
	}
	if st.Lock.Observes() {
		return wr.lockFreeRows(ctx, st, out)
	}
	tag, err := wr.lockRows(ctx, st, out, true)
	if reading.RowChanged(err) {
		return wr.lockRows(ctx, st, out, false)
	}
	return tag, err
}

// lockRows implements LockingQuery. confirmable is as in planRead.
func (wr *Writer) lockRows(ctx context.Context, st *syntax.Select, out result.Output, confirmable bool) (string, error) {
	var tables []compile.LockedTable
	p, snap, err := wr.reader.planRead(ctx, forLock, confirmable, func(c sql.Catalog) (p *plan.Plan, err error) {
		p, tables, err = compile.PlanLocked(st, c)
		return p, err
	})
	if err != nil {
		return "", err
	}
	wr.reader.Seen = max(wr.reader.Seen, snap.Tick)
	own := len(p.Output)
	if len(tables) > 0 {
		own = tables[0].At
	}
	var locks []*rowLocks
	for _, t := range tables {
		r, err := wr.newRowLocks(t, st.Lock.Shared)
		if err != nil {
			return "", err
		}
		locks = append(locks, r)
	}
	n, told := int64(0), false
	tell := func() error {
		if told {
			return nil
		}
		told = true
		return out.Schema(p.Output[:own])
	}
	err = wr.engine.gateway.Query(ctx, p, snap, func(d *record.Delta) error {
		if err := tell(); err != nil {
			return err
		}
		for i := range d.N {
			n += d.Weight(i)
		}
		for _, r := range locks {
			if err := r.take(d); err != nil {
				return err
			}
		}
		return out.Rows(reading.Scaled(p.Output[:own], &record.Delta{N: d.N, Cols: d.Cols[:own], Weights: d.Weights}))
	})
	if snap.MustSee != 0 && n == 0 && (err == nil || reading.Elsewhere(err)) { // a missing row could not be validated when the tick advances
		return "", reading.ErrRowChanged
	}
	if err == nil {
		wr.tc.tx.adopt(snap)
		err = tell()
	}
	if err != nil {
		return "", err
	}
	// The locks are added after the query, because it reads the transaction's changes.
	for _, r := range locks {
		if err := wr.mergeInto(wr.tc.tx.changes, r.ch.Table, r.own); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("SELECT %d", n), nil
}

// rowLocks gathers the rows of a table that a query locks.
type rowLocks struct {
	*changeStatement
	at     int // the position of the table's first column
	shared bool
	seen   map[string]bool
	size   int
}

func (wr *Writer) newRowLocks(t compile.LockedTable, shared bool) (*rowLocks, error) {
	r := &rowLocks{changeStatement: newChangeStatement(wr, &dml.Change{Table: t.Table, Kind: dml.ChangeUpdate}), at: t.At, shared: shared, seen: map[string]bool{}}
	r.own = &ownWrites{of: wr.tc.tx.changes.of(t.Table.ID), rules: rulesOf(wr.catalog.Snapshot(), t.Table)}
	return r, r.prepare()
}

// rowsIn returns the table's columns of a query's result.
func (r *rowLocks) rowsIn(d *record.Delta) *record.Delta {
	return &record.Delta{N: d.N, Cols: d.Cols[r.at : r.at+len(r.ch.Table.Columns)]}
}

func (r *rowLocks) take(d *record.Delta) error {
	rows := r.rowsIn(d)
	for i := range rows.N {
		if rows.Cols[r.key[0]].Null(i) {
			continue // the NULL side of an outer join
		}
		key := r.keyOf(rows, i)
		if old := r.own.of.row(string(key)); r.seen[string(key)] || old != nil && (!old.shared || r.shared) {
			continue
		}
		r.seen[string(key)] = true
		value, err := r.enc.Encode(nil, rows, i)
		if err != nil {
			return err
		}
		r.own.put(key, value, rows, i, rows, i)
		r.own.rows[len(r.own.rows)-1].shared = r.shared
		if r.size += len(key) + len(value) + changedRowBytes; r.size > MaxBufferedBytes {
			return fault.SQL(fault.Exhausted, "53200", "FOR UPDATE reads more than %d MiB of rows, which is the limit for a transaction", MaxBufferedBytes>>20)
		}
	}
	return nil
}
