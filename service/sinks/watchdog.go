package sinks

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
)

const (
	// stallLimit is how long a call of a sink may make no progress before it is canceled. It doubles with each consecutive timeout, up to maxStallLimit, so
	// that a single step that needs longer completes eventually.
	stallLimit    = 5 * time.Minute
	maxStallLimit = 24 * time.Hour
	// silence is the time without progress after which the target is reported as away.
	silence = 15 * time.Second
)

// watchdog supervises one call of a sink.
type watchdog struct {
	connect.Activity
	limit time.Duration // without progress; 0 for no limit
	// each, if set, runs once per saveEvery beside the call. An error cancels the call.
	each func(context.Context) error

	stall    atomic.Pointer[string] // describes a lack of progress that has lasted for the time silence
	timedOut bool
}

// run calls fn, and cancels it when it stops making progress.
func (d *watchdog) run(ctx context.Context, fn func(context.Context) error) error {
	call, cancel := context.WithCancelCause(d.Context(ctx))
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	// The end of the call does not cancel each, because a canceled write to the Store could take effect after a later one.
	watcher.Go(func() { cancel(d.watch(ctx, call.Done())) })
	err := fn(call)
	if err != nil && call.Err() != nil {
		return context.Cause(call)
	}
	return err
}

func (d *watchdog) watch(ctx context.Context, done <-chan struct{}) error {
	ticker := time.NewTicker(saveEvery)
	defer ticker.Stop()
	var reason error
	for advanced := time.Now(); ; {
		select {
		case <-done:
			return nil
		case <-ticker.C:
		}
		steps, latest := d.Take()
		if reason = cmp.Or(latest, reason); steps > 0 {
			advanced, reason = time.Now(), latest
			d.stall.Store(nil)
		}
		if idle := time.Since(advanced).Round(time.Second); idle >= silence && d.limit > 0 {
			text := fmt.Sprintf("no response for %v", idle)
			if reason != nil {
				text = fmt.Sprintf("no progress for %v: %v", idle, reason)
			}
			if d.stall.Store(&text); idle >= d.limit {
				d.timedOut = reason == nil
				return fault.New(fault.Deadline, "%s", text)
			}
		}
		if d.each != nil {
			if err := d.each(ctx); err != nil {
				return err
			}
		}
	}
}

func (w *Writer) newWatchdog() *watchdog {
	return &watchdog{limit: retry.Backoff{Min: stallLimit, Max: maxStallLimit}.Delay(w.timeouts + 1)}
}

// watch runs a call of the sink under a watchdog, whose findings appear in the status.
func (w *Writer) watch(ctx context.Context, d *watchdog, fn func(context.Context) error) error {
	w.watchdog.Store(d)
	defer w.watchdog.Store(nil)
	err := d.run(ctx, fn)
	if d.timedOut {
		w.timeouts++
	}
	return err
}
