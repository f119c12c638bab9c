package fetch

import (
	"context"
	"sync"
	"time"
)

const (
	// minGrant is what an answer gets at least, bytes; a batch that is larger goes out all the same.
	minGrant = 32 << 10
	// budgetWait is how long a client waits while there is none. Then its answer is empty, and it asks again.
	budgetWait = 5 * time.Second
)

// budget is the memory that answers to Fetch may hold until they are sent. Clients that ask for much and take nothing keep what they have got until their
// connection is closed, so none gets much of what is left: of one half an eighth at a time, and of the other minGrant.
type budget struct {
	size int64

	mu    sync.Mutex
	free  int64         // below 0 where batches were larger than what they were given
	freed chan struct{} // closed when some is given back; nil: nobody waits
}

func newBudget(size int64) *budget { return &budget{size: size, free: size} }

// take returns how many bytes an answer may have, up to most; 0: none now. With wait it waits for some.
func (r *budget) take(ctx context.Context, most int64, wait bool) int64 {
	least := min(minGrant, r.size)
	var over <-chan time.Time
	for {
		r.mu.Lock()
		if r.free >= least {
			n := min(most, max((r.free-r.size/2)/8, least))
			r.free -= n
			r.mu.Unlock()
			return n
		}
		if r.freed == nil {
			r.freed = make(chan struct{})
		}
		freed := r.freed
		r.mu.Unlock()
		if !wait {
			return 0
		}
		if over == nil {
			timer := time.NewTimer(budgetWait)
			defer timer.Stop()
			over = timer.C
		}
		select {
		case <-freed:
		case <-over:
			return 0
		case <-ctx.Done():
			return 0
		}
	}
}

// give gives n bytes back; less than 0: an answer has so many more than it was given.
func (r *budget) give(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free += n
	if r.freed != nil && n > 0 {
		close(r.freed)
		r.freed = nil
	}
}

// used returns the bytes that responses hold.
func (r *budget) used() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.size - r.free
}

// Reserve returns how many bytes, up to most, another kind of response may hold. It returns 0 if none became free in time.
func (s *Service) Reserve(ctx context.Context, most int64) int64 {
	return s.memory.take(ctx, most, true)
}

// Free returns reserved bytes. A negative number accounts for a response that exceeds its reservation.
func (s *Service) Free(bytes int64) { s.memory.give(bytes) }
