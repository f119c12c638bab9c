package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// PeerTracker is a primary's record of the other replicas' progress. It decides what each is sent (messages.go), through which LSN all in-sync
// replicas have the log, and which replicas join or leave the in-sync set. It has no peers unless the replica is the primary.
type PeerTracker struct {
	member  *membership
	log     *entryLog
	startup *startupCheck
	opt     *Options
	fx      *Effects

	all     []*Peer
	start   logformat.LSN // the first LSN of the term
	copying int           // peers in modeCopying

	// established is set once every in-sync replica has acknowledged, in this term, the log as it was at the term's start. Until then nothing
	// commits and no tick closes, because one of them could bring back entries of an earlier primary.
	established bool
	stalled     bool // an in-sync replica has not responded in time
	superseded  bool // a replica knows of a newer epoch

	probes        uint64        // the number of the last probe; it never decreases
	barrier       uint64        // the probe of the last requestConfirmation
	startsVersion uint64        // counts the changes of the streams' start offsets
	joinAfter     logformat.LSN // no learner joins before this entry is committed; see Sequencer.AppendTogether

	timed     timedEntry
	writeTook time.Duration // see timeWrite
}

// rejoinPause is how long a removed replica stays out of the in-sync set. It may be about to stop, and commits would wait for it if it rejoined
// at once. A new connection ends the pause.
const rejoinPause = 2 * time.Second

// retryPause is the time before a call to the coordinator is repeated.
const retryPause = 200 * time.Millisecond

// learnerPause is how long a learner may owe an acknowledgement before it is probed.
const learnerPause = 15 * time.Second

// probePause is the time before an unanswered probe is repeated.
const probePause = 250 * time.Millisecond

// failedPause is probePause for a learner that has reported damage.
const failedPause = time.Second

// reset forgets everything of the terms in which the replica was the primary.
func (pt *PeerTracker) reset() {
	*pt = PeerTracker{member: pt.member, log: pt.log, startup: pt.startup, opt: pt.opt, fx: pt.fx, probes: pt.probes}
}

// beginTerm creates the peers of the current configuration. Unless reset was called, they inherit the progress of the previous term.
func (pt *PeerTracker) beginTerm(now time.Duration) {
	old := pt.all
	pt.start, pt.all, pt.copying, pt.superseded = pt.log.end+1, nil, 0, false
	for _, id := range pt.member.cfg.Replicas {
		node := ids.NodeID(id)
		if node == pt.member.self {
			continue
		}
		p := &Peer{node: node, next: pt.log.end + 1, waitSince: now}
		if i := slices.IndexFunc(old, func(q *Peer) bool { return q.node == node }); i >= 0 {
			// Its acknowledgements remain valid, but a probe must confirm that it accepts the new epoch.
			q := old[i]
			p.match, p.next, p.confirmed, p.heard, p.lost = q.match, q.match+1, q.confirmed, q.heard, false
			p.ackPos, p.sentPos = q.ackPos, q.ackPos
			if p.rejoinAt = q.rejoinAt; q.inSync {
				p.rejoinAt = now + rejoinPause // this has no effect if it is still in sync
			}
			if !q.confirmed {
				p.next = pt.log.end + 1
			}
			if q.mode != modeDown {
				pt.startProbe(p)
			}
		}
		p.inSync = slices.Contains(pt.member.cfg.InSync, id)
		p.joining = !p.inSync && slices.Contains(pt.log.hard.Joining, node)
		p.joinDoubt = p.joining
		pt.all = append(pt.all, p)
	}
}

// All returns the other replicas, if this one is the primary. Each term has new Peer values. The caller must not change the slice.
func (pt *PeerTracker) All() []*Peer {
	return pt.all
}

// find returns the peer on a node, or nil.
func (pt *PeerTracker) find(node ids.NodeID) *Peer {
	if pt.member.role != RolePrimary {
		return nil
	}
	for _, p := range pt.all {
		if p.node == node {
			return p
		}
	}
	return nil
}

// Connected reports a new connection to a node. Messages on earlier connections may have been lost.
func (pt *PeerTracker) Connected(node ids.NodeID) {
	if p := pt.find(node); p != nil {
		p.rejoinAt = 0
		pt.startProbe(p)
	}
}

// Disconnected reports that the connection to a node has ended.
func (pt *PeerTracker) Disconnected(node ids.NodeID) {
	if p := pt.find(node); p != nil {
		pt.setMode(p, modeDown)
		pt.trimTail()
	}
}

// CopyingTo reports whether a node is receiving entries from this primary's disk.
func (pt *PeerTracker) CopyingTo(node ids.NodeID) bool {
	p := pt.find(node)
	return p != nil && p.mode == modeCopying
}

func (pt *PeerTracker) setMode(p *Peer, m peerMode) {
	if p.mode == modeCopying {
		pt.copying--
	}
	if p.mode = m; m == modeCopying {
		pt.copying++
		pt.fx.Copy = append(pt.fx.Copy, p)
	}
}

