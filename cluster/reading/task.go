package reading

import (
	"context"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/record"
)

// streamedBytes is the memory that a fragment may use without being counted if it passes its rows on as they come.
const streamedBytes = 16 << 20

// A step with this much growth or input is assumed to take long.
const (
	longStepBytes = 256 << 10
	longStepRows  = 256
)

// task accounts for the CPU time and the memory of one fragment of a statement. Its methods may not run at once.
type task struct {
	*resource.Meter
	of      *Holding
	free    int64 // bytes that are not counted
	held    int64
	counted int64

	scansAll bool // it reads a whole partition, so each step may decode many rows before it reports
}

// newTask returns a task that ends with ctx. streams says that the fragment passes its rows on as they come.
func (h *Holding) newTask(ctx context.Context, streams bool) *task {
	t := &task{Meter: h.consumer.NewMeter(ctx), of: h}
	if streams {
		t.free = streamedBytes
	}
	return t
}

// env adds the task's limits to a fragment's environment.
func (t *task) env(env operator.Env) operator.Env {
	env.Watch, env.Meter = t.watch, func() *resource.Meter { return t.Meter }
	env.PartBytes = int(max(t.of.Limit()/8, t.free/2, 256<<10))
	return env
}

func (t *task) watch(more int64) error {
	if t.held += more; t.held-t.free > t.counted {
		if err := t.of.Add(t.held - t.free - t.counted); err != nil {
			return err
		}
		t.counted = t.held - t.free
	} else if unused := t.counted - max(0, t.held-t.free); unused > 0 {
		t.of.release(unused)
		t.counted -= unused
	}
	report := t.Step
	if more >= longStepBytes {
		report = t.Check
	}
	if err := report(); err != nil {
		return err
	}
	return t.Context().Err()
}

// release gives back the memory, when the fragment has ended a tick or is no longer used.
func (t *task) release() {
	if t.counted > 0 {
		t.of.release(t.counted)
	}
	t.held, t.counted = 0, 0
}

// outside returns a function that calls emit, whose time is not the task's: it may wait for a client or for another task.
func (t *task) outside(emit func(*record.Delta) error) func(*record.Delta) error {
	return func(d *record.Delta) error {
		if d == nil || d.N == 0 || !t.End() {
			return emit(d)
		}
		err := emit(d)
		if t.Resume(); err == nil && t.scansAll {
			t.AwaitTurn()
		}
		return err
	}
}
