package reading

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// Readers bounds the reads of logs and the subscriptions at once.
type Readers struct{ slots resource.Slots }

// NewReaders returns a bound of limit readers.
func NewReaders(limit int) *Readers {
	return &Readers{resource.Slots{Limit: limit, Full: func(holder string) error {
		return fault.New(fault.Exhausted, "this node is already serving %d reads and subscriptions (--max-readers)%s; close some, or use another node", limit, holder).
			WithReason(ReasonReaders).WithRetryAfter(resource.RetryAfter)
	}}}
}

// Enter counts the reader that ctx belongs to; leave must be called at its end. See resource.Slots.
func (r *Readers) Enter(ctx context.Context) (leave func(), err error) { return r.slots.Acquire(ctx) }

// Count returns the number of readers.
func (r *Readers) Count() int64 { return r.slots.Used() }
