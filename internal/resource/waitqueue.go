package resource

import (
	"container/list"
	"context"
	"sync"
)

// QueueRules are the limit of a WaitQueue and its rules of fairness.
type QueueRules struct {
	Limit int64 // bytes
	// ShareLimit bounds the bytes of each Share.
	ShareLimit int64
	// Overtake lets a request that fits pass those that wait, so that a full Share does not delay the others. Without it, requests are granted
	// strictly in order, so that small ones cannot starve a large one.
	Overtake bool
	// Grant returns how many of the wanted bytes a request gets while so many are free, or false if it must wait. It is called with the queue's
	// lock held. If it is nil, a request waits until all its bytes are free.
	Grant func(wanted, free int64) (granted int64, ok bool)
}

// WaitQueue enforces the limit of an account whose users wait for memory. A release hands the bytes directly to the waiters, in the order of
// their arrival. A request that need not wait does not allocate. The callers bound the number of waiters, and the duration of each wait.
type WaitQueue struct {
	rules QueueRules

	mu      sync.Mutex
	used    int64     // may exceed the limit after Force
	waiting list.List // of *Waiter
}

// Share counts the bytes of one user of a WaitQueue, such as a partition. The zero value is ready to use. Wherever a method accepts a
// Share, nil means that only the queue's limit applies.
type Share struct {
	used int64 // guarded by the queue's lock
}

// Waiter is a request that waits in a WaitQueue. Its owner must call Leave.
type Waiter struct {
	share   *Share
	bytes   int64         // wanted, and then granted
	element *list.Element // nil once it has been granted
	ready   chan struct{}
}

// Ready returns a channel that is closed when the request has been granted.
func (w *Waiter) Ready() <-chan struct{} { return w.ready }

// NewWaitQueue returns a queue with no bytes in use.
func NewWaitQueue(rules QueueRules) *WaitQueue { return &WaitQueue{rules: rules} }

// TryAcquire grants a request if it need not wait.
func (q *WaitQueue) TryAcquire(share *Share, bytes int64) (granted int64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.grantNew(share, bytes)
}

// Enter grants a request at once, or queues it and returns its Waiter.
func (q *WaitQueue) Enter(share *Share, bytes int64) (granted int64, w *Waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if granted, ok := q.grantNew(share, bytes); ok {
		return granted, nil
	}
	w = &Waiter{share: share, bytes: bytes, ready: make(chan struct{})}
	w.element = q.waiting.PushBack(w)
	return 0, w
}

// Leave ends a wait, and returns the bytes that the caller now holds. A request can be granted after its owner has stopped waiting for Ready.
func (q *WaitQueue) Leave(w *Waiter) (granted int64, ok bool) {
	select {
	case <-w.ready: // the common case needs no lock
		return w.bytes, true
	default:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.element == nil {
		return w.bytes, true
	}
	q.waiting.Remove(w.element)
	if !q.rules.Overtake { // it may have blocked smaller requests behind it
		q.grantWaiting()
	}
	return 0, false
}

// Acquire waits for bytes, which must not exceed the limit, in a queue without QueueRules.Grant. Once ctx has ended, it returns ctx's error and
// holds nothing, even if the bytes are free.
func (q *WaitQueue) Acquire(ctx context.Context, bytes int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	_, w := q.Enter(nil, bytes)
	if w == nil {
		return nil
	}
	select {
	case <-w.ready:
	case <-ctx.Done():
	}
	_, ok := q.Leave(w)
	err := ctx.Err()
	if ok && err != nil {
		q.Release(nil, bytes)
	}
	return err
}

// Force counts bytes as used, even beyond the limits.
func (q *WaitQueue) Force(share *Share, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(share, bytes)
}

// Release returns bytes, and grants the waiting requests that then fit.
func (q *WaitQueue) Release(share *Share, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add(share, -bytes)
	q.grantWaiting()
}

// Used returns the bytes that a share holds, or with nil all bytes in use.
func (q *WaitQueue) Used(share *Share) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if share != nil {
		return share.used
	}
	return q.used
}

// grantNew grants a request that has just arrived. The caller holds mu, as for the methods below.
func (q *WaitQueue) grantNew(share *Share, bytes int64) (granted int64, ok bool) {
	// Overtaking takes nothing from a waiter that could run: each release has already granted all those that fit.
	if q.waiting.Len() > 0 && !q.rules.Overtake {
		return 0, false
	}
	return q.grant(share, bytes)
}

func (q *WaitQueue) grantWaiting() {
	for e := q.waiting.Front(); e != nil; {
		w, next := e.Value.(*Waiter), e.Next()
		if granted, ok := q.grant(w.share, w.bytes); ok {
			q.waiting.Remove(e)
			w.bytes, w.element = granted, nil
			close(w.ready)
		} else if !q.rules.Overtake {
			return
		}
		e = next
	}
}

// grant counts a request as used if it fits.
func (q *WaitQueue) grant(share *Share, bytes int64) (granted int64, ok bool) {
	free := q.rules.Limit - q.used
	if share != nil {
		free = min(free, q.rules.ShareLimit-share.used)
	}
	granted, ok = bytes, bytes <= free
	if q.rules.Grant != nil {
		granted, ok = q.rules.Grant(bytes, free)
	}
	if !ok {
		return 0, false
	}
	q.add(share, granted)
	return granted, true
}

func (q *WaitQueue) add(share *Share, bytes int64) {
	q.used += bytes
	if share != nil {
		share.used += bytes
	}
}
