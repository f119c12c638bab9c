package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// A primary times one entry at a time on all followers that it streams to, including learners. Each follower is compared with the majority for
// the same entry, so neither load nor the size of batches makes a follower look slow. The coordinator decides what follows from that.

// Durations accumulates a mean in which each duration is weighted by its length. A client that waits for each write sends few of them during a
// stall, so a plain mean would hide stalls.
type Durations struct{ sum, squares float64 }

func (d *Durations) add(t time.Duration) { d.merge(Durations{float64(t), float64(t) * float64(t)}) }

func (d *Durations) merge(o Durations) { d.sum, d.squares = d.sum+o.sum, d.squares+o.squares }

// Mean returns the weighted mean, or 0 if there are no durations.
func (d Durations) Mean() time.Duration { return time.Duration(d.squares / max(d.sum, 1)) }

// Latency has the times in which a follower acknowledged some entries, and those in which a majority acknowledged them.
type Latency struct {
	Own, Majority Durations
	Sole          bool // it is the only follower, so Majority has the times of the primary's own writes
}

// timedEntry is the entry that a primary is timing.
type timedEntry struct {
	lsn      logformat.LSN // 0 if there is none
	at       time.Duration // when it was appended
	acks     int
	majority time.Duration // the latency of the last acknowledgement that a majority needs
}

// timeAck is called before p.match rises to durable.
func (pt *PeerTracker) timeAck(now time.Duration, p *Peer, durable logformat.LSN) {
	t, peers := &pt.timed, pt.all
	if p.mode != modeStreaming {
		return
	}
	if !slices.ContainsFunc(peers, func(q *Peer) bool { return q.mode == modeStreaming && q.match < t.lsn }) {
		e := pt.log.tail.at(p.match + 1)
		if e == nil || e.LSN < pt.start || slices.ContainsFunc(peers, func(q *Peer) bool { return q.match > p.match }) {
			return // only the first acknowledgement of an entry of this term starts a measurement
		}
		*t = timedEntry{lsn: e.LSN, at: e.at}
	}
	if p.match >= t.lsn || durable < t.lsn {
		return
	}
	own := now - t.at
	if p.latency.Sole = len(peers) == 1; p.latency.Sole && pt.log.durable >= t.lsn {
		t.majority = min(own, pt.writeTook)
	} else if t.acks++; t.acks <= (len(peers)+1)/2 { // with the primary, so many followers are a majority
		t.majority = own
	}
	p.latency.Own.add(own)
	p.latency.Majority.add(t.majority)
}

// timeWrite is called before pt.log.durable rises to lsn.
func (pt *PeerTracker) timeWrite(now time.Duration, lsn logformat.LSN) {
	if pt.member.role == RolePrimary && len(pt.all) == 1 && lsn > pt.log.durable {
		if e := pt.log.tail.at(lsn); e != nil {
			pt.writeTook = now - e.at
		}
	}
}

// TakeLatencies adds the measurements since the last call to sums.
func (pt *PeerTracker) TakeLatencies(sums map[ids.NodeID]Latency) {
	for _, p := range pt.all {
		if p.latency == (Latency{}) {
			continue
		}
		sum := sums[p.node]
		sum.Sole = sum.Sole || p.latency.Sole
		sum.Own.merge(p.latency.Own)
		sum.Majority.merge(p.latency.Majority)
		sums[p.node], p.latency = sum, Latency{}
	}
}
