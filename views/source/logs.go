package source

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// LogReader reads the logs of this node's partitions. It must be safe for concurrent use.
type LogReader interface {
	// Read is partition.Host.Read. Sources read AsStored, for the reasons in transaction.go, and bound it only by MaxTick and To.
	Read(*logformat.Cursor, func(*logformat.Batch) (more bool, err error)) error
	// End returns the offset of the first retained record and the offset after the last committed one.
	End(p ids.PartitionID, stream ids.StreamID) (start, end ids.Offset, err error)
	// Stable returns the first offset of the oldest transaction that hasn't ended yet, or the end of the log.
	Stable(p ids.PartitionID, stream ids.StreamID) (ids.Offset, error)
	// Start returns the offset of the first retained record. Objects with an ID of at least since were created after it became the first.
	Start(p ids.PartitionID, stream ids.StreamID) (start ids.Offset, since ids.StreamID, err error)
}

// TieredLogs keeps reads from waiting for an archive.
type TieredLogs interface {
	// LocalStart returns the offset from which a read does not wait.
	LocalStart(p ids.PartitionID, stream ids.StreamID) ids.Offset
	// Prefetch calls fn with the offsets and the payload size of the batches from an offset on, until fn returns false or the log ends. It does not wait:
	// at a batch that is not in memory it returns false, and usually calls wake once it is worth trying again.
	Prefetch(p ids.PartitionID, stream ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) (more bool)) (complete bool)
}

// readLog reads the source's log from an offset on, through a tick.
func (s *Source) readLog(from ids.Offset, maxTick ids.Tick, fn func(*logformat.Batch) (more bool, err error)) error {
	return s.host.deps.Logs.Read(s.newCursor(from, maxTick), fn)
}

// readTransaction reads the batches of the transaction that a marker ends, from an offset on.
func (s *Source) readTransaction(marker *logformat.Batch, from ids.Offset, fn func(*logformat.Batch) (more bool, err error)) error {
	return logformat.ReadTransaction(s.host.deps.Logs, s.newCursor(from, marker.Tick), marker, fn)
}

func (s *Source) newCursor(from ids.Offset, maxTick ids.Tick) *logformat.Cursor {
	cursor := logformat.NewCursor(s.p, s.plan.Log.StoredIn(), from)
	cursor.MaxTick, cursor.View, cursor.HideTrimmed, cursor.Lazy = maxTick, s.view.Ancestor, true, true
	return cursor
}
