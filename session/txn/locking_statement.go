package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// NeedsRowLocks reports whether a statement must be run with WithLocks. Outside a transaction, the locks of a query end at once, so they matter
// only for SKIP LOCKED and NOWAIT.
func (tc *Controller) NeedsRowLocks(st syntax.Statement) bool {
	subqueries := syntax.LockingSubqueries(st)
	if q, isQuery := st.(*syntax.Select); isQuery {
		return q.Lock.Observes() || slices.ContainsFunc(subqueries, func(sub *syntax.Select) bool { return tc.IsOpen() || sub.Lock.Observes() })
	}
	return len(subqueries) > 0
}

// Dispatch runs a query or DML statement.
type Dispatch func(context.Context, syntax.Statement, result.Output) (tag string, err error)

// WithLocks runs the subqueries that lock rows, and then passes the statement to run with their rows in their place. Outside a
// transaction, it begins one, so that the locks last until the statement has committed.
func (wr *Writer) WithLocks(ctx context.Context, st syntax.Statement, out result.Output, run Dispatch) (tag string, err error) {
	if out == nil {
		out = result.Discard
	}
	tc := wr.tc
	if err := wr.checkSubqueries(ctx, st); err != nil {
		return "", err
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

// checkSubqueries rejects a statement unless each of its locking subqueries can run on its own.
func (wr *Writer) checkSubqueries(ctx context.Context, st syntax.Statement) error {
	for _, sub := range syntax.LockingSubqueries(st) {
		q := syntax.Standalone(st, sub, wr.isRelation)
		if _, merges := st.(*syntax.Merge); merges || q == nil {
			return errDependentLock
		}
		_, err := resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*plan.Plan, error) {
			p, _, err := compile.PlanLocked(q, c)
			return p, err
		})
		if f, ok := errors.AsType[*fault.Error](err); ok && (f.GetSQLState() == syntax.StateNoRelation || f.GetSQLState() == "42703") {
			// The name may be one of the enclosing query. If so, the whole statement is valid.
			_, err = resolve.Plan(ctx, wr.names, func(c sql.Catalog) (*compile.Description, error) { return wr.engine.statements.Prepare(st, nil, c) })
			return cmp.Or(err, error(errDependentLock))
		} else if err != nil {
			return err
		}
	}
	return nil
}

var errDependentLock = fault.SQL(fault.Unsupported, "0A000", "FOR UPDATE and FOR SHARE are not supported in MERGE, or in a subquery that depends on the enclosing query; "+
	"lock the rows in an earlier statement of the transaction")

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
		q := syntax.Standalone(own, sub, func(string) bool { return false }) // checkSubqueries has checked the names
		if _, err := wr.LockingQuery(ctx, q, held); err != nil {
			return nil, err
		}
		*sub = syntax.Select{Base: sub.Base, At: sub.At, Given: &syntax.Given{Columns: held.columns, Rows: held.rows}}
	}
	return own, nil
}
