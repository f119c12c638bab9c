package connect

import (
	"context"
	"sync/atomic"
)

// Activity counts the signs that a target makes progress during one call of a sink. The node cancels the call only if the count stops rising, so a call may
// take any time. Its methods are safe for concurrent use.
type Activity struct {
	steps  atomic.Uint64
	reason atomic.Pointer[error]
}

type activityKey struct{}

// Context returns a context through which Advanced and Stalled reach a.
func (a *Activity) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, activityKey{}, a)
}

// Advance counts one step.
func (a *Activity) Advance() { a.steps.Add(1) }

// Take returns the number of steps since the last call, and the latest reason that was passed to Stalled in that time.
func (a *Activity) Take() (steps uint64, reason error) {
	if r := a.reason.Swap(nil); r != nil {
		reason = *r
	}
	return a.steps.Swap(0), reason
}

// Advanced reports that the target has completed a step of the current call, such as a request, a statement or a part of an upload. ctx must be derived from
// the context of that call. Reading a change of a commit counts as a step without this function.
func Advanced(ctx context.Context) {
	if a, ok := ctx.Value(activityKey{}).(*Activity); ok {
		a.Advance()
	}
}

// Stalled reports why the sink is waiting for its target, such as a full queue. The user sees the reason if nothing advances.
func Stalled(ctx context.Context, reason error) {
	if a, ok := ctx.Value(activityKey{}).(*Activity); ok {
		a.reason.Store(&reason)
	}
}
