package reading

import (
	"errors"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/views"
)

// reasonReplaced says that a view was replaced by another one, which has its name.
const reasonReplaced = "VIEW_REPLACED"

// WasReplaced returns the error that IsReplaced recognizes.
func WasReplaced(name string) error {
	return fault.New(fault.Unavailable, "view %q was replaced concurrently; retry", name).WithReason(reasonReplaced).WithRetryAfter(retry.Soon)
}

// ReplacedInTransaction returns the error for a transaction that has used a view, or a table's rows, from before they were rebuilt.
func ReplacedInTransaction(name string) error {
	return fault.SQL(fault.Conflict, "40001", "could not serialize access: %q was altered or replaced during the transaction; retry the transaction", name).
		WithReason(reasonReplaced)
}

// IsReplaced tells whether an error says that a view was replaced meanwhile: planning again finds the one that has its name.
func IsReplaced(err error) bool {
	var f *fault.Error
	return errors.As(err, &f) && f.GetReason() == reasonReplaced
}

// NotServedYet turns the view runtime's "no such view" into an error that is retried: the catalog alone says which views
// there are, and after a node's start or a statement elsewhere its runtime hears of one a moment after others ask for it.
func NotServedYet(err error) error {
	var f *fault.Error
	if errors.As(err, &f) && f.Kind == fault.NotFound && f.GetReason() != views.ReasonTickNotRetained {
		return fault.Wrap(fault.NotPrimary, err, "the view is not available on this node yet")
	}
	return err
}

// Stopping is the error of a call that ended because the node stops.
func Stopping() error {
	return fault.New(fault.Unavailable, "this node is stopping; reconnect to another node").WithReason("NODE_STOPPING")
}
