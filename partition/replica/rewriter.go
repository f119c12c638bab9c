package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// Rewriter replaces committed batches in place, for compaction, sealing, erasure (erasure.go) and repair (repair.go). The driver prepares each
// replacement without the replica's lock, so the Rewriter versions each log and refuses a replacement that was prepared from another version.
type Rewriter struct {
	member *membership
	log    *entryLog
}

// rewriteState is the Rewriter's state for one log. It is part of the streamLog, so that it ends when that log is wiped or dropped.
type rewriteState struct {
	rewriteOp   uint64 // the last write that has changed records
	sealOp      uint64 // the last write of Reseal, Redact or a repair
	erasedIndex uint64 // see NoteErased
}

// LogVersion changes when a log's committed batches are replaced: by a new copy of the replica, by Rewrite, or by Reseal.
type LogVersion struct {
	loadOp, rewriteOp, sealOp uint64
	// Erasures is the Raft index of the last erasure in the log, which changes what readers receive.
	Erasures uint64
	// Sealing reports that the store may not show the last Reseal yet. Neither Rewrite nor Reseal accepts such a version.
	Sealing bool
}

// SameRecords reports whether two versions differ at most in which batches are sealed.
func (v LogVersion) SameRecords(o LogVersion) bool {
	return v.loadOp == o.loadOp && v.rewriteOp == o.rewriteOp && v.Erasures == o.Erasures
}

// version returns the current version of a log.
func (rw *Rewriter) version(s ids.StreamID) LogVersion {
	v := LogVersion{loadOp: rw.log.loadOp, Erasures: rw.log.cat.erasures[maskedLog{rw.log.id, s}]}
	if st := rw.log.streams[s]; st != nil {
		v.rewriteOp, v.sealOp, v.Sealing = st.rewrites.rewriteOp, st.rewrites.sealOp, rw.log.writes.done < st.rewrites.sealOp
	}
	return v
}

// Shows reports whether the store shows all writes that have led to a version.
func (rw *Rewriter) Shows(v LogVersion) bool {
	return rw.log.writes.done >= max(v.loadOp, v.rewriteOp, v.sealOp)
}

// Rewrite stores compacted versions of a topic's batches below end. It returns false and does nothing if the log's local start is not start, if the
// replica was copied again or sealed after the version that was read, or if end includes the last committed batch. That version must have no
// sealed batches, because their column files are deleted.
func (rw *Rewriter) Rewrite(s ids.StreamID, read LogVersion, start, end ids.Offset, muts []logformat.Mutation) bool {
	st := rw.log.streams[s]
	if rw.member.role != RolePrimary && rw.member.role != RoleFollower || st == nil || st.start != start || rw.log.loadOp != read.loadOp || st.committed <= end ||
		st.rewrites.sealOp != read.sealOp || read.Sealing {
		return false
	}
	st.rewrites.rewriteOp = rw.log.write(slices.Concat(muts, deleteDerived(rw.log.cat, rw.log.id, s), []logformat.Mutation{rw.log.stateMut()})...) // a restart knows that all this is committed
	st.dropRecent(func(e *entry) bool { return e.Base < end })
	return true
}

// StoredBatch is a header and a payload that replace those of a committed batch.
type StoredBatch struct {
	Base, End ids.Offset
	Value     []byte
}

// Reseal atomically changes the column files of a stream, and the forms of its log's batches. It returns false and does nothing if the log
// no longer has the version that was read. It omits the batches that retention has removed since.
func (rw *Rewriter) Reseal(stream ids.StreamID, read LogVersion, files []logformat.Mutation, batches []StoredBatch) bool {
	log := rw.log.cat.LogOf(stream)
	st := rw.log.streams[log]
	if rw.member.readable() != nil || st == nil || read.Sealing || rw.version(log) != read {
		return false
	}
	muts := append(slices.Clip(files), rw.log.stateMut()) // a restart knows that the batches are committed
	for _, b := range batches {
		if b.End > st.start {
			muts = append(muts, logformat.Mutation{Key: storage.LogKey(rw.log.id, log, b.Base), Value: b.Value})
		}
	}
	if n := len(batches); n > 0 {
		muts = append(muts, logformat.Mutation{Key: storage.LogKey(rw.log.id, log, batches[0].Base), End: storage.LogKey(rw.log.id, log, batches[n-1].End), Reclaim: true})
	}
	st.rewrites.sealOp = rw.log.write(muts...)
	return true
}
