package txn

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/syntax"
)

// Status returns the state as PostgreSQL's protocol reports it: 'I', 'T' or 'E'. An implicit transaction counts as idle.
func (tc *Controller) Status() byte {
	if tc.tx.implicit != nil {
		return byte(txIdle)
	}
	return byte(tc.tx.status)
}

// InBlock reports whether a transaction has begun, including one that has failed.
func (tc *Controller) InBlock() bool { return tc.tx.status != txIdle }

// IsOpen reports whether a transaction has begun and has not failed.
func (tc *Controller) IsOpen() bool { return tc.tx.status == txOpen }

// IsImplicit reports whether a transaction without BEGIN is open.
func (tc *Controller) IsImplicit() bool { return tc.tx.implicit != nil }

// CanContinue reports whether a transaction is open, or has failed but can roll back to a savepoint.
func (tc *Controller) CanContinue() bool {
	return tc.tx.status == txOpen || tc.tx.status == txFailed && len(tc.tx.savepoints) > 0
}

// CheckNotFailed rejects all statements but transaction control in a failed transaction.
func (tc *Controller) CheckNotFailed(st syntax.Statement) error {
	if _, ends := st.(*syntax.Transaction); tc.tx.status == txFailed && !ends {
		return errAborted
	}
	return nil
}

// Timeout returns how long a statement waits for other nodes.
func (tc *Controller) Timeout() time.Duration { return tc.engine.limits.StatementTimeout }

// OnRollbackTo calls undo if the transaction is rolled back to one of its present savepoints.
func (tc *Controller) OnRollbackTo(undo func()) {
	if tc.tx.changes != nil {
		tc.tx.changes.undone(undo)
	}
}

// Isolation returns the level of the current transaction, or else of the next one.
func (tc *Controller) Isolation() string {
	if tc.InBlock() {
		return tc.tx.isolation
	}
	return tc.DefaultIsolation
}

// SetIsolation changes the level of the current transaction. It has no effect outside of one.
func (tc *Controller) SetIsolation(level string) error {
	if tc.tx.chosenLevel = tc.InBlock(); !tc.InBlock() || level == tc.tx.isolation {
		return nil
	}
	if tc.tx.tick != 0 || !tc.tx.changes.Empty() {
		return fault.SQL(fault.Conflict, "25001", "SET TRANSACTION ISOLATION LEVEL must be called before any query")
	}
	tc.tx.isolation = level
	return nil
}

// ReadOnly reports the access mode of the current transaction, or else of the next one.
func (tc *Controller) ReadOnly() bool {
	if tc.InBlock() {
		return tc.tx.readOnly
	}
	return tc.DefaultReadOnly
}

// SetReadOnly changes the access mode of the current transaction. It has no effect outside of one.
func (tc *Controller) SetReadOnly(v bool) {
	if tc.InBlock() {
		tc.tx.readOnly = v
	}
}
