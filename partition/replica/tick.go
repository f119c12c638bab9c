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

// tickTracker has a primary's open tick, and the earlier ticks that wait for a commit before they close.
type tickTracker struct {
	newest    ids.Tick // the highest that the driver has delivered
	open      ids.Tick // stamped on appends; 0: none is open yet
	closed    ids.Tick
	hasClosed bool
	closing   []pendingClose // in order of ticks
	data      []unclosed     // committed, but not yet reported with a Closing; in order of ticks
}

// pendingClose is a tick that closes once everything up to end is committed.
type pendingClose struct {
	tick ids.Tick
	end  logformat.LSN
}

// unclosed records that a stream has records in a tick that has not closed.
type unclosed struct {
	ticks.Data
	since time.Duration // when the first of them was committed
}

// advance opens t, if that is later than the open tick. The previous tick closes once the entries through end are committed.
func (tt *tickTracker) advance(t ids.Tick, end logformat.LSN) {
	if t <= tt.open {
		return
	}
	if n := len(tt.closing); n > 0 && (tt.closing[n-1].end == end || n >= maxClosing) {
		tt.closing[n-1] = pendingClose{tt.open, end}
	} else {
		tt.closing = append(tt.closing, pendingClose{tt.open, end})
	}
	tt.open = t
}

// delayFrom keeps the pending ticks from a bound on open until the entries through end are committed.
func (tt *tickTracker) delayFrom(bound ids.Tick, end logformat.LSN) {
	for i := range tt.closing {
		if tt.closing[i].tick >= bound {
			tt.closing[i].end = end
		}
	}
}

// close closes the pending ticks below blocked whose entries are committed. It returns the highest, without an epoch, or false if there is none.
func (tt *tickTracker) close(p ids.PartitionID, commit logformat.LSN, blocked ids.Tick) (ticks.Closing, bool) {
	n := 0
	for n < len(tt.closing) && tt.closing[n].end <= commit && tt.closing[n].tick < blocked {
		n++
	}
	if n == 0 {
		return ticks.Closing{}, false
	}
	if t := tt.closing[n-1].tick; invariants.Enabled && tt.hasClosed && t <= tt.closed {
		invariants.Failed("partition %d: tick %d closes after %d", p, t, tt.closed)
	}
	tt.closed, tt.hasClosed = tt.closing[n-1].tick, true
	end := tt.closing[n-1].end
	if n == len(tt.closing) {
		tt.closing = tt.closing[:0]
	} else {
		tt.closing = append(tt.closing[:0], tt.closing[n:]...)
	}
	return ticks.Closing{Partition: p, Tick: tt.closed, End: uint64(end), Data: tt.takeData(tt.closed)}, true
}

// noteData records that a stream has records in a tick, which must not be below an earlier one.
func (tt *tickTracker) noteData(now time.Duration, s ids.StreamID, t ids.Tick) {
	for i := len(tt.data) - 1; i >= 0 && tt.data[i].Tick == t; i-- {
		if tt.data[i].Stream == s {
			return
		}
	}
	tt.data = append(tt.data, unclosed{ticks.Data{Stream: s, Tick: t}, now})
}

// takeData removes and returns the records of noteData through tick t, one for each stream.
func (tt *tickTracker) takeData(t ids.Tick) []ticks.Data {
	n := 0
	for n < len(tt.data) && tt.data[n].Tick <= t {
		n++
	}
	if n == 0 {
		return nil
	}
	out := make([]ticks.Data, 0, n)
	for _, d := range tt.data[:n] {
		if i := slices.IndexFunc(out, func(o ticks.Data) bool { return o.Stream == d.Stream }); i >= 0 {
			out[i].Tick = d.Tick
		} else {
			out = append(out, d.Data)
		}
	}
	tt.data = append(tt.data[:0], tt.data[n:]...)
	return out
}

// seedData calls for a report of all committed records with the first closed tick, because a new primary's observers have not seen them.
func (tt *tickTracker) seedData(streams streamLogs) {
	for s, st := range streams {
		if st.lastTick != 0 && !logformat.IsSegmentLog(s) {
			tt.data = append(tt.data, unclosed{Data: ticks.Data{Stream: s, Tick: st.lastTick}})
		}
	}
	slices.SortFunc(tt.data, func(a, b unclosed) int {
		return cmp.Or(cmp.Compare(a.Tick, b.Tick), cmp.Compare(a.Stream, b.Stream))
	})
}
