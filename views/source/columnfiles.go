package source

import (
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
)

// SealedLogs provides the column files of streams.
type SealedLogs interface {
	// ColumnFiles returns those of a stream in a partition, or nil.
	ColumnFiles(p ids.PartitionID, stream ids.StreamID) columnscan.Files
	// Scanned reports a range that a backfill has read, and that is therefore worth sealing.
	Scanned(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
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
