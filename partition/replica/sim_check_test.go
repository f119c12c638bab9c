package replica

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/storage"
)

// noteCommits compares what a primary commits with what was committed before.
func (s *sim) noteCommits(n *simNode) {
	r := n.r
	if s.forgetful.undecided() {
		return
	}
	for lsn := s.top + 1; lsn <= r.log.commit && r.member.role == RolePrimary && r.peers.established; lsn++ {
		v, ok := n.disk[string(logformat.IndexKey(0, lsn))]
		if !ok {
			s.violated("durable", "%s commits %d, which isn't on its disk", n.id, lsn)
		}
		h, _, err := logformat.DecodeIndex(v)
		if err != nil {
			s.fatalf("%v", err)
		}
		if h.Tick <= s.closed {
			s.violated("closed-ticks", "%s commits %d with tick %d, %d was closed before", n.id, lsn, h.Tick, s.closed)
		}
		s.noteCommitter(n, h)
		s.trace("%s commits %d %v tick %d: producer %d sequence %d at %d", n.id, lsn, h.Term, h.Tick, h.Producer, h.Sequence, h.Base)
		s.committed[lsn], s.top = h, lsn
		s.commits.noteCommitted(&h)
		s.ledger.note(s, &h)
	}
}

// checkFollows: a batch that a primary takes is read there, and one that a follower gets isn't.
func (s *sim) checkFollows(n *simNode, writes []logformat.Write) {
	for i := range writes {
		if w := &writes[i]; w.Entry != nil && (w.OnFollower && n.r.member.role == RolePrimary || !w.OnFollower && n.r.member.role == RoleFollower) {
			s.fatalf("%s, a %s, writes %d with follows = %v", n.id, n.r.member.role, w.Entry.LSN, w.OnFollower)
		}
	}
}

// noteCommitter: only one node commits in an epoch, and what it commits is on the disks of all in-sync members. One that
// obeys a later epoch already may have removed it, having acknowledged it before.
func (s *sim) noteCommitter(n *simNode, h logformat.Header) {
	epoch := n.r.Epoch()
	if by, ok := s.committers[epoch]; ok && by != n.id {
		s.violated("one-primary", "%s commits in epoch %d, in which %s did", n.id, epoch, by)
	}
	s.committers[epoch] = n.id
	for _, id := range n.r.member.cfg.InSync {
		m := s.node(ids.NodeID(id))
		if m.applied > 0 && ids.Epoch(s.states[m.applied-1].Partitions[0].Epoch) > epoch || m.r != nil && m.r.Epoch() > epoch {
			continue
		}
		v, ok := m.disk[string(logformat.IndexKey(0, h.LSN))]
		if !ok {
			s.violated("in-sync", "%s commits %d in epoch %d, which isn't on the disk of %s", n.id, h.LSN, epoch, id)
		}
		if got, _, err := logformat.DecodeIndex(v); err != nil || got.Term != h.Term {
			s.violated("in-sync", "%s commits %d of %v in epoch %d, %s has it of %v (%v)", n.id, h.LSN, h.Term, epoch, id, got.Term, err)
		}
	}
}

// noteClosing: a tick closes when everything stamped with it, or before, is committed.
func (s *sim) noteClosing(n *simNode, c ticks.Closing) {
	s.trace("%s closes %d in epoch %d", n.id, c.Tick, c.Epoch)
	if s.forgetful.undecided() {
		return
	}
	s.closed = max(s.closed, c.Tick)
	for _, d := range c.Data {
		if d.Tick > c.Tick {
			s.violated("closing", "%s: data of tick %d in a closing of %d", n.id, d.Tick, c.Tick)
		}
	}
	s.commits.noteClosing(n, c.Tick)
	for lsn := s.top + 1; lsn <= n.r.log.end; lsn++ {
		if e := n.r.log.tail.at(lsn); e != nil && e.Tick <= c.Tick {
			s.violated("closing", "%s closes %d while entry %d of tick %d isn't committed", n.id, c.Tick, lsn, e.Tick)
		}
	}
}

// check looks at all nodes.
func (s *sim) check() {
	if s.forgetful.undecided() {
		s.checkKept()
		return
	}
	s.tiering.check()
	for _, n := range s.nodes {
		if !n.up || n.r == nil || !s.follows(n.r) {
			continue
		}
		r := n.r
		if r.log.durable > r.log.end || r.follower.agreed > r.log.end && r.member.role != RolePrimary {
			s.violated("own-state", "%s: durable %d, agreed %d, end %d", n.id, r.log.durable, r.follower.agreed, r.log.end)
		}
		if r.log.commit > s.top {
			s.violated("commit-known", "%s thinks %d is committed, which is %d", n.id, r.log.commit, s.top)
		}
		s.checkStable(n)
		for lsn := max(r.log.hist.Base+1, r.log.hard.First, r.log.commit-min(r.log.commit, 5)); lsn <= r.log.commit; lsn++ {
			if h := s.committed[lsn]; r.log.hist.At(lsn) != h.Term {
				s.violated("logs-agree", "%s has %v at %d, committed is %v", n.id, r.log.hist.At(lsn), lsn, h.Term)
			}
		}
	}
}

