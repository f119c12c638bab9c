package catalogcache

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// maxTickMarks bounds the changes of the leader's state that a tickClock remembers.
const maxTickMarks = 1024

// tickClock remembers between which ticks the leader's state changed. Every tick comes with the Raft index of that state,
// and no partition closes it before its primary has applied that; so what was changed at index i is in effect for all ticks
// that come with an index of i or above, and for none before.
type tickClock struct {
	mu    sync.Mutex
	last  ids.Tick
	index uint64 // that came with it
	marks []tickMark

	closed, closedBefore ids.Tick  // the two ticks before last
	arrived              time.Time // of last
	gaps                 uint64    // how often a tick has arrived more than suspectSilence after the one before
}

// tickMark is a tick that came with another index than the one before it.
type tickMark struct {
	before ids.Tick // the one before; 0: not known
	first  ids.Tick
	index  uint64
}

// Note takes a tick; they come in order.
func (c *tickClock) Note(t ids.Tick, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) == 0 || index != c.index {
		c.marks = append(c.marks, tickMark{before: c.last, first: t, index: index})
		if len(c.marks) > maxTickMarks {
			c.marks = append(c.marks[:0], c.marks[1:]...)
			c.marks[0].before = 0
		}
	}
	if t > c.last {
		now := time.Now()
		if c.last != 0 && now.Sub(c.arrived) > suspectSilence {
			c.gaps++
		}
		c.closed, c.closedBefore, c.arrived = c.last, c.closed, now
	}
	c.last, c.index = t, index
}

// Lag returns how far a view that has completed a tick is behind. The newest tick is still open, so a view that has completed the one before it
// has no lag, however long ticks are. A view that lacks only the tick that has just closed lags by the time since then.
func (c *tickClock) Lag(done ids.Tick) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	lag := time.Duration(c.closed-min(c.closed, done)) * time.Microsecond
	if done >= c.closedBefore {
		return min(lag, time.Since(c.arrived))
	}
	return lag
}

// ClosedBefore returns the tick that was open some time ago, or the newest closed tick if that one is still open.
func (c *tickClock) ClosedBefore(ago time.Duration) ids.Tick {
	c.mu.Lock()
	defer c.mu.Unlock()
	earlier := ids.Tick(max(ago-time.Since(c.arrived), 0).Microseconds())
	return min(c.closed, c.last-min(earlier, c.last))
}

// Newest returns the newest tick that this node has heard of, and the Raft index that came with it.
func (c *tickClock) Newest() (ids.Tick, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last, c.index
}

// reception describes the ticks that a node has received.
type reception struct {
	last   ids.Tick
	index  uint64 // the Raft index that came with last
	gaps   uint64
	silent bool // last arrived more than suspectSilence ago
}

func (c *tickClock) reception() reception {
	c.mu.Lock()
	defer c.mu.Unlock()
	return reception{last: c.last, index: c.index, gaps: c.gaps, silent: time.Since(c.arrived) > suspectSilence}
}

// Change returns the last tick that this node has heard of for which what was changed at index isn't in effect (0: not
// known), and the first one for which it is; not ok: no such tick has come.
func (c *tickClock) Change(index uint64) (before, first ids.Tick, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) == 0 || c.index < index {
		return c.last, 0, false
	}
	for _, m := range c.marks {
		if m.index >= index {
			return m.before, m.first, true
		}
	}
	return c.last, 0, false
}

// at returns the Raft index of the state that is in effect at a tick. ok is false until this node has received the tick or a later one. For a tick
// that the node has missed or forgotten, it returns the index of the next one that it knows, because any change in between may precede the tick.
func (c *tickClock) at(t ids.Tick) (index uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.marks) == 0 || c.last < t {
		return 0, false
	}
	for _, m := range slices.Backward(c.marks) {
		if m.before < t {
			return m.index, true
		}
	}
	return c.marks[0].index, true
}
