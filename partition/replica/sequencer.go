package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// Sequencer is a primary's write path. It admits appends (append.go), gives them their offsets and ticks, and ends cluster transactions
// (commit.go). It rejects all appends unless the replica is the primary.
type Sequencer struct {
	member  *membership
	log     *entryLog
	peers   *PeerTracker
	startup *startupCheck
	opt     *Options
	fx      *Effects

	rejected rejectedBatches // survives reset, because a replica that is not the primary rejects batches too

	ticks     tickTracker
	txns      clusterTxns
	conflicts conflictTracker
	widths    widthGuard

	// The appends that wait, each list in order of arrival and of at most maxHeld.
	held        []*Request             // for a tick; see openFor
	blocked     []*Request             // for transactions; see mustWait
	unconfirmed []unconfirmedRejection // for the in-sync replicas; see rejectConfirmed

	markersWait bool          // a decided transaction waits for a commit; see hasRoomForMarkers
	noKafkaTxns bool          // Horizon has found no open Kafka transaction, and no batch of one has been committed since
	paused      ids.StreamID  // see PauseAppends; 0: none
	pausedUntil time.Duration // at the latest
}

// reset forgets everything of the terms in which the replica was the primary. Call refuseWaiting first.
func (sq *Sequencer) reset() {
	*sq = Sequencer{
		member: sq.member, log: sq.log, peers: sq.peers, startup: sq.startup, opt: sq.opt, fx: sq.fx, rejected: sq.rejected,
		txns:      clusterTxns{log: sq.log},
		conflicts: conflictTracker{log: sq.log, txns: &sq.txns},
		widths:    widthGuard{log: sq.log, txns: &sq.txns},
	}
}

// Tick delivers a tick that was issued at a Raft index which this node has applied. Appends get t from now on, unless a transaction delays it.
// The previous tick closes once its entries are committed.
func (sq *Sequencer) Tick(now time.Duration, t ids.Tick, index uint64) {
	// A tick that was issued before this epoch began may have been closed by the primary before.
	if sq.member.role != RolePrimary || index < sq.member.cfg.EpochIndex || t <= sq.ticks.newest || t <= sq.log.lastTick && sq.ticks.open == 0 {
		return
	}
	sq.ticks.newest, sq.conflicts.began = t, cmp.Or(sq.conflicts.began, max(t, sq.log.lastTick))
	sq.widths.noteWidenedTick(t, index)
	sq.conflicts.noteRedefinedTick(t, index)
	sq.advanceTicks(now)
	sq.peers.announcePeriodically(now)
}

// advanceTicks opens the newest tick, or the highest that the transactions allow. An undecided transaction may still commit at its bound.
// A decided one gets its markers on the way, when its commit tick is open.
func (sq *Sequencer) advanceTicks(now time.Duration) {
	if sq.ticks.newest == 0 || sq.startup.blocksAppends(sq.member.cfg) {
		return
	}
	if sq.ticks.open == 0 {
		sq.ticks.open = sq.firstOpen()
	}
	for {
		limit, next := sq.ticks.newest, (*clusterTxn)(nil)
		sq.markersWait = false
		for _, x := range sq.txns.open {
			switch {
			case !x.decided && x.bound != 0:
				limit = min(limit, x.bound)
			case x.decided && !sq.hasRoomForMarkers(x):
				limit, sq.markersWait = min(limit, x.bound), true
			case x.decided && (next == nil || x.tick < next.tick):
				next = x
			}
		}
		if next == nil || next.tick > limit {
			sq.ticks.advance(limit, sq.log.end)
			break
		}
		sq.ticks.advance(next.tick, sq.log.end)
		sq.appendMarkers(now, next)
	}
	sq.admitHeld(now)
	sq.closeTicks()
}

// firstOpen returns the tick that a new primary opens first. Its predecessor may have closed any tick that was issued before the epoch,
// except from the bound of an open transaction on.
func (sq *Sequencer) firstOpen() ids.Tick {
	return max(min(sq.ticks.newest, sq.txns.lowestBound()), sq.log.lastTick)
}

// closeTicks closes the ticks whose entries are committed, and reports the highest.
func (sq *Sequencer) closeTicks() {
	if !sq.peers.established {
		return
	}
	if c, ok := sq.ticks.close(sq.log.id, sq.log.commit, sq.txns.lowestBound()); ok {
		c.Epoch = sq.log.epoch()
		sq.fx.Closings = append(sq.fx.Closings, c)
	}
}

// ClosedTick returns the highest closed tick, or false if the replica is not the primary or has not closed one.
func (sq *Sequencer) ClosedTick() (ids.Tick, bool) {
	return sq.ticks.closed, sq.ticks.hasClosed && sq.member.role == RolePrimary
}

