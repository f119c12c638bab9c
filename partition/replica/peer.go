package replica

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

type peerMode uint8

const (
	modeDown      peerMode = iota // no connection
	modeProbing                   // asked whether its log agrees at next-1
	modeStreaming                 // gets entries from memory as they come
	modeCopying                   // gets entries from disk
)

// Peer is the primary's view of another replica. After a connection breaks, a probe determines what has arrived.
type Peer struct {
	node      ids.NodeID
	r         *Replica
	mode      peerMode
	inSync    bool   // by the configuration
	joining   bool   // AddToInSync is under way: it may be in sync already, so commits wait for it
	joinDoubt bool   // an answer about joining was lost: the proposal may be accepted late
	joinOp    uint64 // the write that remembers joining, before the coordinator is asked; 0: it was
	confirmed bool   // has acknowledged, in this term, the log as it was at the term's start
	heard     bool   // has answered since this node leads
	lost      bool   // no position of its log is known to agree with ours
	watched   bool   // readers wait on it, so it is notified of each commit at once

	match      logformat.LSN // it has everything up to here on disk
	next       logformat.LSN // to send
	probe      uint64        // the probe under way
	probeSent  bool          // and its answer is waited for
	probeAt    time.Duration // probePause later Elapse sends another
	echo       uint64        // the highest probe that it has answered
	barrier    uint64        // the highest that it was sent for a verdict
	rejoinAt   time.Duration // not proposed for the in-sync set before, unless it connects anew
	waitSince  time.Duration // since when it has owed an acknowledgement
	askedAt    time.Duration // when the coordinator was last asked about it
	asking     bool          // a call to the coordinator about it is under way
	commitSent logformat.LSN // the commit LSN that it was told last
	newsAt     time.Duration // when it was last sent a message for that alone
	startsSent uint64        // the version of the streams' starts that it was told last
	trimmed    uint64        // the newest version of the starts that it has obeyed, in this term
	seenMatch  logformat.LSN // match when Elapse last saw it move, and when that was; of a learner
	movedAt    time.Duration
	latency    Latency

	// What is under way, in positions of the partition's bytes; only of a learner.
	marks                  []posMark // where messages ended that aren't acknowledged
	sentPos, ackPos        uint64
	resetting              bool // it was sent a part of a reset, and hasn't acknowledged the last one
	SendQueued, CopyQueued bool // for the driver, which marks the peers in its queues
}

type posMark struct {
	lsn logformat.LSN
	pos uint64
}

// counts tells whether commits wait for it.
func (p *Peer) counts() bool { return p.inSync || p.joining }

// Connected reports a new connection to a node. Messages on earlier connections may have been lost.
func (r *Replica) Connected(node ids.NodeID) {
	if p := r.peer(node); p != nil {
		p.rejoinAt = 0
		r.startProbe(p)
	}
}

// Disconnected reports that the connection to a node has ended.
func (r *Replica) Disconnected(node ids.NodeID) {
	if p := r.peer(node); p != nil {
		r.setMode(p, modeDown)
		r.trimTail()
	}
}

func (r *Replica) peer(node ids.NodeID) *Peer {
	if r.role != RolePrimary {
		return nil
	}
	for _, p := range r.primary.peers {
		if p.node == node {
			return p
		}
	}
	return nil
}

func (r *Replica) setMode(p *Peer, m peerMode) {
	if p.mode == modeCopying {
		r.primary.copying--
	}
	if p.mode = m; m == modeCopying {
		r.primary.copying++
		r.fx.Copy = append(r.fx.Copy, p)
	}
}

// startProbe asks a replica whether its log agrees with this one at p.next-1.
func (r *Replica) startProbe(p *Peer) {
	r.setMode(p, modeProbing)
	r.primary.probes++
	p.probe, p.probeSent, p.resetting = r.primary.probes, false, false
	p.startsSent = 0 // it may have restarted, and forgotten what it had removed but not synced
	p.marks, p.sentPos = p.marks[:0], p.ackPos
	r.fx.Send = append(r.fx.Send, p)
}

// wakeStreaming looks whether there is something for those that are up to date.
func (r *Replica) wakeStreaming() {
	for _, p := range r.primary.peers {
		if p.mode == modeStreaming {
			r.fx.Send = append(r.fx.Send, p)
		}
	}
}

