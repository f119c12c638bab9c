package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// MessageFor returns the next message for a peer in Effects.Send, with about budget bytes of payloads at most. The driver calls it until it
// returns nil, and calls Disconnected if it cannot deliver a message.
func (pt *PeerTracker) MessageFor(p *Peer, now time.Duration, budget int) *internalv1.LogAppend {
	if pt.member.role != RolePrimary || pt.find(p.node) != p {
		return nil
	}
	switch p.mode {
	case modeProbing:
		if p.probeSent {
			return nil
		}
		if prev := p.next - 1; prev < pt.log.hist.Base || prev+1 < pt.log.hard.First || prev > pt.log.end {
			p.next = pt.log.end + 1
		}
		p.probeSent, p.probeAt = true, now
		m := pt.message(p)
		m.Probe = p.probe
		return m
	case modeStreaming:
		return pt.streamMessage(p, budget)
	}
	return nil
}

// message returns a message without entries, positioned at p.next.
func (pt *PeerTracker) message(p *Peer) *internalv1.LogAppend {
	m := &internalv1.LogAppend{
		Partition: uint32(pt.log.id), Term: pt.log.hard.Term.Proto(), TermStart: uint64(pt.start), Commit: uint64(pt.log.commit),
		Prev: uint64(p.next - 1), PrevTerm: pt.log.hist.At(p.next - 1).Proto(), UnconfirmedFrom: pt.startup.unconfirmedFrom(p),
	}
	p.commitSent = pt.log.commit
	if p.mode != modeProbing && p.startsSent != pt.startsVersion {
		p.startsSent, m.StartsVersion = pt.startsVersion, pt.startsVersion
		for s, st := range pt.log.streams {
			if st.start > 0 || st.clean.To > 0 {
				m.Starts = append(m.Starts, &internalv1.StreamStart{
					Stream: uint64(s), Start: uint64(st.start), Since: uint64(st.since), Clean: uint64(st.clean.To), Tombstones: uint64(st.clean.Tombstones),
				})
			}
		}
		// Segment logs have the highest IDs and come first, for the reason given in TrimLog.
		slices.SortFunc(m.Starts, func(a, b *internalv1.StreamStart) int { return cmp.Compare(b.Stream, a.Stream) })
	}
	return m
}

// windowFull reports whether a learner has reached its limit of unacknowledged bytes. The limit on uncommitted bytes covers in-sync replicas.
func (pt *PeerTracker) windowFull(p *Peer) bool {
	return !p.counts() && len(p.marks) > 0 && int64(p.sentPos-p.ackPos) > pt.opt.CopyWindow
}

// streamMessage returns the next message for a peer that is served from memory. It has entries up to about budget bytes, or only a new
// commit LSN, start offsets or a probe. It returns nil if there is nothing to send, or if a learner's window is full.
func (pt *PeerTracker) streamMessage(p *Peer, budget int) *internalv1.LogAppend {
	if p.next < pt.log.memFirst {
		pt.setMode(p, modeCopying)
		return nil
	}
	barrier := p.barrier < pt.barrier && p.counts()
	if p.next > pt.log.end && p.commitSent >= pt.log.commit && p.startsSent == pt.startsVersion && !barrier ||
		p.next <= pt.log.end && pt.windowFull(p) {
		return nil
	}
	m := pt.message(p)
	if barrier {
		p.barrier = pt.barrier
		m.Probe = p.barrier
	}
	size := 0
	for p.next <= pt.log.end && size < budget {
		e := pt.log.tail.at(p.next)
		if size > 0 && size+int(e.PayloadLen) > budget {
			break
		}
		m.Entries = append(m.Entries, &internalv1.LogEntry{Header: e.Encoded[:], Payload: e.Payload, Gone: e.Gone})
		size += int(e.PayloadLen) + logformat.HeaderLen
		e.sends++
		p.next++
	}
	if n := len(m.Entries); n > 0 && !p.counts() {
		p.mark(p.next-1, pt.log.posAt(p.next-1))
	}
	return m
}

// CopyJob describes what the driver must read from the disk for a lagging peer.
type CopyJob struct {
	From, Through logformat.LSN // of the index, inclusive
	term          logformat.Term
	probe         uint64
	Reset         bool // the peer needs a reset instead of entries; see PeerTracker.BeginReset
	Files         bool // the peer accepts column files, and stubs in place of sealed batches
}

// Continues reports whether the peer has kept what it received for an earlier job.
func (j CopyJob) Continues(earlier CopyJob) bool {
	return j.term == earlier.term && j.probe == earlier.probe
}

// NextCopy returns what to read from the disk for a peer in Effects.Copy.
func (pt *PeerTracker) NextCopy(p *Peer) (job CopyJob, ok bool) {
	if pt.member.role != RolePrimary || pt.find(p.node) != p || p.mode != modeCopying || p.resetting || pt.windowFull(p) {
		return job, false
	}
	job = CopyJob{From: p.next, Through: pt.log.durable, term: pt.log.hard.Term, probe: p.probe, Files: !p.counts()}
	if p.lost || p.next < pt.log.hard.First {
		if p.counts() {
			return job, false // it must not be reset; Elapse has it removed
		}
		job.Reset = true
		return job, true
	}
	if p.next >= pt.log.memFirst {
		pt.setMode(p, modeStreaming)
		p.commitSent = 0 // forces a message, because the peer acknowledges on the stream that was used last
		pt.fx.Send = append(pt.fx.Send, p)
		return job, false
	}
	return job, p.next <= pt.log.durable
}

