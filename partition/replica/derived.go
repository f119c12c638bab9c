package replica

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// DerivedFiles decides when a replica's summaries and column files may be used, stored and deleted. It also tracks the column files that a
// learner receives ahead of their batches (earlyfiles.go).
type DerivedFiles struct {
	member   *membership
	log      *entryLog
	rewriter *Rewriter

	early map[ids.StreamID]earlyFile
}

// CanSummarize reports whether summaries and column files of a log may be read and built now.
func (df *DerivedFiles) CanSummarize(log ids.StreamID) bool {
	st := df.log.streams[log]
	return df.member.readable() == nil && st != nil && !catalog.IsCompactedTopic(df.log.cat.Streams[log]) && df.log.writes.done >= max(df.log.loadOp, st.rewrites.rewriteOp) &&
		!df.rewriter.HasErased(log) && !df.HasEarlyFile(log)
}

// PutDerived writes summaries of a stream, unless its log has changed since the version from which they were built.
func (df *DerivedFiles) PutDerived(stream ids.StreamID, built LogVersion, muts []logformat.Mutation) {
	if log := df.log.cat.LogOf(stream); df.log.streams[log] != nil && df.member.role != RoleFailed && df.rewriter.version(log).SameRecords(built) {
		df.log.write(muts...)
	}
}

// TrimSummaries deletes the summaries of a stream's removed batches. first is the key of its first summary, whose range ends at end.
func (df *DerivedFiles) TrimSummaries(stream ids.StreamID, first []byte, end ids.Offset) {
	switch start := df.log.streams.start(df.log.cat.LogOf(stream)); {
	case df.member.role == RoleFailed:
	case df.log.cat.Dropped(stream):
		df.log.write(logformat.Mutation{Key: first, End: logformat.SummaryKey(df.log.id, stream+1, 0, 0)})
	case end <= start:
		df.log.write(logformat.Mutation{Key: first, End: logformat.SummaryKey(df.log.id, stream, start+1, 0)})
	}
}

// TrimColumnFiles deletes the column files of a stream's removed or evicted batches. The range of its first file ends at end, and the
// first batch in the store begins at `stored`.
func (df *DerivedFiles) TrimColumnFiles(stream ids.StreamID, end, stored ids.Offset) {
	first := storage.ColumnFileKey(df.log.id, stream, end)
	switch st := df.log.streams[df.log.cat.LogOf(stream)]; {
	case df.member.role == RoleFailed:
	case df.log.cat.Dropped(stream):
		df.log.write(logformat.Mutation{Key: first, End: storage.ColumnFileKey(df.log.id, stream+1, 0)})
	case st != nil && end <= min(st.start, stored):
		df.log.write(logformat.Mutation{Key: first, End: storage.ColumnFileKey(df.log.id, stream, min(st.start, stored)+1)})
	}
}

// deleteDerived returns the deletions of all summaries and column files of a log's batches.
func deleteDerived(cat *Catalog, p ids.PartitionID, log ids.StreamID) (muts []logformat.Mutation) {
	for stream := range cat.Streams {
		if cat.LogOf(stream) == log {
			muts = append(muts,
				logformat.Mutation{Key: logformat.SummaryKey(p, stream, 0, 0), End: logformat.SummaryKey(p, stream+1, 0, 0)},
				logformat.Mutation{Key: storage.ColumnFileKey(p, stream, 0), End: storage.ColumnFileKey(p, stream+1, 0)})
		}
	}
	return muts
}

// deleteDerivedAfter returns the deletions of the summaries, and of other streams' column files, that may have rows from an offset of a log on.
func deleteDerivedAfter(cat *Catalog, p ids.PartitionID, log ids.StreamID, o ids.Offset) (muts []logformat.Mutation) {
	for stream := range cat.Streams {
		if cat.LogOf(stream) != log {
			continue
		}
		muts = append(muts, logformat.Mutation{Key: logformat.SummaryKey(p, stream, o+1, 0), End: logformat.SummaryKey(p, stream+1, 0, 0)})
		if stream != log {
			muts = append(muts, logformat.Mutation{Key: storage.ColumnFileKey(p, stream, o+1), End: storage.ColumnFileKey(p, stream+1, 0)})
		}
	}
	return muts
}
