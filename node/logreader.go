package node

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/plan"
)

// logReader adapts the partitions' logs to source.LogReader.
type logReader struct {
	host    *partition.Host
	demand  *derived.Demand
	applied *catalogcache.Applied
}

// Read implements source.LogReader.
func (r logReader) Read(c *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	return r.host.Read(c, fn)
}

// End implements source.LogReader.
func (r logReader) End(p ids.PartitionID, stream ids.StreamID) (start, end ids.Offset, err error) {
	e, err := r.host.End(p, stream)
	return e.Start, e.End, err
}

// Stable implements source.LogReader.
func (r logReader) Stable(p ids.PartitionID, stream ids.StreamID) (ids.Offset, error) {
	e, err := r.host.End(p, stream)
	return e.Stable, err
}

// Start implements source.LogReader.
func (r logReader) Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	return r.host.Start(p, stream)
}

// ColumnFiles implements source.SealedLogs.
func (r logReader) ColumnFiles(p ids.PartitionID, stream ids.StreamID) columnscan.Files {
	if files := r.host.Files().ColumnFiles(p, stream); files != nil {
		return files
	}
	return nil
}

// Scanned implements source.SealedLogs.
func (r logReader) Scanned(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	r.demand.Scanned(p, stream, from, to)
}

// SkipBlocks implements source.SealedLogs.
func (r logReader) SkipBlocks(p ids.PartitionID, stream ids.StreamID, filter *plan.Stage, from ids.Offset, last ids.Tick) (ids.Offset, int64, bool) {
	return reading.SkipBlocks(r.host, r.applied.Snapshot(), p, stream, filter, from, last)
}

// LocalStart implements source.TieredLogs.
func (r logReader) LocalStart(p ids.PartitionID, stream ids.StreamID) ids.Offset {
	if e, err := r.host.End(p, stream); err == nil && e.Start < e.Local {
		return e.Local
	}
	return 0 // Read reports an error
}

// Prefetch implements source.TieredLogs.
func (r logReader) Prefetch(p ids.PartitionID, stream ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) bool) bool {
	cursor := logformat.NewCursor(p, stream, from)
	cursor.Wake = wake
	err := r.host.Read(cursor, func(b *logformat.Batch) (bool, error) {
		return fn(b.BaseOffset, b.BaseOffset+ids.Offset(b.Count), max(len(b.Payload), int(b.UncompressedBytes))), nil
	})
	return !tiering.IsArchiveError(err) // Read reports other errors
}