// Copied turns the entries that were read for a job into a message. last is the last entry's LSN, and pos the partition's payload bytes through
// it. It returns nil if the job is out of date.
func (pt *PeerTracker) Copied(p *Peer, job CopyJob, entries []*internalv1.LogEntry, last logformat.LSN, pos uint64) *internalv1.LogAppend {
	if pt.member.role != RolePrimary || pt.find(p.node) != p || p.mode != modeCopying || job.term != pt.log.hard.Term ||
		job.probe != p.probe || job.From != p.next {
		return nil
	}
	// If the index was trimmed meanwhile, the missing entries are not a gap: the replica needs a reset.
	if p.lost = p.next < pt.log.hard.First; p.lost || len(entries) == 0 {
		return nil
	}
	m := pt.message(p)
	m.Entries = entries
	p.next = last + 1
	p.mark(last, pos)
	return m
}

// BeginReset returns the log's start and the emptied streams for a reset, or nil if the job is out of date. The driver adds BaseBytes and the
// producers from the store.
func (pt *PeerTracker) BeginReset(p *Peer, job CopyJob) *internalv1.LogReset {
	if pt.member.role != RolePrimary || pt.find(p.node) != p || p.mode != modeCopying || job.term != pt.log.hard.Term || job.probe != p.probe {
		return nil
	}
	base := pt.log.hard.First - 1
	pt.probes++
	p.probe, p.resetting, p.lost, p.next = pt.probes, true, false, base+1
	p.marks = p.marks[:0]
	m := &internalv1.LogReset{
		Partition: uint32(pt.log.id), Term: pt.log.hard.Term.Proto(), TermStart: uint64(pt.start), Probe: p.probe,
		Base: uint64(base), BaseTerm: pt.log.hist.At(base).Proto(),
	}
	for s, st := range pt.log.streams {
		// The others are known by the entries that follow. Entries that aren't committed may never come.
		if (st.firstLSN == 0 || st.firstLSN > pt.log.commit) && !(logformat.IsSegmentLog(s) && st.committedBytes == 0) {
			m.Streams = append(m.Streams, &internalv1.LogResetStream{
				Stream: uint64(s), Next: uint64(st.committed), LastTick: uint64(st.lastTick), LastTimeUs: st.lastTime, Bytes: st.committedBytes,
			})
		}
	}
	return m
}

// ContinueCopy adds a peer to Effects.Copy again, unless it no longer needs entries from the disk.
func (pt *PeerTracker) ContinueCopy(p *Peer) {
	if p.mode == modeCopying {
		pt.fx.Copy = append(pt.fx.Copy, p)
	}
}

// announceCommit sends the commit LSN to a follower that does not have it yet.
func (pt *PeerTracker) announceCommit(p *Peer) {
	if p.mode == modeStreaming && p.commitSent < pt.log.commit {
		pt.fx.Send = append(pt.fx.Send, p)
	}
}

// OfferReader reports whether a node is a connected in-sync follower of this primary. If so, it sends that node the commit LSN.
func (pt *PeerTracker) OfferReader(node ids.NodeID) (ok bool) {
	if peer := pt.find(node); peer != nil && peer.inSync && peer.confirmed && peer.mode == modeStreaming {
		ok = true
		pt.announceCommit(peer)
	}
	return ok
}

// announceEntry schedules the messages for an entry that is about to be appended. The timeout of a peer that owes nothing starts here.
func (pt *PeerTracker) announceEntry(now time.Duration) {
	for _, p := range pt.all {
		if p.counts() && p.match == pt.log.end {
			p.waitSince = now
		}
		if p.mode == modeStreaming {
			pt.fx.Send = append(pt.fx.Send, p)
		}
	}
}

// announceToReaders sends the commit LSN to the followers on which readers wait.
func (pt *PeerTracker) announceToReaders() {
	for _, p := range pt.all {
		if p.watched {
			pt.announceCommit(p)
		}
	}
}

// A follower gets one message with only the commit LSN in each newsPause, unless readers wait on it. Each batch carries it too. These periods
// begin together for all partitions, whose messages therefore share a packet.
const newsPause = 100 * time.Millisecond

// announcePeriodically sends the commit LSN to the followers that lack it, at most once in each newsPause.
func (pt *PeerTracker) announcePeriodically(now time.Duration) {
	for _, p := range pt.all {
		if p.mode == modeStreaming && p.commitSent < pt.log.commit && (p.newsAt == 0 || now/newsPause != p.newsAt/newsPause) {
			p.newsAt = max(now, 1)
			pt.fx.Send = append(pt.fx.Send, p)
		}
	}
}

// announceStarts makes a primary send the streams' start offsets to its followers.
func (pt *PeerTracker) announceStarts() {
	if pt.member.role == RolePrimary {
		pt.startsVersion++
		pt.wakeStreaming()
	}
}
