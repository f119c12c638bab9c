package txn

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// maxSavepoints bounds the savepoints of one transaction.
const maxSavepoints = 1000

// savepoint is the state that ROLLBACK TO restores. Everything that a transaction does is buffered or local to the session, except for CREATE and
// ALTER, which cannot be undone.
type savepoint struct {
	name     string
	changes  int // the length of the undo log; see changeSet.mark
	pending  int // the number of deferred catalog changes
	bytes    int64
	readOnly bool
	settings func() // restores them
	created  int    // the number of created objects
	listens  int    // the number of LISTEN and UNLISTEN statements
}

// savepoint runs SAVEPOINT, RELEASE and ROLLBACK TO.
func (tc *Controller) savepoint(st *syntax.Transaction, out result.Output) (string, error) {
	tx := &tc.tx
	switch {
	case tx.status == txIdle:
		return "", fault.SQL(fault.Conflict, "25P01", "%s can only be used in transaction blocks", st.Action)
	case tx.status == txFailed && st.Action != syntax.RollbackTo:
		return "", errAborted
	}
	if st.Action == syntax.Savepoint {
		if len(tx.savepoints) >= maxSavepoints {
			return "", fault.SQL(fault.Exhausted, "53000", "the transaction has %d savepoints, which is the limit; release some", maxSavepoints)
		}
		tx.savepoints = append(tx.savepoints, savepoint{
			name: st.Name, changes: tx.changes.mark(), pending: len(tx.pending), bytes: tx.bytes, readOnly: tx.readOnly, settings: tc.settings.MarkSettings(),
			created: len(tx.created), listens: len(tx.listening),
		})
		return string(st.Action), nil
	}
	at := len(tx.savepoints) - 1
	for at >= 0 && tx.savepoints[at].name != st.Name {
		at--
	}
	if at < 0 {
		return "", fault.SQL(fault.NotFound, "3B001", "savepoint %q does not exist", st.Name)
	}
	if st.Action == syntax.Release {
		tx.readOnly = tx.savepoints[at].readOnly // SET TRANSACTION applied only inside the savepoint
		if tx.savepoints = tx.savepoints[:at]; at == 0 {
			tx.changes.forget()
		}
		return string(st.Action), nil
	}
	p := tx.savepoints[at]
	tx.changes.backTo(p.changes)
	clear(tx.pending[p.pending:])
	tx.status, tx.pending, tx.bytes, tx.readOnly = txOpen, tx.pending[:p.pending], p.bytes, p.readOnly
	tx.savepoints, tx.listening = tx.savepoints[:at+1], tx.listening[:p.listens]
	p.settings()
	return "ROLLBACK", warnNotRolledBack(tx.created[p.created:], "ROLLBACK", out)
}

// sealed returns the number of deferred changes that precede the last savepoint, and must not be modified.
func (tx *transaction) sealed() int {
	if n := len(tx.savepoints); n > 0 {
		return tx.savepoints[n-1].pending
	}
	return 0
}

// Attempt runs a statement whose error the caller may ignore. After an error it undoes the statement's changes, and the transaction stays open.
func (tc *Controller) Attempt(run func() error) error {
	if tc.tx.status != txOpen {
		return run()
	}
	changes, bytes := tc.tx.changes, tc.tx.bytes
	mark := changes.mark()
	err := run()
	if tc.tx.changes != changes { // CREATE or ALTER has committed them
		return err
	}
	if err != nil {
		changes.backTo(mark)
		tc.tx.bytes = bytes
	}
	if len(tc.tx.savepoints) == 0 {
		changes.forget()
	}
	return err
}
