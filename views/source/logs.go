package source

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
)

// LogBatch is one committed batch of a stream's log.
type LogBatch struct {
	BaseOffset ids.Offset
	Count      uint32
	Trimmed    ids.Offset // the number of leading records that are below the start of the log, and that Raw omits
	Tick       ids.Tick
	TimeMicros int64
	Schema     uint32 // which of the stream's schemas the records are read by

	Kafka         bool   // the records are the body of a batch of Kafka's clients
	ProducerID    uint64 // of such a batch
	Transactional bool   // they count once a marker commits them
	Control       bool   // it is a marker, which ends a transaction of the producer
	Committed     bool   // of a marker: the transaction counts, from First on
	First         ids.Offset
	Bulk          bool // the batch or marker belongs to a bulk transaction; see bulk.go

	// Raw returns the encoded Records, decompressed, or the body; it may use dst's memory, or return memory that is the batch's own.
	Raw func(dst []byte) ([]byte, error)
}

// meta is what a decoder has to know of the batch.
func (b *LogBatch) meta(p ids.PartitionID) formats.Meta {
	return formats.Meta{Partition: p, BaseOffset: b.BaseOffset, Tick: b.Tick, TimeMicros: b.TimeMicros, Schema: b.Schema, Kafka: b.Kafka}
}

// LogReader reads the logs of this node's partitions. It must be safe for concurrent use.
type LogReader interface {
	// ReadTicks calls fn with a stream's committed batches in order, from the first that ends after from to the last with a tick <= maxTick,
	// until fn returns false or an error. A batch is valid only during the call.
	ReadTicks(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*LogBatch) (more bool, err error)) error
	// End returns the offset of the first retained record and the offset after the last committed one.
	End(p ids.PartitionID, stream ids.StreamID) (start, end ids.Offset, err error)
	// Stable returns the first offset of the oldest transaction that hasn't ended yet, or the end of the log.
	Stable(p ids.PartitionID, stream ids.StreamID) (ids.Offset, error)
	// Start returns the offset of the first retained record. Objects with an ID of at least since were created after it became the first.
	Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error)
}

// TieredLogs is implemented by a LogReader whose ReadTicks may have to wait for an archive.
type TieredLogs interface {
	// LocalStart returns the offset from which ReadTicks does not wait.
	LocalStart(p ids.PartitionID, stream ids.StreamID) ids.Offset
	// Prefetch calls fn with the offsets and the payload size of the batches from an offset on, until fn returns false or the log ends. It does not wait:
	// at a batch that is not in memory it returns false, and usually calls wake once it is worth trying again.
	Prefetch(p ids.PartitionID, stream ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) (more bool)) (complete bool)
}

// ErasingLogs is implemented by a LogReader whose records can be erased.
type ErasingLogs interface {
	// ReadForView is ReadTicks, but includes the records that were erased after a view's creation.
	ReadForView(view ids.StreamID, p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick, fn func(*LogBatch) (more bool, err error)) error
}

// readLog is LogReader.ReadTicks for the source's log.
func (s *Source) readLog(from ids.Offset, maxTick ids.Tick, fn func(*LogBatch) (more bool, err error)) error {
	if logs, ok := s.host.deps.Logs.(ErasingLogs); ok {
		return logs.ReadForView(s.view.ID, s.p, s.plan.Log.StoredIn(), from, maxTick, fn)
	}
	return s.host.deps.Logs.ReadTicks(s.p, s.plan.Log.StoredIn(), from, maxTick, fn)
}
