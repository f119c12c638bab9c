package sources

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// silence is the time without an answer after which the other system counts as unreachable.
	silence = 15 * time.Second
	// shutdownGrace is how long a canceled task may continue to commit what it has read.
	shutdownGrace = 3 * time.Second
	// fencedPause is how long a fenced task waits to learn that its job has moved, before it takes the job back.
	fencedPause = 5 * time.Second
	// restartPause precedes a restart that is not caused by an error.
	restartPause = 100 * time.Millisecond
	// failedRetry is the interval at which a capture is reopened to retry its failed tables.
	failedRetry = time.Minute
)

// task runs one job.
type task struct {
	runner  *Runner
	job     *Job
	version [sha256.Size]byte
	log     *slog.Logger
	cancel  context.CancelFunc
	ended   chan struct{}

	health  connect.Health
	status  *status
	retries chan struct{} // requests to retry failed tables
	flows   atomic.Bool   // the source has reported something since it was opened
	hidden  atomic.Pointer[[]string]
	waiter  atomic.Pointer[connect.Waiter] // set while a source that implements it is read
}

func newTask(r *Runner, j *Job) *task {
	return &task{
		runner: r, job: j, version: j.version(), log: r.Log.With("source", j.Targets[0].Stream.Name),
		ended: make(chan struct{}), retries: make(chan struct{}, 1), status: newStatus(j),
	}
}

func (t *task) secrets() []string {
	if s := t.hidden.Load(); s != nil {
		return *s
	}
	return nil
}

// running notes that the other system has answered.
func (t *task) running() {
	if !t.flows.Load() && !t.flows.Swap(true) {
		t.health.Set(connect.Running)
	}
}

func (t *task) retry(stream uint64) {
	for i, def := range t.job.Targets {
		if def.Stream.Id != stream {
			continue
		}
		t.health.Retry()
		if t.status.hasFailed(i) {
			select {
			case t.retries <- struct{}{}:
			default:
			}
		}
	}
}

// run reads the source until ctx ends or something fails.
func (t *task) run(ctx context.Context) error {
	for {
		err := t.guarded(func() error { return t.once(ctx) })
		if errors.Is(err, errFenced) {
			_ = retry.Pause(ctx, fencedPause)
		}
		if !errors.Is(err, connect.ErrRestart) || ctx.Err() != nil {
			return err
		}
		_ = retry.Pause(ctx, restartPause)
	}
}

// guarded turns a panic into an error. Data from another system may trigger a defect in a connector, which must not stop the node.
func (t *task) guarded(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			t.log.Error("a source failed because of a defect in Millrace; please report it", "panic", p, "stack", string(debug.Stack()))
			err = fault.New(fault.Internal, "internal error (%v); see the node's log for details", p)
		}
	}()
	return fn()
}

func (t *task) once(ctx context.Context) error {
	t.flows.Store(false)
	store, err := t.runner.takeOver(ctx, t.job)
	if err != nil {
		return err
	}
	t.status.load(store.checkpoint)
	opened, secrets, err := t.runner.open(ctx, t.job, store.checkpoint, t.log)
	t.hidden.Store(&secrets)
	if err != nil {
		return err
	}
	defer func() {
		if err := opened.close(); err != nil {
			t.log.Debug("could not close a source", "error", connect.Scrub(err.Error(), secrets))
		}
	}()
	var either any = opened.source
	if opened.capture != nil {
		either = opened.capture
	}
	if w, ok := either.(connect.Waiter); ok {
		t.waiter.Store(&w)
		defer t.waiter.Store(nil)
	}
	return t.read(ctx, opened, store)
}

// read runs the connector and the writer until one of them ends.
func (t *task) read(ctx context.Context, opened reader, store *positionStore) error {
	w, err := newWriter(t, store, opened)
	if err != nil {
		return err
	}
	defer w.close()
	// The writer outlives ctx by a moment, so that a pause or a shutdown does not discard complete units.
	writing, stopWriting := context.WithCancel(context.WithoutCancel(ctx))
	defer stopWriting()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(shutdownGrace, stopWriting) })()
	reading, stopReading := context.WithCancelCause(ctx)
	defer stopReading(nil)

	in := newIntake(reading, t, store.checkpoint, opened.capture != nil)
	defer in.close()
	splits := store.checkpoint.copySplits() // before the writer starts to change them
	written := make(chan error, 1)
	go func() {
		err := t.guarded(func() error { return w.run(writing, in) })
		stopReading(err)
		written <- err
	}()
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		t.awaitRetry(reading)
		stopReading(connect.ErrRestart)
	}()
	err = t.guarded(func() error {
		if opened.capture != nil {
			return opened.capture.Read(reading, captureIntake{in})
		}
		return opened.source.Read(reading, splits, sourceIntake{in})
	})
	if reading.Err() != nil {
		err = context.Cause(reading)
	}
	stopReading(nil)
	<-watched
	in.finish()
	if failed := <-written; failed != nil && (err == nil || errors.Is(err, connect.ErrRestart)) {
		return failed
	}
	if err == nil {
		return fault.New(fault.Unavailable, "the source has ended")
	}
	return err
}

// awaitRetry returns when failed tables are to be retried, or ctx ends.
func (t *task) awaitRetry(ctx context.Context) {
	every := time.NewTicker(failedRetry)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.retries:
			return
		case <-every.C:
			if t.status.retryIsDue() {
				return
			}
		}
	}
}

// report returns the status of each target.
func (t *task) report() []*internalv1.ConnectorStatus {
	state, text, at, retries := t.health.Report()
	if w := t.waiter.Load(); w != nil && state == connect.Running {
		if waits := (*w).Waits(); waits > silence {
			state, text, at = connect.Away, fmt.Sprintf("no response for %v", waits.Round(time.Second)), time.Now()
		}
	}
	return t.status.report(state, notice{text, at}, retries)
}
