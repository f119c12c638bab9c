package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// NoteAdopted records that every row is in the committed log, or has been superseded there. That stays true under any later primary.
func (r *Replica) NoteAdopted(table ids.StreamID, attempt uint64) {
	ps := &r.primary
	if ps.adopted == nil {
		ps.adopted = map[ids.StreamID]uint64{}
	}
	maps.DeleteFunc(ps.adopted, func(table ids.StreamID, _ uint64) bool { return !catalog.CopiesRows(r.cat.Streams[table]) })
	ps.adopted[table] = attempt
}

// Cleaning is how far a topic's log is to be compacted.
type Cleaning struct {
	To         ids.Offset // below it, only the last record of each key stays
	Tombstones ids.Offset // below it, tombstones are removed
}

// PauseAppends delays appends to a stream until a time, so that the pending ones can commit before AppendCopies.
func (r *Replica) PauseAppends(s ids.StreamID, until time.Duration) {
	r.primary.hushed, r.primary.hushedUntil = s, until
}

// ResumeAppends ends PauseAppends early.
func (r *Replica) ResumeAppends(now time.Duration) {
	r.primary.hushed = 0
	if r.role == RolePrimary {
		r.release(now)
	}
}

// AppendCopies appends compaction's copies of rows, if the log still ends at q.ExpectedEnd. That condition makes each copy the last record of its key.
// q.IsCopy must be set.
func (r *Replica) AppendCopies(now time.Duration, q *Request) {
	switch st := cmp.Or(r.streams[q.Stream], &streamLog{}); {
	case r.Refusal() != nil:
		r.refuse(q, r.Refusal())
	case !r.openFor(q):
		r.refuse(q, r.notOpen(q))
	case st.next != q.ExpectedEnd || r.lockedByBulk(q.Stream): // a copy must not follow an uncommitted change of its row
		r.refuse(q, fault.New(fault.Conflict, "partition %d: stream %d has new records starting at offset %d", r.id, q.Stream, q.ExpectedEnd).WithReason(ReasonChanged))
	default:
		r.admit(now, q)
	}
}

// Adopted reports whether this primary has received NoteAdopted for an attempt to widen a table.
func (r *Replica) Adopted(table ids.StreamID, attempt uint64) bool {
	return r.primary.adopted[table] == attempt
}

// SetCleaning records how far a topic is to be compacted. A primary sends that to its followers. It returns false if the log does not exist.
func (r *Replica) SetCleaning(s ids.StreamID, c Cleaning) bool {
	st := r.streams[s]
	if st == nil {
		return false
	}
	st.clean = c
	r.startsChanged()
	return true
}

// Rewrite stores compacted versions of a topic's batches below end. It returns false and does nothing if the log's local start is not start, if the
// replica was copied again or sealed after the version that was read, or if end includes the last committed batch. That version must have no
// sealed batches, because their column files are deleted.
func (r *Replica) Rewrite(s ids.StreamID, read LogVersion, start, end ids.Offset, muts []logformat.Mutation) bool {
	st := r.streams[s]
	if r.role != RolePrimary && r.role != RoleFollower || st == nil || st.start != start || r.loadOp != read.loadOp || st.committed <= end ||
		st.sealOp != read.sealOp || read.Sealing {
		return false
	}
	st.rewriteOp = r.write(slices.Concat(muts, r.deleteDerived(s), []logformat.Mutation{r.stateMut()})...) // a restart knows that all this is committed
	n := 0
	for n < len(st.recent) && st.recent[n].Base < end {
		st.recentBytes -= st.recent[n].inMemory()
		n++
	}
	st.recent = slices.Delete(st.recent, 0, n)
	return true
}
