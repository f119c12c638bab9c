package replica

import (
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
)

// UnreplicatedTick returns the open tick if this is the partition's only replica, it accepts appends, and no newer tick waits to open. Otherwise it returns 0.
func (sq *Sequencer) UnreplicatedTick() ids.Tick {
	if !sq.alone() || sq.ticks.open != sq.ticks.newest {
		return 0
	}
	return sq.ticks.open
}

// CheckTogether reports whether AppendTogether would accept a batch now. If the obstacle is a write conflict, it also returns that error.
func (sq *Sequencer) CheckTogether(q *Request) (ok bool, conflict error) {
	if sq.mustWait(q) || !sq.openFor(q) || !sq.hasRoomFor(q) || sq.log.cat.isLocked(q.Stream) {
		return false, nil
	}
	if sq.conflicts.changed(q) {
		return false, fault.New(fault.Conflict, "partition %d: stream %d has records newer than tick %d", sq.log.id, q.Stream, q.UnchangedSince).WithReason(ReasonChanged)
	}
	return true, nil
}

// AppendTogether appends one batch of an atomic write to several partitions. The driver must have held its lock since UnreplicatedTick and
// CheckTogether, and must commit the writes of all these partitions in one batch.
func (sq *Sequencer) AppendTogether(now time.Duration, q *Request) {
	before := sq.log.end
	q.UnchangedSince = 0 // CheckTogether has checked it, and the same transaction's earlier batches are no conflict
	sq.admit(now, q)
	if invariants.Enabled && sq.log.end != before+1 {
		invariants.Failed("partition %d rejected a batch that was part of an atomic append", sq.log.id)
	}
	sq.peers.joinAfter = sq.log.end
}

// alone reports whether this is the partition's only replica, and accepts appends without delay.
func (sq *Sequencer) alone() bool {
	return sq.Refusal() == nil && sq.peers.established && len(sq.peers.all) == 0 && len(sq.log.hard.Joining) == 0 && sq.ticks.open != 0 && len(sq.held)+len(sq.blocked) == 0
}

// hasRoomFor reports whether only a write conflict could make admit reject a batch.
func (sq *Sequencer) hasRoomFor(q *Request) bool {
	def, st := sq.log.cat.Streams[q.Stream], sq.log.streams[q.Stream]
	return def != nil && sq.widths.checkWidth(q, def) == nil && (q.WriterSchema == nil || *q.WriterSchema <= def.Stream.GetSchema()) && (st == nil || st.next+ids.Offset(q.Count) > st.next)
}
