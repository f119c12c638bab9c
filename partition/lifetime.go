package partition

import (
	"context"
	"sync"
	"sync/atomic"
)

// lifetime tracks the work that Host.Run must wait for but does not start: peers' requests and repairs.
type lifetime struct {
	ctx    context.Context // ends when the host stops
	cancel context.CancelFunc

	mu      sync.Mutex // orders begin and stop, so that no task is added after the wait for them has started
	stopped atomic.Bool
	tasks   sync.WaitGroup
}

// begin registers a task, unless the host has stopped. If it returns true, the caller must call tasks.Done.
func (l *lifetime) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped.Load() {
		return false
	}
	l.tasks.Add(1)
	return true
}

// stop rejects further tasks, and cancels ctx.
func (l *lifetime) stop() {
	l.mu.Lock()
	l.stopped.Store(true)
	l.mu.Unlock()
	l.cancel()
}
