package commits

import (
	"context"
	"sync"
	"time"
)

// outbox collects items that one goroutine sends in batches. A batch is due when it has an urgent item, or when its first item has waited for as
// long as it may.
type outbox[T any] struct {
	wake chan struct{}

	mu    sync.Mutex
	items []T
	due   bool
	timer *time.Timer // runs while there are items that are not due
}

func newOutbox[T any]() *outbox[T] {
	return &outbox[T]{wake: make(chan struct{}, 1)}
}

// add queues an item that may wait for some time, or is urgent if that is 0. It never blocks.
func (o *outbox[T]) add(item T, delay time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.items = append(o.items, item)
	switch {
	case delay == 0:
		o.makeDue()
	case len(o.items) > 1:
	case o.timer == nil:
		o.timer = time.AfterFunc(delay, o.flush)
	default:
		o.timer.Reset(delay)
	}
}

// flush makes the batch due, unless it is empty.
func (o *outbox[T]) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.items) > 0 {
		o.makeDue()
	}
}

func (o *outbox[T]) makeDue() {
	if o.due {
		return
	}
	if o.due = true; o.timer != nil {
		o.timer.Stop()
	}
	o.wake <- struct{}{} // has room, because take clears due only after it has received
}

func (o *outbox[T]) len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.items)
}

// take waits for a batch. It returns nil when ctx has ended.
func (o *outbox[T]) take(ctx context.Context) []T {
	select {
	case <-o.wake:
	case <-ctx.Done():
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	items := o.items
	o.items, o.due = nil, false
	return items
}