// UnclosedTick returns the tick that must close before readers see all records that were committed at least `ago` before now, or 0.
func (sq *Sequencer) UnclosedTick(now, ago time.Duration) ids.Tick {
	for _, d := range slices.Backward(sq.ticks.data) {
		if sq.member.role == RolePrimary && now-d.since >= ago {
			return d.Tick
		}
	}
	return 0
}

// PauseAppends delays appends to a stream until a time, so that the pending ones can commit before AppendCopies.
func (sq *Sequencer) PauseAppends(s ids.StreamID, until time.Duration) {
	sq.paused, sq.pausedUntil = s, until
}

// ResumeAppends ends PauseAppends early.
func (sq *Sequencer) ResumeAppends(now time.Duration) {
	sq.paused = 0
	if sq.member.role == RolePrimary {
		sq.admitHeld(now)
	}
}

// elapse rejects the appends that have waited for too long, and asks for the outcomes of idle transactions.
func (sq *Sequencer) elapse(now time.Duration) {
	if sq.paused != 0 && sq.pausedUntil <= now {
		sq.ResumeAppends(now)
	}
	// All appends wait equally long, so each list is in the order of its deadlines.
	for len(sq.held) > 0 && sq.held[0].deadline <= now {
		q := sq.held[0]
		sq.held = sq.held[1:]
		sq.refuse(q, sq.notOpen(q))
	}
	for len(sq.blocked) > 0 && sq.blocked[0].deadline <= now {
		q := sq.blocked[0]
		sq.blocked = sq.blocked[1:]
		sq.refuse(q, fault.New(fault.Unavailable, "partition %d: another transaction that changes the same table is in progress; retry", sq.log.id).WithRetryAfter(50*time.Millisecond))
	}
	sq.fx.Unresolved = sq.txns.appendOverdue(sq.fx.Unresolved, now)
	for len(sq.unconfirmed) > 0 && sq.unconfirmed[0].deadline <= now {
		sq.refuse(sq.unconfirmed[0].q, fault.New(fault.Unavailable, "partition %d: an in-sync replica is not responding; retry, and run millrace cluster status if this persists", sq.log.id).
			WithRetryAfter(100*time.Millisecond))
		sq.unconfirmed = sq.unconfirmed[1:]
	}
	// Only the callers time out. Their entries stay, and may still be committed.
	for lsn := sq.log.commit + 1; lsn <= sq.log.end; lsn++ {
		e := sq.log.tail.at(lsn)
		if now-e.at < sq.opt.CommitTimeout {
			break
		}
		sq.fx.refuseWaiters(e, fault.New(fault.Unavailable,
			"partition %d: the in-sync replicas did not respond in time, and it is unknown whether the batch was appended; retry", sq.log.id).
			WithReason("OUTCOME_UNKNOWN"))
	}
}

// needsTime reports whether elapse may have something to do. Blocked appends imply an open transaction.
func (sq *Sequencer) needsTime() bool {
	return len(sq.held) > 0 || len(sq.txns.open) > 0 || sq.paused != 0 || len(sq.unconfirmed) > 0 || sq.log.commit < sq.log.end
}

// NoteRejected records that a Kafka producer's batch was rejected with a retryable error, so that its later batches do not overtake it. wall is in Unix
// microseconds.
func (sq *Sequencer) NoteRejected(stream ids.StreamID, h *logformat.Header, wall int64) {
	sq.rejected.add(stream, h, wall)
}

// refuse fails an append that has no entry.
func (sq *Sequencer) refuse(q *Request, err error) {
	if comesAgain(err) {
		sq.rejected.add(q.Stream, &q.Header, q.ArrivalMicros)
	}
	sq.fx.Done = append(sq.fx.Done, Completion{Done: q.Done, Err: err})
	sq.fx.Freed += int64(len(q.Payload))
}

// refuseWaiting fails all appends and outcomes of transactions that have no entry yet.
func (sq *Sequencer) refuseWaiting(err error) {
	for _, q := range sq.held {
		sq.refuse(q, err)
	}
	for _, v := range sq.unconfirmed {
		sq.refuse(v.q, err)
	}
	for _, q := range sq.blocked {
		sq.refuse(q, err)
	}
	sq.held, sq.unconfirmed, sq.blocked = nil, nil, nil
	for _, x := range sq.txns.open {
		for _, done := range x.done {
			sq.fx.Done = append(sq.fx.Done, Completion{Done: done, Err: err})
		}
		x.done = nil
		sq.refuseMarkers(x, err)
	}
}
