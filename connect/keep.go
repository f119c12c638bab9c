package connect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

// How long is waited before another try: after an outage twice as long each time, after anything else, which needs somebody to mend it, a minute.
const (
	firstPause  = 100 * time.Millisecond
	longPause   = 30 * time.Second
	failedPause = time.Minute
	// steady is how long a task must have run for the next outage to count as a new one.
	steady = 10 * time.Second
)

// States of a connector's task.
const (
	Starting = "starting"
	Snapshot = "snapshot" // the rows that were there come first
	Running  = "running"
	Away     = "away"   // the other system can't be reached, or says that it can't now
	Failed   = "failed" // it refuses, and goes on refusing until something is changed
	Paused   = "paused"
)

// Health is how the task of a source or sink does. Its methods may be called at once.
type Health struct {
	mu      sync.Mutex
	state   string
	last    timedError // the last error, other than an outage
	outage  timedError // the last outage, until the task has recovered from it
	running time.Time  // when the task last entered the state Running or Snapshot
	retries uint64
	moved   bool // see Progress
	log     *slog.Logger
	since   time.Time     // of the first error after which the task hasn't run yet; zero: it runs
	waits   chan struct{} // closed by Retry; nil: the task runs
}

type timedError struct {
	text string
	at   time.Time
}

// Set notes a state of the running task. The log tells that an outage has ended, for those who read it from behind.
func (h *Health) Set(state string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if state == Running && !h.since.IsZero() {
		h.log.Info("a connector has recovered", "after", time.Since(h.since).Round(time.Millisecond), "retries", h.retries)
		h.since = time.Time{}
	}
	if h.state != state {
		h.state, h.running = state, time.Now()
	}
}

// Progress notes that the running task has got something done: what comes next is a new outage, after which the first try is soon.
func (h *Health) Progress() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.moved, h.outage = true, timedError{}
}

// Note has Report tell an error that the task goes on after.
func (h *Health) Note(err string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = timedError{err, time.Now()}
}

// begin notes that the task begins. One that was away or had failed stays so until it says that it runs.
func (h *Health) begin() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waits = nil
	if h.moved = false; h.state != Away && h.state != Failed {
		h.state = Starting
	}
}

func (h *Health) progressed() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.moved
}

// Report returns the state, the last error with its time, and the number of restarts. An outage is no longer reported once the task has made progress
// or has run steadily.
func (h *Health) Report() (state, err string, at time.Time, retries uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	shown := h.latest()
	if h.state == Running && time.Since(h.running) > steady {
		shown = h.last
	}
	return cmp.Or(h.state, Starting), shown.text, shown.at, h.retries
}

func (h *Health) latest() timedError {
	if h.last.at.After(h.outage.at) {
		return h.last
	}
	return h.outage
}

// Keep runs a task until ctx ends, again after each of its ends. secrets returns what must not stand in an error's text.
func (h *Health) Keep(ctx context.Context, log *slog.Logger, secrets func() []string, run func(context.Context) error) {
	backoff := retry.Backoff{Min: firstPause, Max: longPause}
	for ctx.Err() == nil {
		began := time.Now()
		h.begin()
		err := run(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > steady || h.progressed() {
			backoff.Reset()
		}
		wait := retry.Jitter(backoff.Next())
		if h.ended(err, secrets(), log) == Failed {
			wait = failedPause
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		case <-h.wait():
			backoff.Reset()
		}
	}
}

func (h *Health) wait() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waits = make(chan struct{})
	return h.waits
}

// Retry ends the task's wait for its next try: somebody has mended what was wrong.
func (h *Health) Retry() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.waits != nil {
		close(h.waits)
		h.waits = nil
	}
}

// ended notes why a task ended, and returns the state that it is in. The log has each text once, until another one comes.
func (h *Health) ended(err error, secrets []string, log *slog.Logger) string {
	if err == nil {
		err = fault.New(fault.Unavailable, "the connection ended")
	}
	text := Scrub(err.Error(), secrets)
	h.mu.Lock()
	defer h.mu.Unlock()
	known, now := text == h.latest().text, time.Now()
	if IsOutage(err) {
		h.state, h.outage = Away, timedError{text, now}
	} else {
		h.state, h.last, h.outage = Failed, timedError{text, now}, timedError{}
	}
	if !known {
		log.Warn("a connector must restart", "state", h.state, "error", text)
	}
	h.log = log
	if h.since.IsZero() {
		h.since = now
	}
	h.retries++
	return h.state
}

// IsOutage tells whether an error passes by itself, sooner or later.
func IsOutage(err error) bool {
	var f *fault.Error
	return errors.As(err, &f) && (fault.Retryable(err) || f.Kind == fault.Deadline) || errors.Is(err, context.DeadlineExceeded)
}

// Outage is an error of a library that passes by itself.
func Outage(err error, format string, args ...any) error {
	return fault.Wrap(fault.Unavailable, err, format, args...)
}

// Scrub takes secrets out of a text.
func Scrub(text string, secrets []string) string {
	for _, s := range secrets {
		if s != "" {
			text = strings.ReplaceAll(text, s, "***")
		}
	}
	return text
}
