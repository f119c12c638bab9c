package closedticks

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/views/progress"
)

// Tracker is one node's knowledge of the closed ticks. It is safe for concurrent use.
type Tracker struct {
	mu    sync.RWMutex
	parts []closedPart
	last  map[ids.StreamID][]ids.Tick // by partition

	// the same for all partitions together
	closed  ids.Tick
	slowest int           // how many have closed no more than that
	bottom  atomic.Uint64 // closed, for lowest
	base    ids.Tick
	latest  map[ids.StreamID]ids.Tick
	top     atomic.Uint64 // see highest
	rises   atomic.Uint64 // of base and latest
}

type closedPart struct {
	closed ids.Tick // by anyone
	epoch  ids.Epoch
	here   ids.Tick // closed by this node's replica in that epoch
	end    uint64   // of the log then
	// base is how far any stream may have got records that nobody told of: those of earlier epochs, or before this
	// node was started.
	base ids.Tick
	// recent has all of the tracker's last ticks in this partition that are above forgotten, so that news needn't look at thousands of streams.
	recent    []lastData
	forgotten ids.Tick
	newest    ids.Tick // the highest of the last ticks
}

// recentMost is how many of them are kept; half of them go at a time.
const recentMost = 64

// NewTracker returns a tracker without partitions.
func NewTracker() *Tracker {
	return &Tracker{last: map[ids.StreamID][]ids.Tick{}, latest: map[ids.StreamID]ids.Tick{}}
}

// Resize raises the number of partitions.
func (t *Tracker) Resize(partitions int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grow(partitions)
}

// grow adds partitions that have closed nothing. They did not exist at the tick that all others have closed, so that tick stays.
func (t *Tracker) grow(partitions int) {
	added := partitions - len(t.parts)
	if added <= 0 {
		return
	}
	t.parts = append(t.parts, make([]closedPart, added)...)
	t.slowest += added
}

// Partitions returns the number of partitions that are tracked.
func (t *Tracker) Partitions() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.parts)
}

// Local returns the newest tick that this node has closed in a partition's epoch, or 0. Only that much of the local log may be read: a
// new primary may not know yet how much of its log is committed.
func (t *Tracker) Local(p ids.PartitionID, epoch ids.Epoch) ids.Tick {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.parts[p].epoch != epoch {
		return 0
	}
	return t.parts[p].here
}

// CloseLocal records a tick that a local primary has closed. It returns the previous one of that epoch, and whether there was none.
func (t *Tracker) CloseLocal(c ticks.Closing) (before ids.Tick, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if int(c.Partition) >= len(t.parts) {
		return 0, false // before the first Configure; the next closing comes soon
	}
	p := &t.parts[c.Partition]
	if c.Epoch != p.epoch || p.here == 0 {
		p.epoch, p.here, first = c.Epoch, 0, true
		t.setBase(c.Partition, c.Tick)
	}
	before = p.here
	for _, d := range c.Data {
		t.setLast(d.Stream, c.Partition, d.Tick)
	}
	if c.Tick >= p.here {
		p.here, p.end = c.Tick, c.End
	}
	t.setClosed(c.Partition, c.Tick)
	return before, first
}

// LastLocal returns the newest tick that this node's replica of a partition has closed, in whatever epoch.
func (t *Tracker) LastLocal(p ids.PartitionID) ids.Tick {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.parts[p].here
}

// LocalEnd returns the tick of Local, and the end of the partition's log when that tick was closed.
func (t *Tracker) LocalEnd(p ids.PartitionID, epoch ids.Epoch) (ids.Tick, uint64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.parts[p].epoch != epoch {
		return 0, 0
	}
	return t.parts[p].here, t.parts[p].end
}

func (t *Tracker) setLast(stream ids.StreamID, p ids.PartitionID, tick ids.Tick) {
	l := t.last[stream]
	if int(p) >= len(l) { // only as long as needed, because most streams of a large cluster are narrow
		l = append(l, make([]ids.Tick, int(p)+1-len(l))...)
		t.last[stream] = l
	}
	if tick <= l[p] {
		return
	}
	l[p] = tick
	part := &t.parts[p]
	part.newest = max(part.newest, tick)
	if len(part.recent) == recentMost {
		for _, d := range part.recent[:recentMost/2] {
			part.forgotten = max(part.forgotten, d.tick)
		}
		part.recent = slices.Delete(part.recent, 0, recentMost/2)
	}
	part.recent = append(part.recent, lastData{p, stream, tick})
	if tick > t.latest[stream] {
		t.latest[stream] = tick
		t.rises.Add(1)
	}
}

func (t *Tracker) setBase(p ids.PartitionID, tick ids.Tick) {
	t.parts[p].base, t.base = max(t.parts[p].base, tick), max(t.base, tick)
	t.rises.Add(1)
}

