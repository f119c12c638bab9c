package source

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/views/progress"
)

// A source skips a transaction's batches, and reads them again at the marker that commits them. They are records of the marker's tick, with their
// own offsets, so a view's state at a tick remains a function of the logs up to that tick. logformat.InCommitOrder gives the same order, but hides
// the skipped batches and the markers. A source needs those: its position says where the oldest open transaction begins (Position.Low), from
// where the log must be retained, and it splits bulk transactions (bulk.go).

// committed appends the rows of the transaction that a marker commits, and returns their cost. A position cannot be inside the transaction, so
// its rows in one partition must fit in memory, like those of a tick.
func (c *chunk) committed(marker *logformat.Batch) (cost int, err error) {
	s := c.source
	var own error
	err = s.readTransaction(marker, marker.First, func(b *logformat.Batch) (bool, error) {
		first := c.scan.in.N
		n, err := c.records(b)
		if err == nil && s.plan.Log.Table {
			// The records replace all rows before the marker. Otherwise the result would depend on which records share a tick.
			offsets := c.scan.in.Cols[len(c.scan.in.Cols)-1].Ints
			for i := first; i < c.scan.in.N; i++ {
				offsets[i] = int64(marker.BaseOffset)
			}
		}
		cost += n
		if err == nil && s.workspace.frag != nil && c.scan.in.N >= pushRows && !c.scan.skipping && !c.beforeStart {
			err = c.push()
		}
		own = err
		return true, err
	})
	c.logErr = err != nil && (own == nil || c.logErr)
	return cost, err
}

// noteOpen keeps account of the open transactions behind a batch that the scan has passed.
func (sc *scan) noteOpen(b *logformat.Batch) {
	switch {
	case b.Control:
		delete(sc.open, b.ProducerID)
	case b.Transactional:
		if sc.open == nil {
			sc.open = map[uint64]ids.Offset{}
		}
		if _, ok := sc.open[b.ProducerID]; !ok {
			sc.open[b.ProducerID] = b.BaseOffset + b.Trimmed
		}
	}
	sc.pos.Open = 0
	for _, first := range sc.open {
		sc.pos.Open = max(sc.pos.Open, sc.pos.Offset-first)
	}
}

// findOpen learns which transactions are open where a scan begins.
func (c *chunk) findOpen() error {
	s, sc := c.source, c.scan
	if clear(sc.open); sc.pos.Open == 0 {
		return nil
	}
	at := sc.pos
	err := s.readLog(at.Low(), progress.MaxTick, func(b *logformat.Batch) (bool, error) {
		if b.BaseOffset >= at.Offset {
			return false, nil
		}
		sc.noteOpen(b)
		return true, nil
	})
	sc.pos.Open = at.Open
	return err
}

// skipOpen sets how far back transactions began that are open where a scan has gone to without reading what lies before: it may say too much.
func (c *chunk) skipOpen() error {
	s, sc := c.source, c.scan
	// Those that are still open, first: one that ends meanwhile is found behind.
	first, err := s.host.deps.Logs.Stable(s.p, s.plan.Log.StoredIn())
	if err != nil {
		return err
	}
	err = s.readLog(sc.pos.Offset, progress.MaxTick, func(b *logformat.Batch) (bool, error) {
		if b.Committed {
			first = min(first, b.First)
		}
		return true, nil
	})
	sc.pos.Open = sc.pos.Offset - min(first, sc.pos.Offset)
	return err
}
