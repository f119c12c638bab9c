package partition

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
)

// Links are the components above a Host that it calls. They read and write its logs, so they are created after it: the fields may be set until
// the first Configure. Each may be nil. Unless it says otherwise, a method is called with locks held, and must not block.
type Links struct {
	Holds        RetentionHolds
	Appends      AppendPolicy
	Observer     Observer
	Transactions TransactionResolver
	Files        DerivedFiles
	Callers      CallerCheck
	Tables       TableSizes
}

// RetentionHolds reports the first offsets of a log that its readers still need. The highest possible offset means that they need none.
type RetentionHolds interface {
	// LowWater returns that of the views, where retention stops. It covers all objects whose ID is below next.
	LowWater(p ids.PartitionID, stream ids.StreamID) (need ids.Offset, next ids.StreamID)
	// LiveLowWater returns that of the views that keep up. Eviction stops there, so that a failover never waits for the archive.
	LiveLowWater(p ids.PartitionID, stream ids.StreamID) ids.Offset
	// QueuedFrom returns that of the first unfinished job. Retention and compaction stop there, but TrimTo does not.
	QueuedFrom(p ids.PartitionID, stream ids.StreamID) ids.Offset
}

// AppendPolicy selects the limits that apply to the appends of a log.
type AppendPolicy interface {
	// Viewed reports whether views read the log. Config.TickBytes then applies.
	Viewed(ids.StreamID) bool
	// Vital reports whether the log accepts small batches on a nearly full disk. Few logs may be vital.
	Vital(ids.StreamID) bool
}

// Observer follows the progress of the logs.
type Observer interface {
	// Received is called for each new batch of a primary or a follower.
	Received(stream ids.StreamID, bytes int64)
	// MuchAppended is called whenever the primaries have accepted another muchBytes.
	MuchAppended()
	// Closed is called for the ticks that a primary closes, in order for each partition. Of several that close at once, it gets the highest.
	Closed(ticks.Closing)
}

// TransactionResolver finds the outcome of a cluster transaction whose committer may have failed.
type TransactionResolver interface {
	// Unresolved is called on the partition's primary. The resolver later calls EndTransaction.
	Unresolved(p ids.PartitionID, transaction uint64)
}

// DerivedFiles builds summaries and column files.
type DerivedFiles interface {
	// Summarize builds the missing summaries of a range before it is archived, as far as it can. It may block.
	Summarize(ctx context.Context, p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// Unsealed reports a range whose column file an erasure or a repair has deleted.
	Unsealed(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
}

// CallerCheck guards against nodes whose Raft history conflicts with this node's.
type CallerCheck interface {
	// CheckCaller returns an error if such a node makes the call.
	CheckCaller(context.Context) error
}

// TableSizes lets compaction skip the logs that have few obsolete records.
type TableSizes interface {
	// TableRows returns how many rows the log of a table recently had in a partition, or 0 if that is unknown.
	TableRows(p ids.PartitionID, stream ids.StreamID) int64
}

// Viewed reports whether views read a log.
func (h *Host) Viewed(stream ids.StreamID) bool {
	return h.cfg.Links.Appends != nil && h.cfg.Links.Appends.Viewed(stream)
}

// lowWater is RetentionHolds.LowWater, also without Holds.
func (l *Links) lowWater(p ids.PartitionID, s ids.StreamID) (ids.Offset, ids.StreamID) {
	if l.Holds == nil {
		return ^ids.Offset(0), 1
	}
	return l.Holds.LowWater(p, s)
}

// queuedFrom is RetentionHolds.QueuedFrom, also without Holds.
func (l *Links) queuedFrom(p ids.PartitionID, s ids.StreamID) ids.Offset {
	if l.Holds == nil {
		return ^ids.Offset(0)
	}
	return l.Holds.QueuedFrom(p, s)
}

func (l *Links) noteUnsealed(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	if l.Files != nil {
		l.Files.Unsealed(p, stream, from, to)
	}
}