// startProbe asks a peer whether its log matches this one at p.next-1.
func (pt *PeerTracker) startProbe(p *Peer) {
	pt.setMode(p, modeProbing)
	pt.probes++
	p.probe, p.probeSent, p.resetting = pt.probes, false, false
	p.startsSent = 0 // a restart may have undone its last trims
	p.marks, p.sentPos = p.marks[:0], p.ackPos
	pt.fx.Send = append(pt.fx.Send, p)
}

// wakeStreaming makes the driver call MessageFor for the peers that are up to date.
func (pt *PeerTracker) wakeStreaming() {
	for _, p := range pt.all {
		if p.mode == modeStreaming {
			pt.fx.Send = append(pt.fx.Send, p)
		}
	}
}

// wakeCopies makes the driver call NextCopy for the lagging peers.
func (pt *PeerTracker) wakeCopies() {
	for _, p := range pt.all {
		if p.mode == modeCopying {
			pt.fx.Copy = append(pt.fx.Copy, p)
		}
	}
}

// replicated returns the LSN through which every in-sync replica has the log on disk. It returns false until all have confirmed the term.
func (pt *PeerTracker) replicated() (logformat.LSN, bool) {
	to := pt.log.durable
	for _, p := range pt.all {
		if !p.counts() {
			continue
		}
		if !p.confirmed {
			return 0, false
		}
		to = min(to, p.match)
	}
	return to, true
}

// requestConfirmation asks the in-sync replicas whether they still follow this primary. They do once confirmedProbe reaches the result.
func (pt *PeerTracker) requestConfirmation() (probe uint64) {
	pt.probes++
	pt.barrier = pt.probes
	pt.wakeStreaming()
	return pt.barrier
}

// confirmedProbe returns the highest probe that all in-sync replicas have answered.
func (pt *PeerTracker) confirmedProbe() uint64 {
	confirmed := pt.probes
	for _, p := range pt.all {
		if p.counts() {
			confirmed = min(confirmed, p.echo)
		}
	}
	return confirmed
}

// acked applies an acknowledgement. It returns false if that cannot refer to this log.
func (pt *PeerTracker) acked(now time.Duration, p *Peer, m *internalv1.LogReply) bool {
	agreed, durable := logformat.LSN(m.Agreed), logformat.LSN(m.Durable)
	if agreed > pt.log.end || durable > agreed {
		return false
	}
	if p.mode == modeProbing && m.Probe == p.probe && p.probeSent {
		p.lost, p.resetting = false, false
		p.next = agreed + 1
		if p.next >= pt.log.memFirst {
			pt.setMode(p, modeStreaming)
			pt.fx.Send = append(pt.fx.Send, p)
		} else {
			pt.setMode(p, modeCopying)
		}
	}
	if p.resetting && m.Probe == p.probe { // it has accepted the last part of a reset
		p.resetting = false
		pt.fx.Copy = append(pt.fx.Copy, p)
	}
	if durable > p.match {
		pt.timeAck(now, p, durable)
		p.match, p.waitSince = durable, now
		pt.stalled = false // elapse sets it again if another peer is silent
	}
	if !p.confirmed && durable >= pt.start-1 {
		p.confirmed, p.waitSince = true, now
	}
	p.trimmed, p.watched = max(p.trimmed, m.Trimmed), m.ReadersWait
	if m.Probe > p.echo && m.Probe <= pt.probes {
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
			pt.fx.Copy = append(pt.fx.Copy, p)
		} else {
			pt.fx.Send = append(pt.fx.Send, p)
		}
	}
	pt.maybeJoin(now, p)
	return true
}

// rejected handles a reply that the peer lacks the probed entry. The next probe goes to the highest LSN at which both logs can match.
func (pt *PeerTracker) rejected(now time.Duration, p *Peer, m *internalv1.LogReply) {
	if m.Probe == 0 && (p.mode == modeStreaming || p.mode == modeCopying) {
		p.next = p.match + 1 // it lacks something that was sent before
		pt.startProbe(p)
		return
	}
	if p.mode != modeProbing || m.Probe != p.probe || !p.probeSent {
		return
	}
	hint := min(logformat.LSN(m.Hint), pt.log.end, p.next-1)
	if p.counts() && p.confirmed && hint < p.match {
		// Its disk has lost entries that it has acknowledged.
		pt.askRemoval(now, p)
		return
	}
	if hint < p.match && !p.counts() { // it has returned on an outdated disk, and must not rejoin by its earlier acknowledgements
		p.match, p.confirmed = 0, false
	}
	at := pt.log.hist.Floor(logformat.TermOf(m.HintTerm), hint)
	if hint == 0 || at < pt.log.hist.Base || at+1 < pt.log.hard.First {
		at = 0
		p.lost = pt.log.hard.First > 1
	}
	p.next = at + 1
	if p.lost {
		if p.counts() {
			pt.askRemoval(now, p)
			return
		}
		pt.setMode(p, modeCopying) // begins with a reset
		return
	}
	if at == 0 { // all logs match at their start
		if pt.log.memFirst == 1 {
			pt.setMode(p, modeStreaming)
			pt.fx.Send = append(pt.fx.Send, p)
			return
		}
		pt.setMode(p, modeCopying)
		return
	}
	pt.startProbe(p)
}

