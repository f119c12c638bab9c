package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/logformat"
)

// maxClosing bounds the ticks that wait for a commit; beyond, two become one, which only makes a tick coarser.
const maxClosing = 64

// Tick delivers a tick that was issued at a Raft index which this node has applied. Appends get t from now on, unless a transaction delays it.
// The previous tick closes once its entries are committed.
func (r *Replica) Tick(now time.Duration, t ids.Tick, index uint64) {
	ps := &r.primary
	// A tick that was issued before this epoch began may have been closed by the primary before.
	if r.role != RolePrimary || index < r.cfg.EpochIndex || t <= ps.newest || t <= r.lastTick && ps.open == 0 {
		return
	}
	ps.newest = t
	r.noteWidenedTick(t, index)
	r.noteRedefinedTick(t, index)
	r.moveOn(now)
	for _, p := range ps.peers {
		if p.mode == modeStreaming && p.commitSent < r.commit && (p.newsAt == 0 || now/newsPause != p.newsAt/newsPause) {
			p.newsAt = max(now, 1)
			r.fx.Send = append(r.fx.Send, p)
		}
	}
}

// A follower gets one message with only the commit LSN in each newsPause, unless readers wait on it. Each batch carries it too. These periods
// begin together for all partitions, whose messages therefore share a packet.
const newsPause = 100 * time.Millisecond

// closeTicks closes what can be closed, and tells the highest.
func (r *Replica) closeTicks() {
	ps := &r.primary
	if !ps.established {
		return
	}
	n, blocked := 0, ps.blockedBy()
	for n < len(ps.closing) && ps.closing[n].end <= r.commit && ps.closing[n].tick < blocked {
		n++
	}
	if n == 0 {
		return
	}
	if t := ps.closing[n-1].tick; invariants.Enabled && ps.hasClosed && t <= ps.closed {
		invariants.Failed("partition %d: tick %d closes after %d", r.id, t, ps.closed)
	}
	ps.closed, ps.hasClosed = ps.closing[n-1].tick, true
	end := ps.closing[n-1].end
	if n == len(ps.closing) {
		ps.closing = ps.closing[:0]
	} else {
		ps.closing = append(ps.closing[:0], ps.closing[n:]...)
	}
	r.fx.Closings = append(r.fx.Closings, ticks.Closing{Partition: r.id, Epoch: r.Epoch(), Tick: ps.closed, End: uint64(end), Data: ps.takeData(ps.closed)})
}

// unclosed is that a stream got records in a tick that hasn't closed.
type unclosed struct {
	ticks.Data
	since time.Duration // when the first of them was committed
}

// noteData remembers that a stream got records in a tick. Ticks don't fall.
func (ps *primaryState) noteData(now time.Duration, s ids.StreamID, t ids.Tick) {
	for i := len(ps.data) - 1; i >= 0 && ps.data[i].Tick == t; i-- {
		if ps.data[i].Stream == s {
			return
		}
	}
	ps.data = append(ps.data, unclosed{ticks.Data{Stream: s, Tick: t}, now})
}

// takeData returns what was noted up to tick t, once per stream.
func (ps *primaryState) takeData(t ids.Tick) []ticks.Data {
	n := 0
	for n < len(ps.data) && ps.data[n].Tick <= t {
		n++
	}
	if n == 0 {
		return nil
	}
	out := make([]ticks.Data, 0, n)
	for _, d := range ps.data[:n] {
		if i := slices.IndexFunc(out, func(o ticks.Data) bool { return o.Stream == d.Stream }); i >= 0 {
			out[i].Tick = d.Tick
		} else {
			out = append(out, d.Data)
		}
	}
	ps.data = append(ps.data[:0], ps.data[n:]...)
	return out
}

// seedData notes all that is committed already: to whoever listens to this node it is new.
func (r *Replica) seedData() {
	ps := &r.primary
	for s, st := range r.streams {
		if st.lastTick != 0 && !logformat.IsSegmentLog(s) {
			ps.data = append(ps.data, unclosed{Data: ticks.Data{Stream: s, Tick: st.lastTick}})
		}
	}
	slices.SortFunc(ps.data, func(a, b unclosed) int {
		return cmp.Or(cmp.Compare(a.Tick, b.Tick), cmp.Compare(a.Stream, b.Stream))
	})
}

// ClosedTick returns the highest closed tick, or false if the replica is not the primary or has not closed one.
func (r *Replica) ClosedTick() (ids.Tick, bool) {
	ps := &r.primary
	return ps.closed, ps.hasClosed && r.role == RolePrimary
}

// UnclosedTick returns the tick that must close before readers see all records that were committed at least `ago` before now, or 0.
func (r *Replica) UnclosedTick(now, ago time.Duration) ids.Tick {
	for _, d := range slices.Backward(r.primary.data) {
		if r.role == RolePrimary && now-d.since >= ago {
			return d.Tick
		}
	}
	return 0
}
