package views

import (
	"context"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
)

// bulkRetention is how long the output of a bulk transaction is kept beyond Config.RetainBytes for a dependent view or sink that still needs it.
const bulkRetention = ids.Tick(600_000_000)

// HasSubTicks reports whether a view's changes can have sub-ticks.
func (r *Reader) HasSubTicks(id ids.StreamID) bool {
	v := r.all.Load().views[id]
	return v != nil && v.hasSubTicks()
}

func (v *view) hasSubTicks() bool {
	return !v.rt.cfg.UnalignedTicks && slices.ContainsFunc(v.Streams, (*graph.Log).Compacted)
}

// awaitWhole waits until the targets have reached minTick, and returns a tick for reading them that is not a sub-tick.
func (r *Reader) awaitWhole(ctx context.Context, targets []*target, minTick ids.Tick) (ids.Tick, error) {
	// A target at a sub-tick has probably changed too much to undo, so the read waits for the commit tick.
	for _, t := range targets {
		if done := t.done(); done%progress.TickStep != 0 {
			minTick = max(minTick, done)
		}
	}
	// The first wait ends just before the deadline, so that its explanation can still reach a caller on another node.
	early, cancel := retry.WithinDeadline(ctx, math.MaxInt64)
	defer cancel()
	least, err := awaitAll(early, targets, progress.WholeTick(minTick))
	if err != nil && early.Err() != nil && ctx.Err() == nil {
		if err := r.applyingBulk(targets); err != nil {
			return 0, err
		}
		least, err = awaitAll(ctx, targets, progress.WholeTick(minTick))
	}
	return least - least%progress.TickStep, err
}

// ReasonNotReadable is the reason of a read that has timed out waiting for its tick.
const ReasonNotReadable = "NOT_READABLE"

// applyingBulk returns an error if one of a view's targets has yet to finish a bulk transaction that a table below it has committed.
func (r *Reader) applyingBulk(targets []*target) error {
	v, committed := targets[0].view, ids.Tick(0)
	for _, input := range r.all.Load().withInputs(v) {
		committed = max(committed, input.inputs.LastBulk())
	}
	unfinished := func(t *target) bool { return t.done()%progress.TickStep != 0 || max(t.done(), v.Created) < committed }
	if !slices.ContainsFunc(targets, unfinished) {
		return nil
	}
	return fault.New(fault.Unavailable, "%q cannot be read until it has applied a large COPY, UPDATE, DELETE or TRUNCATE; "+
		"retry later, or wait longer by raising the session's statement_timeout and the node's --statement-timeout", v.Name).WithReason(ReasonNotReadable)
}
