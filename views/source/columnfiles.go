package source

import (
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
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

// openColumnFiles returns a cursor over the column files of the log, or nil.
func (c *chunk) openColumnFiles() *columnscan.Cursor {
	s := c.source
	if logs := s.host.deps.Sealed; logs != nil {
		if files := logs.ColumnFiles(s.p, s.plan.Log.ID); files != nil {
			return columnscan.NewCursor(files, s.p, c.scan.dec)
		}
	}
	return nil
}

// sealedRecords is records for a batch that a column file has. It returns false for any other batch.
func (c *chunk) sealedRecords(b *logformat.Batch) (cost int, ok bool, err error) {
	if c.sealed == nil || b.Transactional || b.Trimmed > 0 {
		return 0, false, nil
	}
	s, in := c.source, c.scan.in
	before, rows := madeBytes(in), in.N
	if ok, err = c.sealed.Append(b.BaseOffset, in); !ok || err != nil {
		return 0, ok, err
	}
	s.host.decoded.noteDecoded(s.p, s.plan.Log, b, in.N-rows)
	return batchCost(b, nil, madeBytes(in)-before), true, nil
}
