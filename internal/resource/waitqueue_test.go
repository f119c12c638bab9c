package resource

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func isGranted(w *Waiter) bool {
	select {
	case <-w.Ready():
		return true
	default:
		return false
	}
}

// mustWait queues a request that must not be granted at once.
func mustWait(t *testing.T, q *WaitQueue, share *Share, bytes int64) *Waiter {
	t.Helper()
	_, w := q.Enter(share, bytes)
	if w == nil {
		t.Fatalf("a request for %d bytes did not wait", bytes)
	}
	return w
}

func TestWaitQueueGrantsInOrder(t *testing.T) {
	q := NewWaitQueue(QueueRules{Limit: 10})
	q.Force(nil, 8)
	large, small, last := mustWait(t, q, nil, 9), mustWait(t, q, nil, 1), mustWait(t, q, nil, 5)
	if _, ok := q.TryAcquire(nil, 1); ok {
		t.Error("a new request overtook the waiters")
	}
	if q.Release(nil, 1); isGranted(large) || isGranted(small) {
		t.Error("a request was granted although the first one does not fit")
	}
	if _, ok := q.Leave(large); ok || !isGranted(small) || isGranted(last) {
		t.Error("the departure of the first waiter did not grant exactly the requests that fit")
	}
	q.Release(nil, 3)
	if granted, ok := q.Leave(last); !ok || granted != 5 || q.Used(nil) != 10 {
		t.Errorf("the last waiter got %d bytes, and %d are in use; want 5 and 10", granted, q.Used(nil))
	}
}

func TestWaitQueueFullShareDelaysOnlyItself(t *testing.T) {
	q := NewWaitQueue(QueueRules{Limit: 10, ShareLimit: 6, Overtake: true})
	var a, b, c Share
	q.Force(&a, 7)
	full := mustWait(t, q, &a, 1)
	if _, ok := q.TryAcquire(&b, 3); !ok {
		t.Fatal("a full share delayed another one")
	}
	first, second := mustWait(t, q, &c, 2), mustWait(t, q, &b, 2)
	if q.Release(&b, 3); isGranted(full) || !isGranted(first) || isGranted(second) {
		t.Error("a release did not go to the oldest request that fits")
	}
	if q.Release(&a, 7); !isGranted(full) || !isGranted(second) {
		t.Error("a release did not grant all requests that fit")
	}
	if q.Used(&a) != 1 || q.Used(&b) != 2 || q.Used(nil) != 5 {
		t.Errorf("the shares hold %d and %d of %d bytes; want 1 and 2 of 5", q.Used(&a), q.Used(&b), q.Used(nil))
	}
}

func TestWaitQueuePartialGrant(t *testing.T) {
	q := NewWaitQueue(QueueRules{Limit: 10, Grant: func(wanted, free int64) (int64, bool) { return min(wanted, free), free > 0 }})
	if granted, _ := q.Enter(nil, 100); granted != 10 {
		t.Fatalf("got %d bytes, want 10", granted)
	}
	w := mustWait(t, q, nil, 100)
	q.Release(nil, 4)
	if granted, ok := q.Leave(w); !ok || granted != 4 || q.Used(nil) != 10 {
		t.Errorf("the waiter got %d bytes, and %d are in use; want 4 and 10", granted, q.Used(nil))
	}
}

func TestWaitQueueCanceledAcquireHoldsNothing(t *testing.T) {
	for _, grantedToo := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			// Canceling inside the grant makes both happen before the waiter can leave.
			q := NewWaitQueue(QueueRules{Limit: 10, Grant: func(wanted, free int64) (int64, bool) {
				if wanted <= free {
					cancel()
				}
				return wanted, wanted <= free
			}})
			q.Force(nil, 10)
			done := make(chan error)
			go func() { done <- q.Acquire(ctx, 5) }()
			synctest.Wait()
			if !grantedToo {
				cancel()
				synctest.Wait()
			}
			q.Release(nil, 10)
			if err := <-done; !errors.Is(err, context.Canceled) || q.Used(nil) != 0 {
				t.Errorf("granted too: %v: got %v, and %d bytes are in use", grantedToo, err, q.Used(nil))
			}
			if err := q.Acquire(ctx, 1); err == nil || q.Used(nil) != 0 {
				t.Errorf("a canceled request got free bytes")
			}
		})
	}
}

func TestWaitQueueDoesNotAllocateWithoutWaiting(t *testing.T) {
	q, share := NewWaitQueue(QueueRules{Limit: 10, ShareLimit: 10}), &Share{}
	if n := testing.AllocsPerRun(100, func() { q.Enter(share, 1); q.Release(share, 1) }); n != 0 {
		t.Errorf("%v allocations for each request", n)
	}
}
