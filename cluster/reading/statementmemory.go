package reading

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// Reasons of the errors that tell a client that this node reads enough already. They are stable; each comes with a delay.
const (
	ReasonQueryMemory = resource.ReasonQueryMemory // statements, all together
	ReasonReaders     = "TOO_MANY_READERS"         // reads of logs and subscriptions
)

// Memory bounds the rows that statements hold on this node: those of each, and through the governor all together.
type Memory struct {
	Each     int64 // bytes
	Governor *resource.Governor
	Refused  atomic.Int64
}

// Held returns the bytes that all statements hold.
func (q *Memory) Held() int64 { return q.Governor.Held(resource.Statement) }

// Holding is what one statement holds here. Its methods may run at once.
type Holding struct {
	of       *Memory
	consumer *resource.Consumer
	own      bool  // the consumer was started for it
	most     int64 // of its role; 0: each statement's
	held     atomic.Int64
}

type roleMemoryKey struct{}

// WithMemory returns a context for a statement that may hold no more than most bytes.
func WithMemory(ctx context.Context, most int64) context.Context {
	return context.WithValue(ctx, roleMemoryKey{}, most)
}

// backgroundShare is the part of a statement's memory limit, one in so many, that a background statement may use.
const backgroundShare = 4

// Start returns the consumer of a statement. The caller closes it.
func (q *Memory) Start(ctx context.Context, spec resource.Spec) *resource.Consumer {
	if spec.Background {
		ctx = WithMemory(ctx, q.Each/backgroundShare)
	}
	return q.Governor.Start(ctx, spec)
}

// Begin counts what a statement holds, whose role may have a limit of its own; see WithMemory. The memory belongs to the consumer of ctx, if it has one.
func (q *Memory) Begin(ctx context.Context) *Holding {
	most, _ := ctx.Value(roleMemoryKey{}).(int64)
	h := &Holding{of: q, most: most, consumer: resource.From(ctx)}
	if h.own = h.consumer == nil; h.own {
		h.consumer = q.Governor.Start(context.Background(), resource.Spec{Kind: resource.Statement, Role: access.From(ctx).Role})
	}
	return h
}

// NewMeter returns a meter for the CPU time of a task of the statement.
func (h *Holding) NewMeter(ctx context.Context) *resource.Meter { return h.consumer.NewMeter(ctx) }

// Limit returns the most that the statement may hold, in bytes.
func (h *Holding) Limit() int64 {
	limit := min(h.of.Each, h.consumer.MemoryLimit())
	if h.most > 0 {
		return min(h.most, limit)
	}
	return limit
}

// Add counts n bytes more, unless it fails.
//
// Errors: Exhausted 53200, with reason QUERY_MEMORY and a delay when it is the others' fault.
func (h *Holding) Add(n int64) error {
	err := h.add(n)
	if err != nil {
		h.of.Refused.Add(1)
	}
	return err
}

func (h *Holding) add(n int64) error {
	// Bytes above the statement's own limit are not counted, so that they displace nobody.
	switch held := h.held.Add(n); {
	case h.most > 0 && held > h.most:
		h.held.Add(-n)
		return fault.SQL(fault.Exhausted, "53200", "the statement needs more than the %d KiB of memory that its role may use (ALTER ROLE ... SET query_memory); filter or aggregate more", h.most>>10)
	case held > h.of.Each:
		h.held.Add(-n)
		return fault.SQL(fault.Exhausted, "53200", "the statement needs more than %d MiB of memory (--query-memory); filter or aggregate more", h.of.Each>>20)
	default:
		err := cmp.Or(h.consumer.Grow(n, held), h.consumer.Stopped())
		if err != nil {
			h.release(n)
		}
		return err
	}
}

// release gives back bytes that Add has accepted.
func (h *Holding) release(n int64) {
	h.held.Add(-n)
	h.consumer.Shrink(n)
}

// End gives all back. It may be called twice.
func (h *Holding) End() {
	if h.consumer.Shrink(h.held.Swap(0)); h.own {
		h.consumer.Close()
	}
}
