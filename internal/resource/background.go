package resource

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// leastBackgroundPart keeps replicas and compactions from falling behind without a bound.
	leastBackgroundPart = 0.15
	// backgroundLag is how long after heavy work its flushes, replication and compactions are assumed to continue.
	backgroundLag = 3 * time.Second
)

// slowdown remembers the last limit that the pace has applied. It is safe for concurrent use.
type slowdown struct {
	part  atomic.Uint64 // bits of a part of all processors
	until atomic.Int64
}

func (s *slowdown) note(part float64, now int64) {
	s.part.Store(math.Float64bits(part))
	s.until.Store(now + int64(backgroundLag))
}

func (s *slowdown) at(now int64) float64 {
	if now >= s.until.Load() {
		return 1
	}
	return max(math.Float64frombits(s.part.Load()), leastBackgroundPart)
}

// BackgroundPart returns the part of its full speed at which the node's background work should run. It is 1 unless heavy work is being slowed for the
// sake of light work.
func (g *Governor) BackgroundPart() float64 { return g.cpu.pace.slowed.at(g.now()) }

// BackgroundPart is like Governor.BackgroundPart for work that only this consumer causes.
func (c *Consumer) BackgroundPart() float64 { return c.slowed.at(c.gov.now()) }

// NoteSlowWorker slows background work while another process computes for the consumer, whose time is charged only afterward.
func (c *Consumer) NoteSlowWorker() {
	p := &c.gov.cpu.pace
	if first := p.first.Load(); first != 0 {
		p.slowed.note(math.Float64frombits(first), c.gov.now())
	}
}

// WorkerPart returns the part of the time for which another process may compute for the consumer.
func (c *Consumer) WorkerPart() float64 {
	if !c.crowdsAt(c.gov.now()) {
		return 1
	}
	_, limits := c.Group()
	part := max(math.Float64frombits(c.gov.cpu.pace.first.Load()), leastPace*float64(limits.CPUWeight)/DefaultWeight)
	return min(max(part*float64(c.gov.cfg.Processors), leastBackgroundPart), 1)
}
