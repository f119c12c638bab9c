package progress

import (
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
)

// MarkStep says that a stage's watermark or horizon rises at a tick, and to what.
type MarkStep struct {
	Tick  ids.Tick
	Marks dataflow.Marks
}

// Clock computes the marks of a stage from the event times of the streams that its rows come from: the least of the
// streams' watermarks, and of their horizons; none as long as one of them has none. It is a plain state machine, driven
// tick by tick.
type Clock struct {
	streams []*watermark
	places  []ClockPlace // by the group's source
	now     ids.Tick
	Current dataflow.Marks
}

// ClockPlace says which stream's watermark a group's source belongs to, and as which of its sources.
type ClockPlace struct {
	Stream int // -1: none
	Source int
}

// StreamTime is how a stream's watermark follows from its records.
type StreamTime struct {
	Delay int64    // microseconds
	Idle  ids.Tick // 0: partitions are never idle
	Born  ids.Tick
	// Absent tells, by source, which partitions never get a record: a topic needn't have all of them.
	Absent []bool
}

// ClockPlan says which streams a stage's marks depend on, and which of the group's sources tell their event times. It is immutable.
type ClockPlan struct {
	Streams []StreamTime
	Places  []ClockPlace // by the group's source
}

func NewClock(p *ClockPlan) *Clock {
	c := &Clock{places: p.Places, Current: dataflow.NoMarks}
	for i := range p.Streams {
		s := &p.Streams[i]
		w := newWatermark(len(s.Absent), s.Delay, s.Idle, s.Born)
		for n, absent := range s.Absent {
			w.sources[n].absent = absent
		}
		c.streams = append(c.streams, w)
	}
	return c
}

// Start sets the state as of a tick.
func (c *Clock) Start(at Cut) {
	for i, p := range at.Positions {
		c.Observe(i, p)
	}
	c.now = at.Tick
	for i, w := range c.streams {
		w.now = at.Tick
		if i < len(at.Watermarks) {
			w.current = at.Watermarks[i]
		}
		w.raise(at.Tick)
	}
	c.Current = c.least()
}

// Observe takes a source's position after its batches of the tick that step is called for next.
func (c *Clock) Observe(source int, p Position) {
	if at := c.places[source]; at.Stream >= 0 {
		c.streams[at.Stream].observe(at.Source, p)
	}
}

// Step goes on to tick, as watermark.step does, and appends the rises on the way.
func (c *Clock) Step(tick ids.Tick, out []MarkStep) []MarkStep {
	for c.now < tick {
		at := c.nextIdle(tick)
		c.now = at
		for _, w := range c.streams {
			w.now = at
			w.raise(at)
		}
		if m := c.least(); m != c.Current {
			c.Current = m
			out = append(out, MarkStep{at, m})
		}
	}
	return out
}

// nextIdle returns the next tick at which a partition becomes idle, or limit if that comes first.
func (c *Clock) nextIdle(limit ids.Tick) ids.Tick {
	for _, w := range c.streams {
		if t, ok := w.nextIdle(limit); ok {
			limit = t
		}
	}
	return limit
}

func (c *Clock) least() dataflow.Marks {
	m := dataflow.NoMarks
	for i, w := range c.streams {
		watermark, horizon := w.current.orNone(), w.horizon.orNone()
		if i == 0 {
			m = dataflow.Marks{Watermark: watermark, Horizon: horizon}
			continue
		}
		m.Watermark, m.Horizon = min(m.Watermark, watermark), min(m.Horizon, horizon)
	}
	m.Horizon = min(m.Horizon, m.Watermark)
	return m
}

// Watermarks returns the streams' own, to be stored.
func (c *Clock) Watermarks() []WatermarkValue {
	out := make([]WatermarkValue, len(c.streams))
	for i, w := range c.streams {
		out[i] = w.current
	}
	return out
}