func (r *Replica) wakeCopies() {
	for _, p := range r.primary.peers {
		if p.mode == modeCopying {
			r.fx.Copy = append(r.fx.Copy, p)
		}
	}
}

// ReceiveReply delivers a follower's reply to the primary.
func (r *Replica) ReceiveReply(now time.Duration, from ids.NodeID, m *internalv1.LogReply) {
	if r.role != RolePrimary {
		return
	}
	t := logformat.TermOf(m.Term)
	p := r.peer(from)
	if t.Epoch > r.Epoch() {
		// The configuration of that epoch is on its way, and says who is its primary: it may well be this node again. Until
		// then no more is taken; what is under way can't be committed, since that member refuses it.
		r.primary.superseded = true
		if p != nil {
			r.setMode(p, modeProbing)
			p.next, p.probeSent, p.probeAt, p.resetting = p.match+1, true, now, false
		}
		return
	}
	if p == nil || t != r.hard.Term {
		return
	}
	if !p.heard {
		p.heard, p.waitSince = true, now
	}
	switch m.Kind {
	case internalv1.LogReplyKind_LOG_REPLY_KIND_ACK:
		r.acked(now, p, m)
	case internalv1.LogReplyKind_LOG_REPLY_KIND_REJECT:
		r.rejected(now, p, m)
	case internalv1.LogReplyKind_LOG_REPLY_KIND_MISSING:
		if p.mode == modeProbing { // its node hasn't heard of it yet: Elapse asks again
			p.probeAt, p.probeSent = now, true
		}
	case internalv1.LogReplyKind_LOG_REPLY_KIND_LOST:
		if p.inSync && logformat.LSN(m.Hint) >= r.primary.start {
			r.lostWrites(r.corrupt("this log ended at batch %d when the node started, but in-sync replica %s has committed batches up to %d: the disk has lost acknowledged data", r.primary.start-1, from, m.Hint))
		} else if p.inSync && !r.startup.passed {
			r.resign(now, p)
		}
	case internalv1.LogReplyKind_LOG_REPLY_KIND_FAILED:
		if p.counts() {
			r.setMode(p, modeDown)
			r.askRemoval(now, p)
			return
		}
		// It begins anew once its node has heard that it isn't in sync any more, and is asked until then. What it had is gone.
		r.setMode(p, modeProbing)
		p.match, p.next, p.confirmed, p.lost, p.resetting = 0, r.end+1, false, false, false
		p.probeSent, p.probeAt = true, now+failedPause-probePause
	}
}

func (r *Replica) acked(now time.Duration, p *Peer, m *internalv1.LogReply) {
	agreed, durable := logformat.LSN(m.Agreed), logformat.LSN(m.Durable)
	if agreed > r.end || durable > agreed {
		return // not of this log
	}
	if p.mode == modeProbing && m.Probe == p.probe && p.probeSent {
		p.lost, p.resetting = false, false
		p.next = agreed + 1
		if p.next >= r.memFirst {
			r.setMode(p, modeStreaming)
			r.fx.Send = append(r.fx.Send, p)
		} else {
			r.setMode(p, modeCopying)
		}
	}
	if p.resetting && m.Probe == p.probe { // the last part of a reset was taken
		p.resetting = false
		r.fx.Copy = append(r.fx.Copy, p)
	}
	if durable > p.match {
		r.timeAck(now, p, durable)
		p.match, p.waitSince = durable, now
		r.primary.stalled = false // Elapse looks again
	}
	if !p.confirmed && durable >= r.primary.start-1 {
		p.confirmed, p.waitSince = true, now
	}
	p.trimmed, p.watched = max(p.trimmed, m.Trimmed), m.ReadersWait
	if m.Probe > p.echo && m.Probe <= r.primary.probes {
		p.echo = m.Probe
	}
	n := 0
	for n < len(p.marks) && p.marks[n].lsn <= durable {
		p.ackPos = p.marks[n].pos
		n++
	}
	if n > 0 {
		p.marks = append(p.marks[:0], p.marks[n:]...)
		if p.mode == modeCopying {
			r.fx.Copy = append(r.fx.Copy, p)
		} else {
			r.fx.Send = append(r.fx.Send, p)
		}
	}
	r.maybeJoin(now, p)
	r.maybeCommit(now)
	r.judge(now)
}

