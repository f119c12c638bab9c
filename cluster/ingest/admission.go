package ingest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// ReasonOverloaded is the reason of an append that was rejected for lack of memory. The error carries a retry delay.
const ReasonOverloaded = "OVERLOADED"

const (
	// AdmissionWait is how long an append waits for memory or for its rate limit before it is rejected with a retry delay.
	AdmissionWait = 500 * time.Millisecond
	// reservedFor is how long an idle stream keeps the memory that is reserved for its next request.
	reservedFor = 250 * time.Millisecond
	// overloadedFor is the retry delay of a rejected append.
	overloadedFor = 200 * time.Millisecond
)

// Admission bounds the memory of clients' appends, from receiving a request to answering it. There is a limit for the node, and one for each
// connection across all its calls.
type Admission struct {
	total     *resource.WaitQueue
	limit     int64 // bytes, for the node
	connLimit int64 // bytes, for one connection
	refused   atomic.Int64

	mu    sync.Mutex
	conns map[string]*connShare
}

// connShare is the quota of one connection. It exists while the connection has calls.
type connShare struct {
	inFlight *resource.WaitQueue
	calls    int // under Admission.mu
}

// NewAdmission returns an Admission with a limit for the node and one for each connection, in bytes.
func NewAdmission(limit, connLimit int64) *Admission {
	return &Admission{total: newQueue(limit), limit: limit, connLimit: min(connLimit, limit), conns: map[string]*connShare{}}
}

// newQueue returns a queue that grants strictly in order, so that small appends cannot starve a large one.
func newQueue(limit int64) *resource.WaitQueue {
	return resource.NewWaitQueue(resource.QueueRules{Limit: limit})
}

// conn returns the quota of a call's connection. The caller must call leave when the call ends.
func (in *Admission) conn(ctx context.Context) (c *connShare, leave func()) {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil { // an internal call
		return &connShare{inFlight: newQueue(in.connLimit)}, func() {}
	}
	return in.connFrom(p.Addr.String())
}

// connFrom is conn for the connection from a given address.
func (in *Admission) connFrom(name string) (c *connShare, leave func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if c = in.conns[name]; c == nil {
		c = &connShare{inFlight: newQueue(in.connLimit)}
		in.conns[name] = c
	}
	c.calls++
	return c, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		if c.calls--; c.calls == 0 {
			delete(in.conns, name)
		}
	}
}

// claim is the memory that one request holds. free may be called from any goroutine, and the other methods from only one.
type claim struct {
	in   *Admission
	conn *connShare

	mu   sync.Mutex
	size int64 // bytes held
}

// reserve waits for memory for a stream's next request before that is read from the transport, assuming that it is as large as the last. This
// applies backpressure and buffers at most one flow-control window. If no request arrives within reservedFor, the memory is released for other
// clients.
func (in *Admission) reserve(ctx context.Context, conn *connShare, size int64) (c *claim, keep func(), err error) {
	c = &claim{in: in, conn: conn}
	if err := c.grow(ctx, min(max(size, 1), in.connLimit)); err != nil {
		return nil, nil, err
	}
	timer := time.AfterFunc(reservedFor, c.free)
	return c, func() { timer.Stop() }, nil
}

// resize adjusts the claim to the actual size of the request.
//
// Errors: Exhausted with OVERLOADED and a retry delay if there is no memory within AdmissionWait; Canceled when ctx ends.
func (c *claim) resize(ctx context.Context, size int64) error {
	size = min(size, c.in.connLimit)
	c.mu.Lock()
	more := size - c.size
	c.mu.Unlock()
	if more <= 0 {
		c.shrink(-more)
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, AdmissionWait)
	defer cancel()
	if err := c.grow(wait, more); err != nil {
		c.free()
		if ctx.Err() != nil {
			return fault.Wrap(fault.Canceled, ctx.Err(), "append")
		}
		c.in.refused.Add(1)
		return err
	}
	return nil
}

func (c *claim) grow(ctx context.Context, n int64) error {
	if err := c.conn.inFlight.Acquire(ctx, n); err != nil {
		return overloaded("this connection already has %d MiB of appends in flight (--conn-in-flight)", c.in.connLimit)
	}
	if err := c.in.total.Acquire(ctx, n); err != nil {
		c.conn.inFlight.Release(nil, n)
		return overloaded("it already has %d MiB of appends in flight (--ingest-memory)", c.in.limit)
	}
	c.mu.Lock()
	c.size += n
	c.mu.Unlock()
	return nil
}

func (c *claim) shrink(n int64) {
	c.mu.Lock()
	n = min(n, c.size)
	c.size -= n
	c.mu.Unlock()
	c.in.total.Release(nil, n)
	c.conn.inFlight.Release(nil, n)
}

// free releases the claim. It is idempotent.
func (c *claim) free() { c.shrink(1 << 62) }

func overloaded(format string, limit int64) error {
	return fault.New(fault.Exhausted, "the node is overloaded: "+format+"; retry after a short delay", limit>>20).
		WithReason(ReasonOverloaded).WithRetryAfter(overloadedFor)
}

// Claim waits for memory for a request of size bytes from the connection at addr. A request that exceeds the connection's quota waits until
// the connection has no other request.
func (in *Admission) Claim(ctx context.Context, addr string, size int64) (free func(), err error) {
	conn, leave := in.connFrom(addr)
	size = min(size, in.limit)
	own := min(size, in.connLimit)
	if err := conn.inFlight.Acquire(ctx, own); err != nil {
		leave()
		return nil, err
	}
	if err := in.total.Acquire(ctx, size); err != nil {
		conn.inFlight.Release(nil, own)
		leave()
		return nil, err
	}
	return func() {
		in.total.Release(nil, size)
		conn.inFlight.Release(nil, own)
		leave()
	}, nil
}

// Held returns the bytes of the appends that are in progress.
func (in *Admission) Held() int64 { return in.total.Used(nil) }

// Refused returns the number of appends that were rejected for lack of memory.
func (in *Admission) Refused() int64 { return in.refused.Load() }
