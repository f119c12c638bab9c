package replica

import (
	"cmp"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// lead makes the replica the primary of the configuration. again reports that it was the primary of the previous epoch.
func (r *Replica) lead(now time.Duration, again bool) {
	if !again {
		r.stepDown(r.MovedError())
		r.primarySince = ids.Epoch(r.member.cfg.Epoch)
		for _, st := range r.log.streams {
			if st.start > 0 {
				r.peers.startsVersion = 1 // the followers may not have the start offsets
			}
		}
		r.startup.from = cmp.Or(r.startup.from, r.log.end+1)
	}
	r.member.role, r.member.leader = RolePrimary, ""
	if ids.Epoch(r.member.cfg.Epoch) > r.log.hard.Term.Epoch {
		r.log.hard.Joining = nil
	}
	if t := (logformat.Term{Epoch: ids.Epoch(r.member.cfg.Epoch), Boot: r.boot}); invariants.Enabled && t.Less(r.log.hard.Term) {
		invariants.Failed("partition %d: became primary in term %v after term %v", r.log.id, t, r.log.hard.Term)
	}
	r.log.hard.Term = logformat.Term{Epoch: ids.Epoch(r.member.cfg.Epoch), Boot: r.boot}
	r.log.hard.Forced = max(r.log.hard.Forced, ids.Epoch(r.member.cfg.ForcedEpoch))
	r.log.termOp = r.log.write(r.log.stateMut())
	r.handoverAsked = 0
	r.peers.beginTerm(now)
	if !again {
		r.seq.ticks.seedData(r.log.streams)
		r.seq.txns.inherit(now)
	}
	r.peers.trimTail()
	r.maybeCommit(now)
	r.handoverChanged(now)
}

// stepDown fails everything that waits for this primary, and clears its state. Appended batches may still be committed, so their outcome is
// unknown. A producer that resends them with the same sequence numbers gets them appended once.
func (r *Replica) stepDown(err error) {
	unknown := fault.Wrap(fault.KindOf(err), err, "it is unknown whether the batch was appended").
		WithReason("OUTCOME_UNKNOWN").WithRetryAfter(10 * time.Millisecond)
	r.log.failUncommitted(unknown)
	r.seq.refuseWaiting(err)
	for _, st := range r.log.streams {
		st.clearRecent()
	}
	r.peers.reset()
	r.seq.reset()
	r.primarySince, r.handoverAsked = 0, 0
	r.watchers.wakeAll(&r.fx)
}

// CallReturned delivers the coordinator's response to a Call.
func (r *Replica) CallReturned(now time.Duration, c Call, err error) {
	if r.member.role != RolePrimary || c.Epoch != r.Epoch() {
		return
	}
	if c.Kind == CallHandover {
		if err != nil {
			r.handoverAsked = 0
		}
		return
	}
	if r.peers.callReturned(now, c, err) {
		r.maybeCommit(now)
	}
}

// maybeCommit raises the commit LSN to what every in-sync replica has on disk, and resumes whatever waited for that.
func (r *Replica) maybeCommit(now time.Duration) {
	if r.member.role != RolePrimary || r.log.writes.done < r.log.termOp {
		return
	}
	to, ok := r.peers.replicated()
	if !ok {
		return
	}
	r.peers.established = true
	waited := !r.startup.passed
	r.startup.passed = true
	r.advance(now, to)
	r.peers.announceToReaders()
	r.seq.retryConfirmed(now)
	// A tick may have waited for the startup check, or for room in the record of a marker's producer.
	if r.seq.markersWait || waited {
		r.seq.advanceTicks(now)
	}
	r.seq.closeTicks()
	r.maybeHandOver(now)
}

// Elapse handles timeouts. The driver calls it periodically while NeedsTime is true.
func (r *Replica) Elapse(now time.Duration) {
	if r.member.failedInSync() && (r.member.outAskedAt == 0 || now-r.member.outAskedAt >= outPause) {
		r.member.outAskedAt = max(now, 1)
		r.fx.Calls = append(r.fx.Calls, Call{CallRemove, max(r.Epoch(), ids.Epoch(r.member.cfg.Epoch)), r.member.self})
	}
	if r.member.role != RolePrimary {
		return
	}
	r.peers.elapse(now)
	r.seq.elapse(now)
	r.maybeHandOver(now)
}

// outPause is how often a damaged replica asks to leave the in-sync set.
const outPause = 5 * time.Second

// NeedsTime reports whether a timeout is pending; see Elapse.
func (r *Replica) NeedsTime() bool {
	if r.member.role != RolePrimary {
		return r.member.failedInSync()
	}
	return r.peers.needsTime() || r.seq.needsTime() || r.member.cfg.HandoverTo != ""
}

func (r *Replica) handoverChanged(now time.Duration) {
	r.handoverAsked = 0
	if r.member.handingOver() {
		r.maybeHandOver(now)
		return
	}
	r.seq.admitHeld(now)
}

// maybeHandOver lets the successor take over once everything is committed, and so on its disk.
func (r *Replica) maybeHandOver(now time.Duration) {
	if !r.member.handingOver() || !r.peers.established || r.log.commit < r.log.end ||
		r.handoverAsked != 0 && now-r.handoverAsked < 10*retryPause {
		return
	}
	r.handoverAsked = max(now, 1)
	r.fx.Calls = append(r.fx.Calls, Call{CallHandover, r.Epoch(), ids.NodeID(r.member.cfg.HandoverTo)})
}

// Abort fails all waiting appends, because nothing can be written any more.
func (r *Replica) Abort(err error) {
	r.log.failUncommitted(err)
	r.seq.refuseWaiting(err)
}

// ReceiveReply delivers a follower's reply to the primary.
func (r *Replica) ReceiveReply(now time.Duration, from ids.NodeID, m *internalv1.LogReply) {
	if r.member.role != RolePrimary {
		return
	}
	t := logformat.TermOf(m.Term)
	p := r.peers.find(from)
	if t.Epoch > r.Epoch() {
		r.peers.sawNewerEpoch(now, p)
		return
	}
	if p == nil || t != r.log.hard.Term {
		return
	}
	if !p.heard {
		p.heard, p.waitSince = true, now
	}
	switch m.Kind {
	case internalv1.LogReplyKind_LOG_REPLY_KIND_ACK:
		if r.peers.acked(now, p, m) {
			r.maybeCommit(now)
			r.seq.retryConfirmed(now) // maybeCommit skips this while the term or a joining learner is unconfirmed
		}
	case internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT:
		r.peers.rejected(now, p, m)
	case internalv1.LogReplyKind_LOG_REPLY_KIND_MISSING:
		if p.mode == modeProbing { // its node has not applied the configuration yet, and Elapse repeats the probe
			p.probeAt, p.probeSent = now, true
		}
	case internalv1.LogReplyKind_LOG_REPLY_KIND_LOST:
		if p.inSync && logformat.LSN(m.Hint) >= r.peers.start {
			r.lostWrites(r.member.corrupt("this log ended at batch %d when the node started, but in-sync replica %s has committed batches up to %d: the disk has lost acknowledged data", r.peers.start-1, from, m.Hint))
		} else if p.inSync && !r.startup.passed {
			r.resign(now, p)
		}
	case internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED:
		r.peers.failed(now, p)
	}
}