// rejected: the replica doesn't have the entry that was asked for; it tells what it has instead, and the next probe
// goes to the highest place where the two logs can agree.
func (r *Replica) rejected(now time.Duration, p *Peer, m *internalv1.LogReply) {
	if m.Probe == 0 && (p.mode == modeStreaming || p.mode == modeCopying) {
		p.next = p.match + 1 // it lacks something that was sent before
		r.startProbe(p)
		return
	}
	if p.mode != modeProbing || m.Probe != p.probe || !p.probeSent {
		return
	}
	hint := min(logformat.LSN(m.Hint), r.end, p.next-1)
	if p.counts() && p.confirmed && hint < p.match {
		// It acknowledged more than it has: its disk has lost something, so it can't be counted on.
		r.askRemoval(now, p)
		return
	}
	if hint < p.match && !p.counts() { // it has returned on an outdated disk, and must not rejoin by its earlier acknowledgements
		p.match, p.confirmed = 0, false
	}
	at := r.hist.Floor(logformat.TermOf(m.HintTerm), hint)
	if hint == 0 || at < r.hist.Base || at+1 < r.hard.First {
		at = 0
		p.lost = r.hard.First > 1
	}
	p.next = at + 1
	if p.lost {
		if p.counts() {
			r.askRemoval(now, p)
			return
		}
		r.setMode(p, modeCopying) // begins with a reset
		return
	}
	if at == 0 { // the beginnings of all logs agree
		if r.memFirst == 1 {
			r.setMode(p, modeStreaming)
			r.fx.Send = append(r.fx.Send, p)
			return
		}
		r.setMode(p, modeCopying)
		return
	}
	r.startProbe(p)
}

func (r *Replica) askRemoval(now time.Duration, p *Peer) {
	if p.asking {
		return
	}
	p.asking, p.askedAt = true, now
	r.fx.Calls = append(r.fx.Calls, Call{CallRemove, r.Epoch(), p.node})
}

// maybeJoin proposes a learner that has everything committed for the in-sync set. From then on commits wait for it:
// as soon as the coordinator agrees it may be chosen as primary, before this node hears of it.
//
// The primary needn't be established: who is confirmed has the whole log as it was at the term's start, and so all that may have been acknowledged. Where other in-sync members are gone
// it never would be without a new one, in whose place they can be taken out.
func (r *Replica) maybeJoin(now time.Duration, p *Peer) {
	if p.counts() || p.asking || p.mode != modeStreaming || !p.confirmed || p.match < r.commit || r.commit < r.primary.together ||
		now < p.rejoinAt || p.askedAt != 0 && now-p.askedAt < retryPause {
		return
	}
	if len(r.hard.Joining) >= logformat.MaxMembers || len(p.node) > logformat.MaxMemberLen {
		return
	}
	p.joining, p.joinDoubt, p.askedAt, p.waitSince = true, false, now, now
	r.hard.Joining = append(r.hard.Joining, p.node)
	p.joinOp = r.write(r.stateMut())
}

// askJoins proposes the learners whose joining is on disk: a proposal must not be forgotten.
func (r *Replica) askJoins(now time.Duration) {
	for _, p := range r.primary.peers {
		if p.joining && !p.asking && r.opDone >= p.joinOp && (p.joinOp != 0 || now-p.askedAt >= retryPause) {
			p.asking, p.askedAt, p.joinOp = true, now, 0
			r.fx.Calls = append(r.fx.Calls, Call{CallAdd, r.Epoch(), p.node})
		}
	}
}

// watchLearner asks a learner anew that has got something and doesn't move on. In-sync members that do so are taken out.
func (r *Replica) watchLearner(now time.Duration, p *Peer) {
	if p.counts() || p.mode != modeStreaming && p.mode != modeCopying || p.match+1 >= p.next || p.match != p.seenMatch || p.movedAt == 0 {
		p.seenMatch, p.movedAt = p.match, max(now, 1)
		return
	}
	if now-p.movedAt >= learnerPause {
		p.next, p.movedAt = p.match+1, now
		r.startProbe(p)
	}
}

// Peers returns the other replicas, if this one is the primary. Each term has new Peer values. The caller must not change the slice.
func (r *Replica) Peers() []*Peer {
	return r.primary.peers
}

// Node returns the peer's node.
func (p *Peer) Node() ids.NodeID { return p.node }

// InSync reports whether the configuration has the peer in the in-sync set.
func (p *Peer) InSync() bool { return p.inSync }

// Down reports whether the primary considers the peer unreachable.
func (p *Peer) Down() bool { return p.mode == modeDown }
