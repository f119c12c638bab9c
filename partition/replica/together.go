package replica

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
)

// UnreplicatedTick returns the open tick if this is the partition's only replica, it accepts appends, and no newer tick waits to open. Otherwise it returns 0.
func (r *Replica) UnreplicatedTick() ids.Tick {
	if !r.alone() || r.primary.open != r.primary.newest {
		return 0
	}
	return r.primary.open
}

// CheckTogether reports whether AppendTogether would accept a batch now. If the obstacle is a write conflict, it also returns that error.
func (r *Replica) CheckTogether(q *Request) (ok bool, conflict error) {
	if r.mustWait(q) || !r.openFor(q) || !r.hasRoomFor(q) {
		return false, nil
	}
	if r.changed(q) {
		return false, fault.New(fault.Conflict, "partition %d: stream %d has records newer than tick %d", r.id, q.Stream, q.UnchangedSince).WithReason(ReasonChanged)
	}
	return true, nil
}

// AppendTogether appends one batch of an atomic write to several partitions. The driver must have held its lock since UnreplicatedTick and
// CheckTogether, and must commit the writes of all these partitions in one batch.
func (r *Replica) AppendTogether(now time.Duration, q *Request) {
	before := r.end
	q.UnchangedSince = 0 // CheckTogether has looked, and keys of the same transaction don't count
	r.admit(now, q)
	if invariants.Enabled && r.end != before+1 {
		invariants.Failed("partition %d rejected a batch that was part of an atomic append", r.id)
	}
	r.primary.together = r.end
}

// alone tells whether this node has the partition's only replica, and takes appends.
func (r *Replica) alone() bool {
	ps := &r.primary
	return r.Refusal() == nil && ps.established && len(ps.peers) == 0 && len(r.hard.Joining) == 0 && ps.open != 0 && len(ps.held)+len(ps.blocked) == 0
}

// hasRoomFor tells whether nothing but a change of its keys keeps a batch from the log.
func (r *Replica) hasRoomFor(q *Request) bool {
	def, st := r.cat.Streams[q.Stream], r.streams[q.Stream]
	return def != nil && r.checkWidth(q, def) == nil && (q.WriterSchema == nil || *q.WriterSchema <= def.Stream.GetSchema()) && (st == nil || st.next+ids.Offset(q.Count) > st.next)
}
