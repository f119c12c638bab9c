package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// streamLogs has the log of each stream, and of each segment log, that has had an entry in the partition.
type streamLogs map[ids.StreamID]*streamLog

// streamLog is one stream's log in the partition. start <= committed <= next. With tiered storage, start is the local start; see Replica.LogStart.
type streamLog struct {
	start, committed, next                ids.Offset
	startBytes, committedBytes, nextBytes uint64
	lastTick                              ids.Tick // of the last committed batch
	lastTime                              int64
	highest, committedHighest             int64 // timestamps of the records up to next, and up to committed, in milliseconds
	open                                  openTransactions
	clean                                 Cleaning   // of a compacted topic, as the primary says
	deletedTo                             ids.Offset // this process has deleted the batches below; see deleteBelow
	rewrites                              rewriteState
	copies                                redundantCopies
	firstLSN                              logformat.LSN      // of the first stored batch; 0: there is none
	since                                 ids.StreamID       // objects from this id on were created after start last moved; 0: unknown
	floor                                 logformat.LogFloor // of a segment log
	recent                                []*entry           // the last committed batches, for readers
	recentBytes                           int64
}

func newStreamLog(f *logformat.StreamState) *streamLog {
	return &streamLog{
		start: f.Start, committed: f.Next, next: f.Next,
		startBytes: f.StartBytes, committedBytes: f.NextBytes, nextBytes: f.NextBytes,
		lastTick: f.LastTick, lastTime: f.LastTime,
	}
}

// commit moves the committed end past an entry.
func (st *streamLog) commit(e *entry) {
	st.committed = max(st.committed, e.End())
	st.committedBytes = max(st.committedBytes, e.StreamBytes+uint64(e.PayloadLen))
	st.lastTick, st.lastTime, st.committedHighest = e.Tick, e.TimeMicros, max(st.committedHighest, e.HighestTimestamp)
	if e.Flags.Has(logformat.FlagControl) {
		st.open.ended(e.LSN)
	}
}

// stable returns the last stable offset: everything below it is committed, and belongs to no open transaction.
func (st *streamLog) stable() ids.Offset {
	if len(st.open) > 0 {
		return max(min(st.committed, st.open[0].first), st.start) // its first records may have been deleted
	}
	return st.committed
}

// deleteBelow returns the deletions of a stream's batches below an offset.
func (st *streamLog) deleteBelow(p ids.PartitionID, s ids.StreamID, to ids.Offset) []logformat.Mutation {
	// Each deletion begins where the last one ended: n nested ranges cost every reader of the store n² until they are flushed.
	from := st.deletedTo
	if to <= from {
		return nil
	}
	st.deletedTo = to
	return []logformat.Mutation{
		{Key: storage.LogKey(p, s, from), End: storage.LogKey(p, s, to)},
		{Key: logformat.EndedKey(p, s, from), End: logformat.EndedKey(p, s, to)},
	}
}

// addRecent caches a committed batch, and evicts the oldest ones beyond a limit in bytes.
func (st *streamLog) addRecent(e *entry, limit int64) {
	st.recent = append(st.recent, e)
	e.lease.Hold()
	st.recentBytes += e.inMemory()
	n := 0
	for st.recentBytes > limit {
		st.recentBytes -= st.recent[n].inMemory()
		st.recent[n].lease.Release()
		st.recent[n] = nil
		n++
	}
	if st.recent = st.recent[n:]; len(st.recent) == 0 {
		st.recent = nil
	}
}

// dropRecent evicts the oldest cached batches for as long as they are obsolete.
func (st *streamLog) dropRecent(obsolete func(*entry) bool) {
	n := 0
	for n < len(st.recent) && obsolete(st.recent[n]) {
		st.recentBytes -= st.recent[n].inMemory()
		n++
	}
	st.recent = slices.Delete(st.recent, 0, n)
}

func (st *streamLog) clearRecent() { st.recent, st.recentBytes = nil, 0 }