func (t *Tracker) setClosed(p ids.PartitionID, tick ids.Tick) {
	before := t.parts[p].closed
	if tick <= before {
		return
	}
	t.top.Store(max(t.top.Load(), uint64(tick)))
	if t.parts[p].closed = tick; before > t.closed || tick <= t.closed {
		return
	}
	if t.slowest--; t.slowest > 0 {
		return
	}
	t.closed = progress.MaxTick
	for i := range t.parts {
		switch closed := t.parts[i].closed; {
		case closed < t.closed:
			t.closed, t.slowest = closed, 1
		case closed == t.closed:
			t.slowest++
		}
	}
	t.bottom.Store(uint64(t.closed))
}

// Lowest is the highest tick that all partitions have closed.
func (t *Tracker) Lowest() ids.Tick { return ids.Tick(t.bottom.Load()) }

// Highest is the highest tick that any partition has closed.
func (t *Tracker) Highest() ids.Tick { return ids.Tick(t.top.Load()) }

// LowestOf is Lowest for some partitions, each listed once. For none, it is Lowest.
func (t *Tracker) LowestOf(parts []ids.PartitionID) ids.Tick {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if len(parts) == 0 || len(parts) >= len(t.parts) {
		return t.closed
	}
	lowest := progress.MaxTick
	for _, p := range parts {
		lowest = min(lowest, t.parts[p].closed)
	}
	return lowest
}

// LastData returns the last tick in which any of the logs may have received records, in the ticks that are known to be closed.
func (t *Tracker) LastData(logs []ids.StreamID) ids.Tick {
	t.mu.RLock()
	defer t.mu.RUnlock()
	last := t.base
	for _, l := range logs {
		last = max(last, t.latest[l])
	}
	return last
}

// closeThere notes what another node's partitions have closed.
func (t *Tracker) closeThere(tick ids.Tick, parts []uint32, data []lastData) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range parts {
		if p < catalog.MaxPartitions { // the cluster may have grown, and the sender reports a stream's last records only once
			t.grow(int(p) + 1)
		}
	}
	for _, d := range data {
		switch {
		case int(d.p) >= len(t.parts):
		case d.stream == 0:
			t.setBase(d.p, d.tick)
		default:
			t.setLast(d.stream, d.p, d.tick)
		}
	}
	for _, p := range parts {
		if int(p) < len(t.parts) {
			t.setClosed(ids.PartitionID(p), tick)
		}
	}
}

type lastData struct {
	p      ids.PartitionID
	stream ids.StreamID
	tick   ids.Tick
}

// news returns what partitions have closed above sent, which it brings up to date; grouped by tick.
func (t *Tracker) news(parts []ids.PartitionID, sent []ids.Tick, say func(tick ids.Tick, parts []uint32, data []lastData)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for i, p := range parts {
		tick := t.parts[p].closed
		if tick <= sent[p] {
			continue
		}
		var same []uint32
		var data []lastData
		for _, q := range parts[i:] {
			if t.parts[q].closed != tick || sent[q] >= tick {
				continue
			}
			same = append(same, uint32(q))
			if base := t.parts[q].base; base > sent[q] {
				data = append(data, lastData{q, 0, base})
			}
			data = t.appendLast(data, q, sent[q])
			sent[q] = tick
		}
		say(tick, same, data)
	}
}

// appendLast appends the streams that have got records in a partition after a tick.
func (t *Tracker) appendLast(data []lastData, p ids.PartitionID, after ids.Tick) []lastData {
	part := &t.parts[p]
	if after >= part.newest {
		return data
	}
	if after >= part.forgotten {
		for _, d := range part.recent {
			if d.tick <= after {
				continue
			}
			if l := t.last[d.stream]; int(p) < len(l) && l[p] == d.tick {
				data = append(data, d)
			}
		}
		return data
	}
	for stream, l := range t.last {
		if int(p) < len(l) && l[p] > after {
			data = append(data, lastData{p, stream, l[p]})
		}
	}
	return data
}

// EachWithData is Each with the last tick in which a stream may have received records in the partition.
func (t *Tracker) EachWithData(stream ids.StreamID, parts []ids.PartitionID, fn func(i int, closed, lastData ids.Tick)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	l := t.last[stream]
	for i, p := range parts {
		last := t.parts[p].base
		if int(p) < len(l) {
			last = max(last, l[p])
		}
		fn(i, t.parts[p].closed, last)
	}
}

// Each calls fn with the index and the closed tick of each partition in parts. fn must not call the tracker.
func (t *Tracker) Each(parts []ids.PartitionID, fn func(i int, closed ids.Tick)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for i, p := range parts {
		fn(i, t.parts[p].closed)
	}
}

// KeepStreams discards the entries of the streams for which keep returns false.
func (t *Tracker) KeepStreams(keep func(ids.StreamID) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.last {
		if !keep(s) {
			delete(t.last, s)
			delete(t.latest, s)
		}
	}
}

// DataVersion returns a counter that increases whenever the result of LastData may have changed.
func (t *Tracker) DataVersion() uint64 { return t.rises.Load() }