func (s *sim) answered(n *simNode, p *simProducer, seq uint64, seen ids.Tick, res AppendResult, err error) {
	if s.forgetful.undecided() || !slices.Contains(s.producers, p) {
		return
	}
	if err != nil {
		var f *fault.Error
		if !errors.As(err, &f) {
			return
		}
		switch _, acked := p.acked[seq-1]; {
		case f.Kind == fault.NotFound, f.GetReason() == "UNKNOWN_PRODUCER" && acked, f.GetReason() == "DUPLICATE_SEQUENCE" && p.acked[seq].Count == 0,
			f.GetReason() == ReasonOldCoordinator, f.GetReason() == ReasonNotInTxn,
			// A copy that has waited at the primary may be looked at after its producer has had the answer, and begun another epoch.
			f.GetReason() == ReasonProducerEpoch && (p.acked[seq].Count == 0 || p.request(seq).ProducerEpoch == p.kafka.epoch):
			s.violated("verdict", "%s, producer %d sequence %d: %v", n.id, p.id, seq, err)
		case (f.GetReason() == "OUT_OF_SEQUENCE" || f.GetReason() == ReasonOutOfOrder) && acked:
			s.violated("verdict", "%s lost something of producer %d: %v", n.id, p.id, err)
		}
		return
	}
	if !res.Duplicate && res.Tick < seen {
		s.violated("causality", "producer %d sequence %d was stamped %d, had seen %d", p.id, seq, res.Tick, seen)
	}
	res.Duplicate = false
	sent := p.request(seq)
	marker := sent.Flags.Has(logformat.FlagControl) // sent again it is another one
	if old, ok := p.acked[seq]; ok && old != res && !marker {
		s.violated("one-answer", "producer %d sequence %d was acknowledged at %+v, now at %+v", p.id, seq, old, res)
	}
	found := false
	for _, h := range s.committed {
		if h.Producer == sent.Producer && h.PayloadCRC == sent.PayloadCRC && h.Stream == p.stream && (!marker || h.Base == res.BaseOffset) {
			found = h.Base == res.BaseOffset && h.Tick == res.Tick
		}
	}
	if !found {
		s.violated("acknowledged", "producer %d sequence %d was acknowledged at %d by %s and isn't committed", p.id, seq, res.BaseOffset, n.id)
	}
	if p.acked[seq].Count == 0 {
		s.acks++
	}
	p.acked[seq] = res
	p.pending = slices.DeleteFunc(p.pending, func(x uint64) bool { return x == seq })
}

// final compares the disks of all members with what was committed.
func (s *sim) final() {
	seen := map[[2]uint64]bool{}
	next := map[ids.StreamID]ids.Offset{}
	for lsn := logformat.LSN(1); lsn <= s.top; lsn++ {
		h := s.committed[lsn]
		key := [2]uint64{h.Producer, uint64(h.PayloadCRC)}
		if seen[key] && !h.Flags.Has(logformat.FlagControl) && !logformat.IsSegmentLog(h.Stream) {
			s.violated("once", "producer %d sequence %d is there twice", h.Producer, h.Sequence)
		}
		seen[key] = true
		if h.Base != next[h.Stream] && !(logformat.IsSegmentLog(h.Stream) && h.StreamBytes == 0) {
			s.violated("offsets", "LSN %d begins at %d of stream %d, not %d", lsn, h.Base, h.Stream, next[h.Stream])
		}
		next[h.Stream] = h.End()
	}
	for _, id := range s.last().Partitions[0].Replicas {
		n := s.node(ids.NodeID(id))
		for stream, st := range n.r.log.streams {
			if st.next != next[stream] || st.committed != st.next {
				s.violated("contents", "%s: stream %d ends at %d/%d, not %d", id, stream, st.committed, st.next, next[stream])
			}
		}
		have := 0
		for lsn := logformat.LSN(1); lsn <= s.top; lsn++ {
			h := s.committed[lsn]
			v, ok := n.disk[string(storage.LogKey(0, h.Stream, h.Base))]
			if h.End() <= n.r.log.streams[h.Stream].start {
				if ok {
					s.violated("contents", "%s still has LSN %d", id, lsn)
				}
				continue
			}
			have++
			if !ok || h.CheckPayload(v[logformat.HeaderLen:]) != nil {
				s.violated("contents", "%s lacks LSN %d, stream %d at %d", id, lsn, h.Stream, h.Base)
			}
		}
		s.checkEnded(n)
		s.checkSwept(n)
		again := &simNode{s: s, id: n.id, boot: n.boot + 1, disk: n.disk, opt: n.opt}
		again.r = again.make()
		if err := again.r.Load(n.disk.iter()); err != nil {
			s.violated("recovery", "%s can't recover: %v", id, err)
		}
		if r := again.r; r.log.end != n.r.log.end || r.log.endBytes != n.r.log.endBytes || r.log.lastTick != n.r.log.lastTick || r.log.hard.First != n.r.log.hard.First {
			s.violated("recovery", "%s recovers to %d/%d/%d/%d, was %d/%d/%d/%d", id, r.log.end, r.log.endBytes, r.log.lastTick, r.log.hard.First, n.r.log.end, n.r.log.endBytes, n.r.log.lastTick, n.r.log.hard.First)
		}
	}
	s.tiering.final()
	s.trace("healed: %d acknowledged, epoch %d", s.acks, s.last().Partitions[0].Epoch)
}
