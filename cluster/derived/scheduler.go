package derived

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// urgentEvery is the pause between two passes of an urgent builder.
	urgentEvery = time.Second
	// passEvery is that of the other builders.
	passEvery = 2 * urgentEvery
)

// Builder makes one kind of derived file.
type Builder interface {
	// Pass does a bounded amount of work, and reports whether more is due at once. It calls the pacer unless the builder is urgent.
	Pass(ctx context.Context, pace *Pacer) (more bool)
}

// Scheduler runs all builders of a node on one goroutine.
type Scheduler struct {
	Pacer *Pacer
	// Paced builders get the processor time that the pacer allows.
	Paced []Builder
	// Urgent builders do work that a query would otherwise have to do. They also run while the others pause.
	Urgent []Builder

	urgentAt time.Time // when the urgent builders are due
}

// Run works until ctx ends.
func (s *Scheduler) Run(ctx context.Context, clock *chores.Clock) error {
	s.Pacer.sleep = s.sleep
	turn := clock.Every(urgentEvery)
	defer turn.Stop()
	for turns := 1; turn.Await(ctx) == nil; turns++ {
		s.urgentAt = time.Time{}
		for paced := turns%int(passEvery/urgentEvery) == 0; ctx.Err() == nil; {
			urgent := s.runUrgent(ctx)
			// An urgent builder that is always behind must not keep the others from their turns.
			if paced = (paced || urgent) && passAll(ctx, s.Paced, s.Pacer); !paced && !urgent {
				break
			}
		}
	}
	return nil
}

func passAll(ctx context.Context, builders []Builder, pace *Pacer) (more bool) {
	for _, b := range builders {
		more = b.Pass(ctx, pace) || more
	}
	return more
}

// runUrgent gives the urgent builders a pass if they are due, and reports whether they are due again.
func (s *Scheduler) runUrgent(ctx context.Context) (more bool) {
	if time.Now().Before(s.urgentAt) {
		return false
	}
	if more = passAll(ctx, s.Urgent, s.Pacer); !more {
		s.urgentAt = time.Now().Add(urgentEvery)
	}
	return more
}

// sleep lets some time pass, in which the urgent builders run when they are due.
func (s *Scheduler) sleep(ctx context.Context, d time.Duration) error {
	for until := time.Now().Add(d); ; {
		s.runUrgent(ctx)
		if err := retry.Pause(ctx, max(0, min(time.Until(until), time.Until(s.urgentAt)))); err != nil || !time.Now().Before(until) {
			return err
		}
	}
}
