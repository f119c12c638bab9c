// Package scrub schedules the verification of all that a node stores, and serves the commands that scrub and salvage a cluster. The stores, the
// partitions and the views verify and repair their own data. This package bounds their rate, resumes after a restart, and remembers what they found.
package scrub

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// interval is the time from the start of one background scrub to the start of the next.
	interval = 24 * time.Hour
	// retryDelay precedes a node's first scrub, and follows an incomplete one.
	retryDelay = 10 * time.Minute
	// overdueAfter is the longest time for which data may stay unverified.
	overdueAfter = 7 * 24 * time.Hour
	// A background scrub reads minRate bytes per second, or as much more as it needs to end within targetDuration.
	minRate        = 2 << 20
	targetDuration = 2 * 24 * time.Hour
	// minPause keeps small reads from causing a wakeup each.
	minPause = 20 * time.Millisecond
)

// Step verifies a part of a node's data. It reports damage to the registry, and returns an error only if it could not finish.
type Step func(context.Context, damage.Pace) error

// Config is what a Scrubber needs of its node.
type Config struct {
	// Steps returns the steps of a scrub. A later call may only add steps at the end, because the stored progress is an index.
	Steps func() []Step
	// StoredBytes returns the size of the node's data.
	StoredBytes func() uint64
	// MaxRate is the rate of a requested scrub and the limit for all others, in bytes per second.
	MaxRate int64
	Store   Store
	Damage  *damage.Registry
	Log     *slog.Logger
}

// Scrubber runs the scrubs of one node.
type Scrubber struct {
	cfg  Config
	wake chan struct{}

	saving sync.Mutex // orders the writes of the history

	mu        sync.Mutex
	history   history
	interrupt context.CancelFunc // of the running scrub
	bytes     uint64             // read by the running or the last scrub
}

// NewScrubber loads the node's history.
func NewScrubber(cfg Config) (*Scrubber, error) {
	h, err := loadHistory(cfg.Store, time.Now())
	return &Scrubber{cfg: cfg, wake: make(chan struct{}, 1), history: h, interrupt: func() {}}, err
}

// Run scrubs until ctx ends. The first scrub waits for ready, because the node does not know its objects before.
func (s *Scrubber) Run(ctx context.Context, ready func() bool) error {
	var g errgroup.Group
	g.Go(func() error {
		for {
			select {
			case <-s.cfg.Damage.Changed():
				s.save()
				_ = retry.Pause(ctx, time.Second) // a damaged file can have thousands of batches
			case <-ctx.Done():
				return nil
			}
		}
	})
	for !ready() && ctx.Err() == nil {
		_ = retry.Pause(ctx, 100*time.Millisecond)
	}
	s.save()
	for s.awaitDue(ctx) {
		s.scrub(ctx)
	}
	return g.Wait()
}

// Request starts a scrub at the full rate. It replaces a running one, which may have passed data that was damaged since.
func (s *Scrubber) Request() {
	s.mu.Lock()
	s.interrupt()
	s.history.begin(time.Now(), true)
	s.bytes = 0
	s.mu.Unlock()
	s.save()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// awaitDue waits until the history has a running scrub. It returns false when ctx ends.
func (s *Scrubber) awaitDue(ctx context.Context) bool {
	for ctx.Err() == nil {
		s.mu.Lock()
		wait := time.Until(s.history.Due)
		if !s.history.Running && (wait <= 0 || wait > interval) { // the latter after the clock was set back
			s.history.begin(time.Now(), false)
		}
		running := s.history.Running
		s.mu.Unlock()
		if running {
			return true
		}
		select {
		case <-time.After(wait):
		case <-s.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// scrub runs the remaining steps of the current scrub. A step that fails does not keep the later ones from running.
func (s *Scrubber) scrub(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	steps, stored := s.cfg.Steps(), s.cfg.StoredBytes()
	s.mu.Lock()
	s.interrupt, s.bytes = cancel, 0
	first, rate := min(s.history.Step, len(steps)), float64(s.cfg.MaxRate)
	if !s.history.Urgent {
		rate = min(rate, max(minRate, float64(stored)/targetDuration.Seconds()))
	}
	s.mu.Unlock()

	pace := s.pacer(rate)
	for _, step := range steps[first:] {
		err := step(ctx, pace)
		if !s.advance(ctx, func(h *history) {
			if h.Step++; err != nil {
				h.Error = cmp.Or(h.Error, err.Error())
			}
		}) {
			return
		}
	}
	s.advance(ctx, func(h *history) {
		h.finish(time.Now())
		s.cfg.Log.Info("a scrub has ended", "bytes", s.bytes, "error", h.Error)
	})
}

// advance changes and stores the history, unless the scrub was interrupted. Request interrupts under the same lock.
func (s *Scrubber) advance(ctx context.Context, change func(*history)) bool {
	s.mu.Lock()
	current := ctx.Err() == nil
	if current {
		s.absorb()
		change(&s.history)
	}
	s.mu.Unlock()
	if current {
		s.save()
	}
	return current
}

// pacer returns a Pace for a rate in bytes per second. Time without reads earns no credit, so a scrub has no bursts.
func (s *Scrubber) pacer(rate float64) damage.Pace {
	paid := time.Now()
	return func(ctx context.Context, bytes int) error {
		s.mu.Lock()
		s.bytes += uint64(bytes)
		wait := max(0, time.Until(paid)+time.Duration(float64(bytes)/rate*float64(time.Second)))
		paid = time.Now().Add(wait)
		s.mu.Unlock()
		if wait < minPause {
			return ctx.Err()
		}
		return retry.Pause(ctx, wait)
	}
}

// absorb updates the history from the registry, and returns the registry's items. It needs the lock.
func (s *Scrubber) absorb() []damage.Item {
	items, _ := s.cfg.Damage.Items()
	s.history.absorb(items)
	return items
}

// save stores the history. A failure costs only a repeated step after a restart, and the store reports it as well.
func (s *Scrubber) save() {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	s.absorb()
	h := s.history.clone()
	s.mu.Unlock()
	if err := h.store(s.cfg.Store); err != nil {
		s.cfg.Log.Warn("could not store the progress of scrubbing", "error", err)
	}
}

// Status is the state of a Scrubber.
type Status struct {
	Running, Overdue, DiskFailing bool

	Bytes    uint64
	Finished time.Time     // of the last complete scrub
	Error    string        // why the last scrub was incomplete
	Items    []damage.Item // all open ones, and the recent repairs
}

// Status returns the current state.
func (s *Scrubber) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	h, now, items := &s.history, time.Now(), s.absorb()
	return Status{
		Running: h.Running, Bytes: s.bytes, Finished: h.Finished, Error: h.Error, Items: h.reported(items, now),
		Overdue: now.Sub(h.Verified) > overdueAfter, DiskFailing: h.diskFailing(now),
	}
}
