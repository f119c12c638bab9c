package source

import (
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// SealedLogs provides the column files and the block summaries of streams.
type SealedLogs interface {
	// ColumnFiles returns those of a stream in a partition, or nil.
	ColumnFiles(p ids.PartitionID, stream ids.StreamID) columnscan.Files
	// Scanned reports a range that a backfill has read, and that is therefore worth sealing.
	Scanned(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// SkipBlocks returns the offset of a batch after from before which no row passes a filter or has a tick above last. mark is the highest
	// event time in between, or math.MinInt64. ok is false if the summaries show no such batch.
	SkipBlocks(p ids.PartitionID, stream ids.StreamID, filter *plan.Stage, from ids.Offset, last ids.Tick) (to ids.Offset, mark int64, ok bool)
}

// noteScanned reports the batches that the chunk has read from an offset on.
func (c *chunk) noteScanned(from ids.Offset) {
	s := c.source
	s.host.deps.Sealed.Scanned(s.p, s.plan.Log.ID, from, c.scan.pos.Offset)
}

// openColumnFiles makes the chunk's reader use the log's column files, and reports whether it can.
func (c *chunk) openColumnFiles() bool {
	s := c.source
	if s.host.deps.Sealed == nil {
		return false
	}
	files := s.host.deps.Sealed.ColumnFiles(s.p, s.plan.Log.ID)
	return files != nil && c.reader.OpenFiles(files, 0)
}

// skipUnselected moves the backfill of a patch past the records that belong to none of its keys, up to a tick.
func (c *chunk) skipUnselected(limit ids.Tick) {
	s, sc := c.source, c.scan
	if !s.view.Patch || s.host.deps.Sealed == nil || s.plan.Log.Table || s.plan.Ops == nil || sc.skipping {
		return
	}
	// A jump could pass the end of an open transaction, or an offset at which the chunk must stop.
	if len(sc.open) > 0 || c.until != 0 || slices.ContainsFunc(slices.Collect(maps.Keys(c.stops)), func(o ids.Offset) bool { return o > sc.pos.Offset }) {
		return
	}
	filter, to := s.view.Selection.ScanFilter(s.plan.Stage, s.plan.Ops), sc.pos.Offset
	if filter == nil {
		return
	}
	if next, mark, ok := s.host.deps.Sealed.SkipBlocks(s.p, s.plan.Log.ID, filter, to, limit); ok {
		if to = next; mark != math.MinInt64 && (!sc.dec.HasEventTime || mark > sc.dec.MaxEventTime) {
			sc.dec.HasEventTime, sc.dec.MaxEventTime = true, mark
		}
	}
	if files := s.host.deps.Sealed.ColumnFiles(s.p, s.plan.Log.ID); files != nil {
		to = columnscan.Seek(files, s.p, sc.dec, filter, to, limit)
	}
	if to > sc.pos.Offset {
		sc.pos.Offset, sc.pos.HasEvent, sc.pos.MaxEvent = to, sc.dec.HasEventTime, sc.dec.MaxEventTime
		c.bytes++ // the readers must learn of the new position
	}
}
