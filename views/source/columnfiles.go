package source

import (
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
)

// SealedLogs is implemented by a LogReader whose streams may have column files.
type SealedLogs interface {
	// ColumnFiles returns those of a stream in a partition, or nil.
	ColumnFiles(p ids.PartitionID, stream ids.StreamID) columnscan.Files
}

// openColumnFiles returns a cursor over the column files of the log, or nil.
func (c *chunk) openColumnFiles() *columnscan.Cursor {
	s := c.source
	if logs, ok := s.host.deps.Logs.(SealedLogs); ok {
		if files := logs.ColumnFiles(s.p, s.plan.Log.ID); files != nil {
			return columnscan.NewCursor(files, s.p, c.scan.dec)
		}
	}
	return nil
}

// sealedRecords is records for a batch that a column file has. It returns false for any other batch.
func (c *chunk) sealedRecords(b *LogBatch) (cost int, ok bool, err error) {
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
