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
func (r *Replica) MessageFor(p *Peer, now time.Duration, budget int) *internalv1.LogAppend {
	if r.role != RolePrimary || p.r != r || r.peer(p.node) != p {
		return nil
	}
	switch p.mode {
	case modeProbing:
		if p.probeSent {
			return nil
		}
		if prev := p.next - 1; prev < r.hist.Base || prev+1 < r.hard.First || prev > r.end {
			p.next = r.end + 1
		}
		p.probeSent, p.probeAt = true, now
		m := r.message(p)
		m.Probe = p.probe
		return m
	case modeStreaming:
		return r.streamMessage(p, budget)
	}
	return nil
}

// message is a message without entries, whose place is p.next.
func (r *Replica) message(p *Peer) *internalv1.LogAppend {
	m := &internalv1.LogAppend{
		Partition: uint32(r.id), Term: r.hard.Term.Proto(), TermStart: uint64(r.primary.start), Commit: uint64(r.commit),
		Prev: uint64(p.next - 1), PrevTerm: r.hist.At(p.next - 1).Proto(), UnconfirmedFrom: r.unconfirmedFrom(p),
	}
	p.commitSent = r.commit
	if p.mode != modeProbing && p.startsSent != r.primary.startsVersion {
		p.startsSent, m.StartsVersion = r.primary.startsVersion, r.primary.startsVersion
		for s, st := range r.streams {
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

// posAt is the number of bytes of the log up to the end of the entry at lsn, which is in the tail or the last one.
func (r *Replica) posAt(lsn logformat.LSN) uint64 {
	if e := r.tail.at(lsn); e != nil {
		return e.pos()
	}
	return r.endBytes
}

// windowFull tells whether a learner has as much under way as it may. What is under way to in-sync members is bounded
// with all that isn't committed.
func (r *Replica) windowFull(p *Peer) bool {
	return !p.counts() && len(p.marks) > 0 && int64(p.sentPos-p.ackPos) > r.opt.CopyWindow
}

// streamMessage returns what a replica that is fed from memory is to get next: entries up to about budget bytes, or news alone; nil: there is none, or a
// learner has enough under way.
func (r *Replica) streamMessage(p *Peer, budget int) *internalv1.LogAppend {
	if p.next < r.memFirst {
		r.setMode(p, modeCopying)
		return nil
	}
	barrier := p.barrier < r.primary.barrier && p.counts()
	if p.next > r.end && p.commitSent >= r.commit && p.startsSent == r.primary.startsVersion && !barrier ||
		p.next <= r.end && r.windowFull(p) {
		return nil
	}
	m := r.message(p)
	if barrier {
		p.barrier = r.primary.barrier
		m.Probe = p.barrier
	}
	size := 0
	for p.next <= r.end && size < budget {
		e := r.tail.at(p.next)
		if size > 0 && size+int(e.PayloadLen) > budget {
			break
		}
		m.Entries = append(m.Entries, &internalv1.LogEntry{Header: e.Encoded[:], Payload: e.Payload, Gone: e.Gone})
		size += int(e.PayloadLen) + logformat.HeaderLen
		e.sends++
		p.next++
	}
	if n := len(m.Entries); n > 0 && !p.counts() {
		p.mark(p.next-1, r.posAt(p.next-1))
	}
	return m
}

func (p *Peer) mark(lsn logformat.LSN, pos uint64) {
	p.sentPos = pos
	p.marks = append(p.marks, posMark{lsn, pos})
}

// CopyJob describes what the driver must read from the disk for a lagging peer.
type CopyJob struct {
	From, Through logformat.LSN // of the index, inclusive
	term          logformat.Term
	probe         uint64
	Reset         bool // the peer needs a reset instead of entries; see Replica.BeginReset
	Files         bool // the peer accepts column files, and stubs in place of sealed batches
}

// Continues reports whether the peer has kept what it received for an earlier job.
func (j CopyJob) Continues(earlier CopyJob) bool {
	return j.term == earlier.term && j.probe == earlier.probe
}

// NextCopy returns what to read from the disk for a peer in Effects.Copy.
func (r *Replica) NextCopy(p *Peer) (job CopyJob, ok bool) {
	if r.role != RolePrimary || r.peer(p.node) != p || p.mode != modeCopying || p.resetting || r.windowFull(p) {
		return job, false
	}
	job = CopyJob{From: p.next, Through: r.durable, term: r.hard.Term, probe: p.probe, Files: r.cat.ShipsFiles && !p.counts()}
	if p.lost || p.next < r.hard.First {
		if p.counts() {
			return job, false // it must not be reset; Elapse has it removed
		}
		job.Reset = true
		return job, true
	}
	if p.next >= r.memFirst {
		r.setMode(p, modeStreaming)
		p.commitSent = 0 // something is said at once: the acknowledgements of what was copied come on the stream that spoke last
		r.fx.Send = append(r.fx.Send, p)
		return job, false
	}
	return job, p.next <= r.durable
}

// Copied turns the entries that were read for a job into a message. last is the last entry's LSN, and pos the partition's payload bytes through
// it. It returns nil if the job is out of date.
func (r *Replica) Copied(p *Peer, job CopyJob, entries []*internalv1.LogEntry, last logformat.LSN, pos uint64) *internalv1.LogAppend {
	if r.role != RolePrimary || r.peer(p.node) != p || p.mode != modeCopying || job.term != r.hard.Term ||
		job.probe != p.probe || job.From != p.next {
		return nil
	}
	// If the index was trimmed meanwhile, the missing entries are not a gap: the replica needs a reset.
	if p.lost = p.next < r.hard.First; p.lost || len(entries) == 0 {
		return nil
	}
	m := r.message(p)
	m.Entries = entries
	p.next = last + 1
	p.mark(last, pos)
	return m
}

// BeginReset returns the log's start and the emptied streams for a reset, or nil if the job is out of date. The driver adds BaseBytes and the
// producers from the store.
func (r *Replica) BeginReset(p *Peer, job CopyJob) *internalv1.LogReset {
	if r.role != RolePrimary || r.peer(p.node) != p || p.mode != modeCopying || job.term != r.hard.Term || job.probe != p.probe {
		return nil
	}
	base := r.hard.First - 1
	r.primary.probes++
	p.probe, p.resetting, p.lost, p.next = r.primary.probes, true, false, base+1
	p.marks = p.marks[:0]
	m := &internalv1.LogReset{
		Partition: uint32(r.id), Term: r.hard.Term.Proto(), TermStart: uint64(r.primary.start), Probe: p.probe,
		Base: uint64(base), BaseTerm: r.hist.At(base).Proto(),
	}
	for s, st := range r.streams {
		// The others are known by the entries that follow. Entries that aren't committed may never come.
		if (st.firstLSN == 0 || st.firstLSN > r.commit) && !(logformat.IsSegmentLog(s) && st.committedBytes == 0) {
			m.Streams = append(m.Streams, &internalv1.LogResetStream{
				Stream: uint64(s), Next: uint64(st.committed), LastTick: uint64(st.lastTick), LastTimeUs: st.lastTime, Bytes: st.committedBytes,
			})
		}
	}
	return m
}

// CopyingTo reports whether a node is receiving entries from this primary's disk.
func (r *Replica) CopyingTo(node ids.NodeID) bool {
	p := r.peer(node)
	return p != nil && p.mode == modeCopying
}

// ContinueCopy adds a peer to Effects.Copy again, unless it no longer needs entries from the disk.
func (r *Replica) ContinueCopy(p *Peer) {
	if p.mode == modeCopying {
		r.fx.Copy = append(r.fx.Copy, p)
	}
}
