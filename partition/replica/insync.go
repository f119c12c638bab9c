package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// askRemoval asks the coordinator to remove a peer from the in-sync set.
func (pt *PeerTracker) askRemoval(now time.Duration, p *Peer) {
	if p.asking {
		return
	}
	p.asking, p.askedAt = true, now
	pt.fx.Calls = append(pt.fx.Calls, Call{CallRemove, pt.log.epoch(), p.node})
}

// maybeJoin decides to propose a learner that has all committed entries for the in-sync set. Commits wait for it from then on, because
// the coordinator may promote it before this node learns that it has joined.
//
// The primary need not be established. A confirmed peer has the whole log as of the term's start, and thus every acknowledged entry. If other
// in-sync replicas are lost, a new one must join before they can be removed.
func (pt *PeerTracker) maybeJoin(now time.Duration, p *Peer) {
	if p.counts() || p.asking || p.mode != modeStreaming || !p.confirmed || p.match < pt.log.commit || pt.log.commit < pt.joinAfter ||
		now < p.rejoinAt || p.askedAt != 0 && now-p.askedAt < retryPause {
		return
	}
	if len(pt.log.hard.Joining) >= logformat.MaxMembers || len(p.node) > logformat.MaxMemberLen {
		return
	}
	p.joining, p.joinDoubt, p.askedAt, p.waitSince = true, false, now, now
	pt.log.hard.Joining = append(pt.log.hard.Joining, p.node)
	p.joinOp = pt.log.write(pt.log.stateMut())
}

// askJoins proposes the joining learners. It waits until the decision is on disk, because a restart must not forget a proposal.
func (pt *PeerTracker) askJoins(now time.Duration) {
	for _, p := range pt.all {
		if p.joining && !p.asking && pt.log.writes.done >= p.joinOp && (p.joinOp != 0 || now-p.askedAt >= retryPause) {
			p.asking, p.askedAt, p.joinOp = true, now, 0
			pt.fx.Calls = append(pt.fx.Calls, Call{CallAdd, pt.log.epoch(), p.node})
		}
	}
}

// callReturned applies the response to a call about a peer. It reports whether commits no longer wait for that peer.
func (pt *PeerTracker) callReturned(now time.Duration, c Call, err error) bool {
	p := pt.find(c.Node)
	if p == nil {
		return false
	}
	p.asking, p.askedAt = false, now
	if c.Kind != CallAdd || err == nil || !p.joining {
		return false
	}
	switch fault.KindOf(err) {
	case fault.Conflict, fault.NotFound, fault.Invalid, fault.Unsupported:
		if !p.joinDoubt {
			p.joining = false
			pt.log.hard.Joining = slices.DeleteFunc(slices.Clone(pt.log.hard.Joining), func(n ids.NodeID) bool { return n == p.node })
			pt.log.write(pt.log.stateMut())
			return true
		}
	default:
		p.joinDoubt = true // the call may have succeeded, which only the next epoch can rule out
	}
	return false
}
