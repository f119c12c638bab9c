package txn

import (
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// ObservesLocks reports whether a statement has SKIP LOCKED or NOWAIT, and must be run with WithLocks.
func ObservesLocks(st syntax.Statement) bool {
	q, isQuery := st.(*syntax.Select)
	return isQuery && q.Lock.Observes() || len(syntax.LockingSubqueries(st)) > 0
}

// Dispatch runs a query or DML statement.
type Dispatch func(context.Context, syntax.Statement, result.Output) (tag string, err error)

// WithLocks runs the subqueries with SKIP LOCKED or NOWAIT, and then passes the statement to run with their rows in their place. Outside a
// transaction, it begins one, so that the locks last until the statement has committed.
func (wr *Writer) WithLocks(ctx context.Context, st syntax.Statement, out result.Output, run Dispatch) (tag string, err error) {
	if out == nil {
		out = result.Discard
	}
	tc := wr.tc
	if !wr.locksRows(ctx, st) {
		const why = "SKIP LOCKED or NOWAIT has no effect: the query is correlated, reads no table directly, or may not update the table"
		if err := out.Notice("01000", why); err != nil {
			return "", err
		}
		return run(ctx, st, out)
	}
	memory := wr.engine.memory.Begin(ctx)
	defer memory.End()
	attempt := func(out result.Output) error {
		own, err := wr.runLockingSubqueries(ctx, st, out, memory)
		if err == nil {
			tag, err = run(ctx, own, out)
		}
		return err
	}
	if _, isQuery := st.(*syntax.Select); isQuery && !tc.IsOpen() { // its locks end at once, so there is nothing to commit
		tc.begin(syntax.TransactionModes{})
		defer tc.Abandon()
	}
	if tc.IsOpen() {
		err = attempt(out)
		return tag, err
	}
	var held *bufferedOutput
	err = tc.runCompound(ctx, func() error {
		tc.tx.compound, held = nil, &bufferedOutput{Output: out, memory: memory} // the statement changes the rows that its subqueries have locked
		return attempt(held)
	})
	if err != nil || held.columns == nil {
		return tag, err
	}
	if err := out.Schema(held.columns); err != nil {
		return "", err
	}
	return tag, out.Rows(held.rows)
}

// locksRows reports whether all queries of a statement that have SKIP LOCKED or NOWAIT can run on their own and lock rows.
func (wr *Writer) locksRows(ctx context.Context, st syntax.Statement) bool {
	var queries []*syntax.Select
	for _, sub := range syntax.LockingSubqueries(st) {
		queries = append(queries, syntax.Standalone(st, sub, wr.isRelation))
	}
	if q, ok := st.(*syntax.Select); ok && q.Lock != nil && !wr.tc.IsOpen() { // in a transaction, LockingQuery reports the obstacle
		queries = append(queries, q)
	}
	for _, q := range queries {
		if q == nil || wr.tc.ReadOnly() {
			return false
		}
		tables, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) ([]compile.LockedTable, error) {
			_, tables, err := compile.PlanLocked(q, c)
			return tables, err
		})
		if err != nil || len(tables) == 0 { // the statement reports an error that is its own
			return false
		}
	}
	return true
}

// isRelation reports whether an unqualified name may denote a relation.
func (wr *Writer) isRelation(name string) bool {
	c := wr.catalog.Snapshot()
	for schema := range c.Schemas {
		if c.Known(syntax.StoredName(schema, name)) {
			return true
		}
	}
	return c.Known(name) || c.Known(syntax.StoredName(wr.auth.TempSchema, name))
}

// runLockingSubqueries returns a copy of a statement in which they are replaced by their rows.
func (wr *Writer) runLockingSubqueries(ctx context.Context, st syntax.Statement, out result.Output, memory *reading.Holding) (syntax.Statement, error) {
	if len(syntax.LockingSubqueries(st)) == 0 {
		return st, nil
	}
	own, err := parser.Copy(st, wr.names)
	if err != nil {
		return nil, err
	}
	for _, sub := range syntax.LockingSubqueries(own) {
		held := &bufferedOutput{Output: out, memory: memory}
		q := syntax.Standalone(own, sub, func(string) bool { return false }) // locksRows has checked the names
		if _, err := wr.LockingQuery(ctx, q, held); err != nil {
			return nil, err
		}
		*sub = syntax.Select{Base: sub.Base, At: sub.At, Given: &syntax.Given{Columns: held.columns, Rows: held.rows}}
	}
	return own, nil
}
