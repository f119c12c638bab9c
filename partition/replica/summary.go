package replica

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// CanSummarize reports whether summaries of a log may be read and built now.
func (r *Replica) CanSummarize(log ids.StreamID) bool {
	st := r.streams[log]
	return r.Readable() == nil && r.cat.upgraded && st != nil && !catalog.IsCompactedTopic(r.cat.Streams[log]) && r.opDone >= max(r.loadOp, st.rewriteOp)
}

// PutSummaries writes summaries of a stream, unless its log has changed since the version from which they were built.
func (r *Replica) PutSummaries(stream ids.StreamID, built LogVersion, muts []logformat.Mutation) {
	st := r.streams[r.cat.LogOf(stream)]
	if st != nil && r.role != RoleFailed && r.loadOp == built.loadOp && st.rewriteOp == built.rewriteOp {
		r.write(muts...)
	}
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

// deleteSummaries returns the deletions of all summaries of a log's batches.
func (r *Replica) deleteSummaries(log ids.StreamID) (muts []logformat.Mutation) {
	for stream := range r.cat.Streams {
		if r.cat.upgraded && r.cat.LogOf(stream) == log {
			muts = append(muts, logformat.Mutation{Key: logformat.SummaryKey(r.id, stream, 0, 0), End: logformat.SummaryKey(r.id, stream+1, 0, 0)})
		}
	}
	return muts
}
