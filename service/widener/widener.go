package widener

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// drainWait is how long writes may be held while the transactions that are open in a table finish.
	drainWait = 500 * time.Millisecond
	// drainPoll is the interval between two checks of a fenced log.
	drainPoll = 2 * time.Millisecond
	// abandonedAfter is how long the leader leaves a fence in place.
	abandonedAfter = 1500 * time.Millisecond
	// checkEvery is the interval between the leader's checks while a table is being widened.
	checkEvery = 50 * time.Millisecond
	// callTimeout bounds a proposal or a check that no client waits for.
	callTimeout = 2 * time.Second
)

// ReasonNotDrained is the reason of the error after an attempt that has left the table as it was.
const ReasonNotDrained = "TABLE_BUSY"

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
	RequestTick()
}

// Logs asks the primaries of a table's log. See partition.WideningClient.
type Logs interface {
	CheckWidening(context.Context, *internalv1.StreamDef) (ids.Tick, error)
}

// Deps is what a Widener needs.
type Deps struct {
	Applied *catalogcache.Applied
	Coord   Coordinator
	Logs    Logs
	Log     *slog.Logger
}

// Widener widens the logs of tables.
type Widener struct{ Deps }

// New returns a Widener.
func New(d Deps) *Widener { return &Widener{d} }

// Drain fences a table's log and waits until nothing can be added to it. It returns the command that switches the log to the new width, which the
// caller must propose immediately. That command has no effect if the leader has lifted the fence by then.
//
// Errors: ReasonNotDrained, after which the fence has been lifted; those of the catalog.
func (w *Widener) Drain(ctx context.Context, log uint64, width int) (*internalv1.Command, error) {
	res, err := w.Coord.Propose(ctx, command(&internalv1.WidenTable{Step: internalv1.WidenTable_STEP_FENCE, Log: log, Partitions: uint32(width)}))
	if err != nil {
		return nil, err
	}
	step := &internalv1.WidenTable{Step: internalv1.WidenTable_STEP_SWITCH, Log: log, Attempt: res.Index}
	last, err := w.awaitDrained(ctx, ids.StreamID(log), res.Index)
	if err != nil {
		step.Step = internalv1.WidenTable_STEP_LIFT
		w.propose(context.WithoutCancel(ctx), step)
		return nil, fault.New(fault.Conflict, "%v", err).WithReason(ReasonNotDrained)
	}
	step.LastTick = uint64(last)
	return command(step), nil
}

// awaitDrained returns the highest tick in a fenced log, or the last obstacle that it has found.
func (w *Widener) awaitDrained(ctx context.Context, log ids.StreamID, attempt uint64) (ids.Tick, error) {
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	if err := w.Applied.Reached(ctx, attempt); err != nil {
		return 0, err
	}
	obstacle := error(fault.New(fault.Unavailable, "a node is not responding"))
	return retry.Call(ctx, retry.Every(drainPoll), func(int) (ids.Tick, bool, error) {
		def := w.Applied.Snapshot().Streams[log]
		if !catalog.IsFenced(def) || def.Widening.Attempt != attempt {
			return 0, false, obstacle
		}
		last, err := w.Logs.CheckWidening(ctx, def)
		if err == nil {
			return last, false, nil
		}
		if ctx.Err() == nil {
			obstacle = err
		}
		return 0, true, obstacle
	})
}

// Complete is the leader's part of a widening. It returns when the log is neither fenced nor copies rows, or ctx ends.
func (w *Widener) Complete(ctx context.Context, log uint64) {
	var attempt uint64
	var since time.Time // when this node first saw the attempt
	for ctx.Err() == nil {
		next, def := w.Applied.NextState(), w.Applied.Snapshot().Streams[ids.StreamID(log)]
		if !catalog.IsWidening(def) {
			return
		}
		if def.Widening.Attempt != attempt {
			attempt, since = def.Widening.Attempt, time.Now()
		}
		w.advance(ctx, def, since)
		select {
		case <-next:
		case <-time.After(checkEvery):
		case <-ctx.Done():
		}
	}
}

// advance lifts an abandoned fence, or ends the copying if it is complete.
func (w *Widener) advance(ctx context.Context, def *internalv1.StreamDef, since time.Time) {
	step := &internalv1.WidenTable{Step: internalv1.WidenTable_STEP_LIFT, Log: def.Stream.Id, Attempt: def.Widening.Attempt}
	if catalog.IsFenced(def) {
		if time.Since(since) > abandonedAfter {
			w.propose(ctx, step)
		}
		return
	}
	check, cancel := context.WithTimeout(ctx, drainWait) // another table's fence may be waiting
	defer cancel()
	if last, err := w.Logs.CheckWidening(check, def); err == nil {
		step.Step, step.LastTick = internalv1.WidenTable_STEP_FINISH, uint64(last)
		w.Coord.RequestTick() // the new rows must be younger than the switch
		w.propose(ctx, step)
	}
}

// propose proposes a step that the leader repeats if it fails.
func (w *Widener) propose(ctx context.Context, step *internalv1.WidenTable) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := w.Coord.Propose(ctx, command(step)); err != nil && ctx.Err() == nil && !fault.Retryable(err) {
		w.Log.Warn("cannot continue to widen a table; retrying", "log", step.Log, "step", step.Step, "error", err)
	}
}

func command(step *internalv1.WidenTable) *internalv1.Command {
	return &internalv1.Command{Op: &internalv1.Command_WidenTable{WidenTable: step}}
}
