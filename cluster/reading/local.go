package reading

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
	"github.com/millrace/millrace/views/store"
)

// Views is this node's share of the tables and views. views.Reader implements and documents the methods.
type Views interface {
	viewProgress
	viewRows
	viewStatistics
	viewCopies
}

type viewProgress interface {
	BeginRead(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error)
	Oldest(ctx context.Context, view ids.StreamID, parts []ids.PartitionID) (ids.Tick, error)
	Unchanged(view ids.StreamID, parts []ids.PartitionID, since ids.Tick) bool
	Deferred(view ids.StreamID) ids.Tick
	AppliedIndex() uint64
}

type viewRows interface {
	PeekRow(view ids.StreamID, p ids.PartitionID, tick ids.Tick, key []record.Value, buffer *record.Delta) (views.Row, bool)
	ReadRow(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, key []record.Value) (views.Row, error)
	ReadScan(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, scan *plan.Scan, backwards bool, skipped []bool, fn func(*record.Delta) error) error
	Order(view ids.StreamID) (by, named []int)
	Appended(view ids.StreamID) bool
}

type viewStatistics interface {
	Count(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick) (rows int64, ok bool, err error)
	RowsNow(view ids.StreamID, p ids.PartitionID) int64
	Checksum(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, tick ids.Tick) (rows int64, sum uint64, err error)
	HighestEventTime(stream ids.StreamID, p ids.PartitionID, tick ids.Tick) (highest int64, ok bool)
}

// viewCopies covers the column copies, and the replicas of partitions that other nodes lead.
type viewCopies interface {
	Copies() *store.Copies
	ReadCopied(ctx context.Context, view ids.StreamID, p ids.PartitionID, scan store.CopyScan) (bool, error)
	LocalTick(object ids.StreamID, isView bool) (ids.Tick, error)
	ReplicaTick(object ids.StreamID, isView bool, parts []ids.PartitionID) (ids.Tick, error)
}

// Logs is this node's share of the logs. partition.Host implements and documents the methods.
type Logs interface {
	logProgress
	logRecords
}

type logProgress interface {
	Closed(ids.PartitionID) (ids.Tick, bool)
	Unclosed(p ids.PartitionID, ago time.Duration) ids.Tick
	Unchanged(p ids.PartitionID, log ids.StreamID, width int, key uint64, since, heard ids.Tick) bool
	End(ids.PartitionID, ids.StreamID) (replica.LogEnd, error)
	Time() time.Time
}

type logRecords interface {
	Read(*logformat.Cursor, func(*logformat.Batch) (more bool, err error)) error
	Reader() *partition.Reader
	Files() *partition.Files
}
