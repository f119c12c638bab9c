package scheduler

import (
	"log/slog"
	"runtime/debug"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/invariants"
)

// Guard calls fn and returns its panic as an error. A defect in an operator then fails one view, instead of stopping the node after every
// start. Builds that check invariants do not recover.
func Guard(log *slog.Logger, fn func() error) (err error) {
	if invariants.Enabled {
		return fn()
	}
	defer func() {
		if p := recover(); p != nil {
			log.Error("internal error in a view; please report it", "panic", p, "stack", string(debug.Stack()))
			err = fault.New(fault.Internal, "internal error (%v); see the node's log for details", p)
		}
	}()
	return fn()
}
