package fetch

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/resource"
)

const (
	// minGrant is the smallest grant, in bytes, for a response that wants that much. A batch that exceeds its grant is still sent.
	minGrant = 32 << 10
	// budgetWait is how long a request waits for memory. It then gets an empty response, and the client asks again.
	budgetWait = 5 * time.Second
)

// budget bounds the memory that responses to Fetch hold until they are sent.
type budget struct{ queue *resource.WaitQueue }

// newBudget returns a budget of size bytes. A client that does not read its response keeps its grant until its connection is closed, so no grant
// is a large part of the free memory: it is an eighth of what is free in the upper half, and at least minGrant.
func newBudget(size int64) *budget {
	least := min(minGrant, size)
	return &budget{resource.NewWaitQueue(resource.QueueRules{Limit: size, Grant: func(wanted, free int64) (int64, bool) {
		return min(wanted, max((free-size/2)/8, least)), free >= least
	}})}
}

// take returns how many bytes, up to most, a response may hold, or 0 if none are free. With wait, it waits up to budgetWait for some.
func (r *budget) take(ctx context.Context, most int64, wait bool) int64 {
	if !wait {
		granted, _ := r.queue.TryAcquire(nil, most)
		return granted
	}
	granted, w := r.queue.Enter(nil, most)
	if w == nil {
		return granted
	}
	timer := time.NewTimer(budgetWait)
	defer timer.Stop()
	select {
	case <-w.Ready():
	case <-timer.C:
	case <-ctx.Done():
	}
	granted, _ = r.queue.Leave(w)
	return granted
}

// give returns n bytes. A negative n charges a response for the bytes by which it exceeds its grant.
func (r *budget) give(n int64) {
	if n < 0 {
		r.queue.Force(nil, -n)
	} else {
		r.queue.Release(nil, n)
	}
}

// used returns the bytes that responses hold.
func (r *budget) used() int64 { return r.queue.Used(nil) }

// Reserve returns how many bytes, up to most, another kind of response may hold. It returns 0 if none became free in time.
func (s *Service) Reserve(ctx context.Context, most int64) int64 {
	return s.memory.take(ctx, most, true)
}

// Free returns reserved bytes. A negative number accounts for a response that exceeds its reservation.
func (s *Service) Free(bytes int64) { s.memory.give(bytes) }
