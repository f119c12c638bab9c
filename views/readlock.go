package views

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
)

// lockToRead locks t.mu unless ctx ends first. A tick holds the lock, and can take minutes.
func (t *target) lockToRead(ctx context.Context) error {
	if t.mu.TryLock() {
		return nil
	}
	locked := make(chan struct{})
	go func() { // ends with the tick
		t.mu.Lock()
		select {
		case locked <- struct{}{}:
		case <-ctx.Done():
			t.mu.Unlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-ctx.Done():
		return fault.Wrap(kindOfContext(ctx), ctx.Err(), "partition %d of view %q is still processing a tick", t.p, t.view.Name)
	}
}
