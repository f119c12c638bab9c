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

// A bulk transaction changes more rows of a table than one tick can hold in memory. The leader issues only multiples of TickStep, and a source
// spreads the transaction over the sub-ticks before its commit tick. Stages treat each sub-tick as an ordinary tick. Reads skip them, so a query
// sees all of the transaction or none of it. See DESIGN.md.

// TickStep is the distance between possible ticks, in microseconds. A bulk transaction has at most TickStep-1 pieces.
const TickStep = 256

// WholeTick returns the first multiple of TickStep at or after t: the commit tick, if t is a sub-tick.
func WholeTick(t ids.Tick) ids.Tick { return (t + TickStep - 1) / TickStep * TickStep }

// bulkRetention is how long the output of a bulk transaction is kept beyond Config.RetainBytes for a dependent view or sink that still needs it.
const bulkRetention = ids.Tick(600_000_000)

// HasSubTicks reports whether a view's changes can have sub-ticks.
func (rt *Runtime) HasSubTicks(id ids.StreamID) bool {
	v := rt.all.Load().views[id]
	return v != nil && rt.hasSubTicks(v)
}

// hasSubTicks is false until the cluster is upgraded, because earlier releases issue any tick and write no bulk transactions.
func (rt *Runtime) hasSubTicks(v *view) bool {
	return rt.upgraded.Load() && !rt.cfg.UnalignedTicks && slices.ContainsFunc(v.Streams, (*graph.Log).Compacted)
}

// awaitWhole waits until the targets have reached minTick, and returns a tick for reading them that is not a sub-tick.
func awaitWhole(ctx context.Context, targets []*target, minTick ids.Tick) (ids.Tick, error) {
	// A target at a sub-tick has probably changed too much to undo, so the read waits for the commit tick.
	for _, t := range targets {
		if done := t.done(); done%TickStep != 0 {
			minTick = max(minTick, done)
		}
	}
	// The first wait ends just before the deadline, so that its explanation can still reach a caller on another node.
	early, cancel := retry.WithinDeadline(ctx, math.MaxInt64)
	defer cancel()
	least, err := awaitAll(early, targets, WholeTick(minTick))
	if err != nil && early.Err() != nil && ctx.Err() == nil {
		if err := applyingBulk(targets); err != nil {
			return 0, err
		}
		least, err = awaitAll(ctx, targets, WholeTick(minTick))
	}
	return least - least%TickStep, err
}

// ReasonNotReadable is the reason of a read that has timed out waiting for its tick.
const ReasonNotReadable = "NOT_READABLE"

// applyingBulk returns an error if one of a view's targets has yet to finish a bulk transaction that a table below it has committed.
func applyingBulk(targets []*target) error {
	v, committed := targets[0].view, ids.Tick(0)
	for _, input := range targets[0].rt.withInputs(v) {
		committed = max(committed, ids.Tick(input.lastBulk.Load()))
	}
	unfinished := func(t *target) bool { return t.done()%TickStep != 0 || max(t.done(), v.Created) < committed }
	if !slices.ContainsFunc(targets, unfinished) {
		return nil
	}
	return fault.New(fault.Unavailable, "%q cannot be read until it has applied a large UPDATE, DELETE or TRUNCATE; "+
		"retry later, or wait longer by raising the session's statement_timeout and the node's --statement-timeout", v.Name).WithReason(ReasonNotReadable)
}

// subTick returns the tick of the bulk transaction's batch that ends at an offset. The last batch gets the commit tick.
func subTick(marker *LogBatch, end ids.Offset) ids.Tick {
	const pieces = TickStep - 1
	span := marker.BaseOffset - marker.First
	return marker.Tick - pieces + ids.Tick(((end-marker.First)*pieces+span-1)/span)
}

// bulkCommitted makes one step for each sub-tick of a committed bulk transaction. Until the last one the scan stays at the marker, where
// Position.Through says which sub-ticks it has sent. more is false if the chunk ends before the transaction does.
func (c *chunk) bulkCommitted(marker *LogBatch) (more bool, err error) {
	s, sc := c.source, c.scan
	s.view.lastBulk.Store(uint64(marker.Tick))
	from := marker.First
	if before := marker.Tick - (TickStep - 1); sc.pos.Through > max(before, s.view.Created) {
		from += (marker.BaseOffset - marker.First) * ids.Offset(sc.pos.Through-before) / (TickStep - 1)
	}
	c.tick = 0 // the table was locked, so the commit tick has no earlier rows
	var own error
	err = s.rt.logs.ReadTicks(s.p, s.plan.Log.StoredIn(), from, marker.Tick, func(b *LogBatch) (bool, error) {
		if b.BaseOffset >= marker.BaseOffset {
			return false, nil
		}
		tick := max(subTick(marker, b.BaseOffset+ids.Offset(b.Count)), s.view.Created+1) // the backfill has none of the transaction
		if !b.Bulk || b.ProducerID != marker.ProducerID || tick <= sc.pos.Through {
			return true, nil
		}
		if c.tick != 0 && c.tick != tick {
			if own = c.finish(false, c.tick); own != nil || c.full() {
				c.cut = true
				return false, own
			}
		}
		c.tick, b.Tick = tick, marker.Tick
		var cost int
		if cost, own = c.records(b); own == nil {
			own = c.took(cost)
		}
		return true, own
	})
	c.logErr = err != nil && own == nil
	if err == nil && !c.cut && c.tick != 0 && c.tick != marker.Tick {
		err = c.finish(false, c.tick)
	}
	if err != nil || c.cut {
		return false, err
	}
	c.tick = marker.Tick
	return true, c.pass(marker, 0)
}

// bulkHistory reads a batch of a bulk transaction in a backfill. If the transaction committed before the view was created, its batches are read
// in place instead of at the marker, so that the backfill can stop and resume between them. The table was locked, so the order is the same.
func (c *chunk) bulkHistory(b *LogBatch) error {
	sc, cost := c.scan, 0
	if !b.Control && sc.bulk.id != b.ProducerID {
		if err := c.findBulkOutcome(b); err != nil {
			c.logErr = true
			return err
		}
	}
	if !b.Control && sc.bulk.counts {
		var err error
		if cost, err = c.records(b); err != nil {
			return err
		}
	}
	return c.pass(b, cost)
}

// bulkOutcome says whether a bulk transaction is part of a backfill.
type bulkOutcome struct {
	id     uint64
	counts bool
}

// findBulkOutcome looks ahead for the marker of a batch's transaction.
func (c *chunk) findBulkOutcome(first *LogBatch) error {
	s := c.source
	ended, outcome := false, bulkOutcome{id: first.ProducerID}
	err := s.rt.logs.ReadTicks(s.p, s.plan.Log.StoredIn(), first.BaseOffset, c.closed, func(b *LogBatch) (bool, error) {
		if b.Bulk && b.Control && b.ProducerID == outcome.id {
			ended, outcome.counts = true, b.Committed
		}
		return !ended, nil
	})
	if err == nil && !ended && c.closed < s.view.Created {
		err = fault.New(fault.Unavailable, "partition %d has not closed tick %d yet", s.p, s.view.Created)
	}
	if err == nil {
		c.scan.bulk = outcome
	}
	return err
}

// withinBulk reports whether a position in a table's log may be between two sub-ticks.
func withinBulk(pos progress.Position) bool { return pos.Open > 0 && pos.Through%TickStep != 0 }
