package source

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/views/progress"
)

// A bulk transaction changes more rows of a table than one tick can hold in memory. The leader issues only multiples of TickStep, and a source
// spreads the transaction over the sub-ticks before its commit tick. Stages treat each sub-tick as an ordinary tick. Reads skip them, so a query
// sees all of the transaction or none of it. See ../DESIGN.md.

// subTick returns the tick of the bulk transaction's batch that ends at an offset. The last batch gets the commit tick.
func subTick(marker *logformat.Batch, end ids.Offset) ids.Tick {
	const pieces = progress.TickStep - 1
	span := marker.BaseOffset - marker.First
	return marker.Tick - pieces + ids.Tick(((end-marker.First)*pieces+span-1)/span)
}

// bulkCommitted makes one step for each sub-tick of a committed bulk transaction. Until the last one the scan stays at the marker, where
// Position.Through says which sub-ticks it has sent. more is false if the chunk ends before the transaction does.
func (c *chunk) bulkCommitted(marker *logformat.Batch) (more bool, err error) {
	s, sc := c.source, c.scan
	s.set.lastBulk.Store(uint64(marker.Tick))
	from := marker.First
	if before := marker.Tick - (progress.TickStep - 1); sc.pos.Through > max(before, s.view.Created) {
		from += (marker.BaseOffset - marker.First) * ids.Offset(sc.pos.Through-before) / (progress.TickStep - 1)
	}
	c.tick = 0 // the table was locked, so the commit tick has no earlier rows
	var own error
	err = s.readTransaction(marker, from, func(b *logformat.Batch) (bool, error) {
		tick := max(subTick(marker, b.BaseOffset+ids.Offset(b.Count)), s.view.Created+1) // the backfill has none of the transaction
		if !b.Bulk() || tick <= sc.pos.Through {
			return true, nil
		}
		if c.tick != 0 && c.tick != tick {
			if own = c.finish(false, c.tick); own != nil || c.full() {
				c.cut = true
				return false, own
			}
		}
		c.tick = tick
		var cost int
		if cost, own = c.records(b); own == nil {
			own = c.took(cost)
		}
		return true, own
	})
	c.logErr = err != nil && (own == nil || c.logErr)
	if err == nil && !c.cut && c.tick != 0 && c.tick != marker.Tick {
		err = c.finish(false, c.tick)
	}
	if err != nil || c.cut {
		return false, err
	}
	c.tick = marker.Tick
	return true, c.pass(marker, 0)
}

// backfillBulk reads a batch of a bulk transaction in a backfill. If the transaction committed before the view was created, its batches are read
// in place instead of at the marker, so that the backfill can stop and resume between them. The table was locked, so the order is the same.
func (c *chunk) backfillBulk(b *logformat.Batch) error {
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
func (c *chunk) findBulkOutcome(first *logformat.Batch) error {
	s := c.source
	ended, outcome := false, bulkOutcome{id: first.ProducerID}
	err := s.readLog(first.BaseOffset, c.closed, func(b *logformat.Batch) (bool, error) {
		if b.Bulk() && b.Control && b.ProducerID == outcome.id {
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
func withinBulk(pos progress.Position) bool {
	return pos.Open > 0 && pos.Through%progress.TickStep != 0
}