// failed handles a reply that the peer's copy is damaged.
func (pt *PeerTracker) failed(now time.Duration, p *Peer) {
	if p.counts() {
		pt.setMode(p, modeDown)
		pt.askRemoval(now, p)
		return
	}
	// It restarts with an empty log once its node learns that it has left the in-sync set, and is probed until then.
	pt.setMode(p, modeProbing)
	p.match, p.next, p.confirmed, p.lost, p.resetting = 0, pt.log.end+1, false, false, false
	p.probeSent, p.probeAt = true, now+failedPause-probePause
}

// sawNewerEpoch handles a reply from a later epoch, whose configuration may name this node as primary again. Until that arrives, no appends
// are accepted, and the sender blocks all commits. p is nil if the sender is not a peer.
func (pt *PeerTracker) sawNewerEpoch(now time.Duration, p *Peer) {
	pt.superseded = true
	if p != nil {
		pt.setMode(p, modeProbing)
		p.next, p.probeSent, p.probeAt, p.resetting = p.match+1, true, now, false
	}
}

// elapse removes silent replicas from the in-sync set, repeats probes, and proposes learners that have caught up.
func (pt *PeerTracker) elapse(now time.Duration) {
	pt.stalled = false
	for _, p := range pt.all {
		if p.counts() && (p.match < pt.log.end || !p.confirmed) {
			silent := now-p.waitSince >= pt.opt.AckTimeout
			if silent && (p.heard || now >= pt.opt.StartGrace) {
				pt.stalled = true
				if now-p.askedAt >= pt.opt.AckTimeout {
					pt.askRemoval(now, p)
				}
			}
		}
		if p.mode == modeProbing && p.probeSent && now-p.probeAt >= probePause {
			pt.startProbe(p)
		}
		pt.watchLearner(now, p)
		pt.maybeJoin(now, p)
	}
	pt.askJoins(now)
}

// needsTime reports whether elapse may have something to do.
func (pt *PeerTracker) needsTime() bool {
	// Only elapse clears stalled in an idle partition, which accepts no append that would start the timer.
	if pt.stalled || !pt.established || pt.superseded {
		return true
	}
	return slices.ContainsFunc(pt.all, func(p *Peer) bool { return !p.inSync && p.mode != modeDown || p.mode == modeProbing })
}

// watchLearner probes a learner that makes no progress although it has been sent entries.
func (pt *PeerTracker) watchLearner(now time.Duration, p *Peer) {
	if p.counts() || p.mode != modeStreaming && p.mode != modeCopying || p.match+1 >= p.next || p.match != p.seenMatch || p.movedAt == 0 {
		p.seenMatch, p.movedAt = p.match, max(now, 1)
		return
	}
	if now-p.movedAt >= learnerPause {
		p.next, p.movedAt = p.match+1, now
		pt.startProbe(p)
	}
}

// trimTail drops the committed entries that no peer needs from memory. It keeps at most the copy window for a slow learner, which
// then continues from the disk.
func (pt *PeerTracker) trimTail() {
	keep := min(pt.log.commit, pt.log.durable) + 1
	if pt.member.role == RolePrimary {
		floor := keep
		for _, p := range pt.all {
			if p.mode == modeStreaming || p.mode == modeProbing {
				floor = min(floor, p.next)
			}
		}
		most := logformat.LSN(max(pt.opt.CopyWindow/entryMemory, 1024))
		for floor < keep {
			first := pt.log.tail.at(max(floor, pt.log.tail.first))
			if first == nil || int64(pt.log.endBytes-first.TotalBytes) <= pt.opt.CopyWindow && pt.log.end-first.LSN <= most {
				break
			}
			floor = first.LSN + 1
		}
		keep = min(keep, max(floor, pt.log.tail.first))
	}
	for lsn := pt.log.tail.first; lsn < min(keep, pt.log.tail.first+logformat.LSN(pt.log.tail.len())); lsn++ {
		pt.releaseSent(pt.log.tail.at(lsn))
	}
	pt.log.dropTail(keep)
}

// releaseSent releases the payload of an entry that leaves the tail, unless a connection may still have to write it.
func (pt *PeerTracker) releaseSent(e *entry) {
	if e == nil || e.lease == nil {
		return
	}
	unanswered := e.sends
	if pt.member.role == RolePrimary && e.Term == pt.log.hard.Term { // a peer can have an older entry from another primary
		for _, p := range pt.all {
			if p.match >= e.LSN {
				unanswered--
			}
		}
	}
	if unanswered <= 0 {
		e.lease.Release()
	}
}
