package replica

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// simSweep is a step of a sweep whose result the replica has not received yet.
type simSweep struct {
	r    *Replica
	job  *SweepJob
	read bool
}

// sweepSomewhere advances a sweep on some node. It also trims stream 1 much more often than stream 2, whose batches keep the
// start of the index in place, so that learners meet gaps.
func (s *sim) sweepSomewhere() {
	if s.gaps == nil {
		return
	}
	s.nodes[s.gaps.IntN(len(s.nodes))].stepSweep()
	n := s.node(ids.NodeID(s.last().Partitions[0].Primary))
	if s.forgets || s.gaps.IntN(40) > 0 || !n.up || n.r == nil || n.r.member.role != RolePrimary {
		return
	}
	if st := n.r.log.streams[1]; st != nil && st.stable() > st.start {
		s.trimAt(n, 1, max(st.start+1, st.stable()-min(st.stable(), ids.Offset(s.gaps.IntN(4)))))
	}
}

// stepSweep begins a step, reads the disk for it, or applies it. Other events can happen in between. It reports whether there was work.
func (n *simNode) stepSweep() bool {
	switch w := n.sweep; {
	case !n.up || n.r == nil:
		n.sweep = nil
	case w == nil || w.r != n.r:
		if n.sweep = nil; len(n.queue) == 0 {
			if job := n.r.Retention().NextSweep(); job != nil {
				n.sweep = &simSweep{r: n.r, job: job}
			}
		}
	case !w.read:
		if err := w.job.Run(n.disk.iter(), n.disk.iter()); err != nil {
			n.s.violated("own-check", "%s cannot sweep: %v", n.id, err)
		}
		w.read = true
	default:
		n.sweep = nil
		n.r.Retention().Swept(w.job)
		n.drain()
		return true
	}
	return n.sweep != nil
}

// checkSwept sweeps a healed replica until nothing is left to do. Its index must then have all live batches and few others, and
// its producers must be the primary's.
func (s *sim) checkSwept(n *simNode) {
	if s.gaps == nil || s.forgets {
		return
	}
	for n.stepSweep() {
		n.flush(len(n.queue))
	}
	n.r.log.garbage.examinePins()
	for n.stepSweep() {
		n.flush(len(n.queue))
	}
	later := map[logformat.ProducerKey]int{} // batches with records that a producer has appended after the current one
	for lsn := s.top; lsn >= n.r.log.hard.First; lsn-- {
		h := s.committed[lsn]
		k := logformat.ProducerKey{Stream: h.Stream, ID: h.Producer}
		_, indexed := n.onDisk(lsn)
		switch start := n.r.log.streams[h.Stream].start; {
		case h.End() > start && !indexed:
			s.violated("swept", "%s has swept the live batch %d", n.id, lsn)
		case indexed && h.End() < s.oldestSpanning(h.Stream, start) && later[k] > logformat.RememberedResults && lsn > n.r.log.hard.First && h.Term == s.committed[lsn-1].Term:
			s.violated("swept", "%s keeps the index entry of the removed batch %d", n.id, lsn)
		}
		if !h.Flags.Has(logformat.FlagControl) {
			later[k]++
		}
	}
	primary := s.node(ids.NodeID(s.last().Partitions[0].Primary))
	for _, key := range slices.Sorted(maps.Keys(primary.disk)) {
		var want, got logformat.ProducerRecord
		k, isProducer := logformat.ParseProducerStoreKey([]byte(key))
		if !isProducer || want.Decode(primary.disk[key]) != nil || want.Len == 0 {
			continue
		}
		err := got.Decode(n.disk[key])
		a, b := want.Session(), got.Session()
		if err != nil || got.Len == 0 || got.Last != want.Last || got.Results[got.Len-1] != want.Results[want.Len-1] || a.Epoch != b.Epoch || a.Last != b.Last || a.Open != b.Open {
			s.violated("producers", "%s knows producer %v as %+v %+v (%v), the primary as %+v %+v", n.id, k, got, b, err, want, a)
		}
	}
}

// oldestSpanning returns the first offset of the oldest transaction that begins below start and does not end below it; start if there is none.
func (s *sim) oldestSpanning(stream ids.StreamID, start ids.Offset) ids.Offset {
	oldest := start
	for _, h := range s.committed {
		if h.Stream == stream && h.Flags.Has(logformat.FlagControl) && h.Base >= start {
			oldest = min(oldest, h.TransactionStart())
		}
	}
	for k, first := range s.ledger.open {
		if ids.StreamID(k[0]) == stream {
			oldest = min(oldest, first)
		}
	}
	return oldest
}
