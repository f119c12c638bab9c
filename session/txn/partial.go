package txn

import (
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/session/result"
)

// A client takes an error to mean that nothing has happened. This file has the exceptions, which the error or a warning must state.

// explained puts a text before an error, and keeps its codes.
func explained(err error, text string) *fault.Error {
	out := fault.Wrap(fault.KindOf(err), err, "%s", text)
	if cause, ok := errors.AsType[*fault.Error](err); ok {
		out.Reason, out.SQLState = cause.Reason, cause.SQLState
	}
	return out
}

// partlyCommitted is explained for an error after rows have been committed. It is no serialization failure, because a retry would write them again.
func partlyCommitted(err error, text string) error {
	out := explained(err, text)
	if out.GetSQLState() == "40001" {
		out.SQLState = "55000"
	}
	return out
}

// maxWarnings bounds Controller.warnings.
const maxWarnings = 100

// warn adds a warning to the running statement.
func (tc *Controller) warn(text string) {
	if len(tc.warnings) < maxWarnings {
		tc.warnings = append(tc.warnings, text)
	}
}

// SendWarnings ends a statement, which has failed unless err is nil. It returns err, or the error of out.
func (tc *Controller) SendWarnings(out result.Output, err error) error {
	if err != nil && tc.committedEarly {
		tc.committedEarly = false
		tc.warn("earlier statements of this query string or pipeline have been committed, and the error does not undo them")
	}
	warnings := tc.warnings
	tc.warnings = nil
	for _, text := range warnings {
		if failed := out.Notice("01000", text); err == nil {
			err = failed
		}
	}
	return err
}
