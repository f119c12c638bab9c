package replica

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// CanSummarize reports whether summaries and column files of a log may be read and built now.
func (r *Replica) CanSummarize(log ids.StreamID) bool {
	st := r.streams[log]
	return r.Readable() == nil && r.cat.upgraded && st != nil && !catalog.IsCompactedTopic(r.cat.Streams[log]) && r.opDone >= max(r.loadOp, st.rewriteOp) &&
		!r.HasErased(log) && !r.HasEarlyFile(log)
}

// PutDerived writes summaries of a stream, unless its log has changed since the version from which they were built.
func (r *Replica) PutDerived(stream ids.StreamID, built LogVersion, muts []logformat.Mutation) {
	if l := r.Log(r.cat.LogOf(stream)); l.Exists && r.role != RoleFailed && l.Version.SameRecords(built) {
		r.write(muts...)
	}
}

// StoredBatch is a header and a payload that replace those of a committed batch.
type StoredBatch struct {
	Base, End ids.Offset
	Value     []byte
}

// Reseal atomically changes the column files of a stream, and the forms of its log's batches. It returns false and does nothing if the log
// no longer has the version that was read. It omits the batches that retention has removed since.
func (r *Replica) Reseal(stream ids.StreamID, read LogVersion, files []logformat.Mutation, batches []StoredBatch) bool {
	log := r.cat.LogOf(stream)
	st := r.streams[log]
	if r.Readable() != nil || st == nil || read.Sealing || r.Log(log).Version != read {
		return false
	}
	muts := append(slices.Clip(files), r.stateMut()) // a restart knows that the batches are committed
	for _, b := range batches {
		if b.End > st.start {
			muts = append(muts, logformat.Mutation{Key: storage.LogKey(r.id, log, b.Base), Value: b.Value})
		}
	}
	if n := len(batches); n > 0 {
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(r.id, log, batches[0].Base), End: storage.LogKey(r.id, log, batches[n-1].End), Reclaim: true})
	}
	st.sealOp = r.write(muts...)
	return true
}

// TrimSummaries deletes the summaries of a stream's removed batches. first is the key of its first summary, whose range ends at end.
func (r *Replica) TrimSummaries(stream ids.StreamID, first []byte, end ids.Offset) {
	switch start := r.LogStart(r.cat.LogOf(stream)); {
	case r.role == RoleFailed:
	case r.cat.Dropped(stream):
		r.write(logformat.Mutation{Key: first, End: logformat.SummaryKey(r.id, stream+1, 0, 0)})
	case end <= start:
		r.write(logformat.Mutation{Key: first, End: logformat.SummaryKey(r.id, stream, start+1, 0)})
	}
}

// TrimColumnFiles deletes the column files of a stream's removed or evicted batches. The range of its first file ends at end, and the
// first batch in the store begins at `stored`.
func (r *Replica) TrimColumnFiles(stream ids.StreamID, end, stored ids.Offset) {
	first := storage.ColumnFileKey(r.id, stream, end)
	switch st := r.streams[r.cat.LogOf(stream)]; {
	case r.role == RoleFailed:
	case r.cat.Dropped(stream):
		r.write(logformat.Mutation{Key: first, End: storage.ColumnFileKey(r.id, stream+1, 0)})
	case st != nil && end <= min(st.start, stored):
		r.write(logformat.Mutation{Key: first, End: storage.ColumnFileKey(r.id, stream, min(st.start, stored)+1)})
	}
}

// deleteDerived returns the deletions of all summaries and column files of a log's batches.
func (r *Replica) deleteDerived(log ids.StreamID) (muts []logformat.Mutation) {
	for stream := range r.cat.Streams {
		if r.cat.upgraded && r.cat.LogOf(stream) == log {
			muts = append(muts,
				logformat.Mutation{Key: logformat.SummaryKey(r.id, stream, 0, 0), End: logformat.SummaryKey(r.id, stream+1, 0, 0)},
				logformat.Mutation{Key: storage.ColumnFileKey(r.id, stream, 0), End: storage.ColumnFileKey(r.id, stream+1, 0)})
		}
	}
	return muts
}
