package console

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// The values of result.Undone.
const (
	rolledBack     = "rolled back"
	outcomeUnknown = "outcome unknown"
	withoutEffect  = "no effect"
)

// transaction follows the transactions of one run of the worksheet, so that no change is shown as done unless it was committed.
type transaction struct {
	session    Session
	changes    []*result      // of the statements whose changes are not committed yet
	savepoints map[string]int // the number of changes before each
}

// execute runs a statement whose result is r.
func (t *transaction) execute(ctx context.Context, st syntax.Statement, r *result, out pgwire.Output) (string, error) {
	if ctx.Err() != nil {
		return "", activity.ErrCanceled
	}
	wasOpen := t.session.Status() != 'I'
	commits, deferred := t.session.TransactionProgress()
	tag, err := t.session.Execute(ctx, st, out)
	if errors.Is(err, context.Canceled) && asFault(err) == nil {
		err = activity.ErrCanceled
	}
	commitsNow, deferredNow := t.session.TransactionProgress()
	if commitsNow > commits {
		t.changes, t.savepoints, deferred = nil, nil, 0
	}
	control, isControl := st.(*syntax.Transaction)
	switch {
	case isControl && wasOpen:
		t.control(control, err)
	case isControl && err == nil && control.Action != syntax.Begin:
		r.Undone, r.Notices = withoutEffect, []string{"No transaction is open. Each run has its own session, so BEGIN and " + string(control.Action) + " must be in the same text."}
	case wasOpen && err == nil && (changesRows(st) || deferredNow > deferred):
		t.changes = append(t.changes, r)
	}
	return tag, err
}

// changesRows reports whether a statement makes changes that wait for COMMIT.
func changesRows(st syntax.Statement) bool {
	switch st.(type) {
	case *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Merge, *syntax.WithChanges, *syntax.InsertCall, *syntax.ExecutePrepared, *syntax.Notify:
		return true
	}
	return false
}

// control applies the outcome of a statement that controls the open transaction.
func (t *transaction) control(st *syntax.Transaction, err error) {
	switch kind := fault.KindOf(err); {
	case st.Action == syntax.Commit && err == nil:
		t.changes, t.savepoints = nil, nil
	case st.Action == syntax.Commit && (kind == fault.Conflict || kind == fault.Invalid || kind == fault.Exists || kind == fault.Denied):
		t.undo(0, rolledBack)
	case st.Action == syntax.Commit:
		t.undo(0, outcomeUnknown)
	case st.Action == syntax.Rollback:
		t.undo(0, rolledBack)
	case st.Action == syntax.RollbackTo && err == nil:
		t.undo(min(t.savepoints[st.Name], len(t.changes)), rolledBack)
	case st.Action == syntax.Savepoint && err == nil:
		if t.savepoints == nil {
			t.savepoints = map[string]int{}
		}
		t.savepoints[st.Name] = len(t.changes)
	}
}

// undo marks and forgets the changes from an index on.
func (t *transaction) undo(from int, how string) {
	for _, r := range t.changes[from:] {
		r.Undone = how
	}
	t.changes = t.changes[:from]
}

// end rolls back a transaction that the text has left open, and returns a result that says so.
func (t *transaction) end(ctx context.Context) []*result {
	if t.session.Status() == 'I' {
		return nil
	}
	r := &result{Statement: "ROLLBACK", Undone: rolledBack, Notices: []string{
		"The transaction was rolled back, because the run ended before a COMMIT. Each run has its own session, so BEGIN and COMMIT must be in the same text.",
	}}
	// Closing the session would do the same, but only the statement warns of what it cannot undo.
	if all, err := parser.Parse(r.Statement); err == nil {
		_, _ = t.session.Execute(context.WithoutCancel(ctx), all[0], resultOutput{r})
	}
	t.undo(0, rolledBack)
	return []*result{r}
}

// noteSessionEnd warns in the result of a run's last statement that the state of its session is lost.
func noteSessionEnd(session Session, last syntax.Statement, r *result) {
	switch last.(type) {
	case *syntax.Set, *syntax.PrepareStatement:
		if r.Error == nil {
			r.Undone, r.Notices = withoutEffect, append(r.Notices, "Each run has its own session, so this statement affects only those after it in the same text.")
		}
	}
	if session.HasTemporaries() {
		r.Notices = append(r.Notices, "Each run has its own session, so the temporary tables and views of this one have been dropped.")
	}
}
