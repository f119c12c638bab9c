package node

import (
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/views/source"
)

// logReader adapts the partitions' logs to views.LogReader.
type logReader struct{ host *partition.Host }

// ReadTicks implements views.LogReader.
func (r logReader) ReadTicks(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*source.LogBatch) (bool, error)) error {
	return r.ReadForView(0, p, stream, from, maxTick, fn)
}

var _ source.ErasingLogs = logReader{}

// ReadForView implements source.ErasingLogs.
func (r logReader) ReadForView(view ids.StreamID, p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*source.LogBatch) (bool, error)) error {
	var b source.LogBatch
	return r.host.ReadForView(view, p, stream, from, maxTick, func(in *logformat.Batch) (bool, error) {
		b = source.LogBatch{
			BaseOffset: in.BaseOffset, Count: in.Count, Tick: in.Tick, TimeMicros: in.TimeMicros, Schema: in.Schema, Raw: in.Raw,
			Kafka: in.Kafka, ProducerID: in.ProducerID, Transactional: in.Transactional, Control: in.Control, Committed: in.Committed, First: in.First,
			Bulk: in.Bulk(), Trimmed: in.Trimmed,
		}
		return fn(&b)
	})
}

// End implements views.LogReader.
func (r logReader) End(p ids.PartitionID, stream ids.StreamID) (start, end ids.Offset, err error) {
	e, err := r.host.End(p, stream)
	return e.Start, e.End, err
}

// Stable implements views.LogReader.
func (r logReader) Stable(p ids.PartitionID, stream ids.StreamID) (ids.Offset, error) {
	e, err := r.host.End(p, stream)
	return e.Stable, err
}

// Start implements views.LogReader.
func (r logReader) Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error) {
	return r.host.Start(p, stream)
}

var _ source.SealedLogs = logReader{}

// ColumnFiles implements source.SealedLogs.
func (r logReader) ColumnFiles(p ids.PartitionID, stream ids.StreamID) columnscan.Files {
	if files := r.host.ColumnFiles(p, stream); files != nil {
		return files
	}
	return nil
}

var _ source.TieredLogs = logReader{}

// LocalStart implements views.TieredLogs.
func (r logReader) LocalStart(p ids.PartitionID, stream ids.StreamID) ids.Offset {
	if e, err := r.host.End(p, stream); err == nil && e.Start < e.Local {
		return e.Local
	}
	return 0 // ReadTicks reports an error
}

// Prefetch implements views.TieredLogs.
func (r logReader) Prefetch(p ids.PartitionID, stream ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) bool) bool {
	err := r.host.ReadReady(p, stream, from, 0, 0, wake, func(b *logformat.Batch) (bool, error) {
		return fn(b.BaseOffset, b.BaseOffset+ids.Offset(b.Count), max(len(b.Payload), int(b.UncompressedBytes))), nil
	})
	return !tiering.IsArchiveError(err) // ReadTicks reports other errors
}
