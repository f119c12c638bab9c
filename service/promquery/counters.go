package promquery

import (
	"math"
)

// counterFunctions take a decrease for a reset.
var counterFunctions = []string{"rate", "increase", "irate", "resets"}

// counterChain keeps a change between redundant senders from appearing as a reset or a jump of a counter. Their values can disagree because their
// clocks do, or because each has a counter of its own.
type counterChain struct {
	from   *sender // of last
	last   point   // as it was sent
	offset float64 // is added to the values
}

// join adjusts the sample that a sender has just yielded. A native histogram is not adjusted; join returns false to omit it until the senders agree.
func (c *counterChain) join(s *sender, p *point) bool {
	shown, increase, agrees := c.last.value+c.offset, 0.0, true
	if c.from != nil && c.from != s {
		increase, agrees = c.compare(s.points[:s.next])
	}
	switch {
	case p.histogram != 0:
		if !agrees && p.time-c.last.time < lookback {
			return false
		}
	case !agrees:
		c.offset = shown + increase - p.value
	case p.value < c.last.value && p.value < shown:
		c.offset = 0
	case p.value < c.last.value: // the engine would not notice this reset
		c.offset = shown
	}
	c.from, c.last = s, *p
	p.value += c.offset
	return true
}

// compare reports whether a sender's own samples support the step from the chain's last sample to its newest one. It also estimates the increase
// between those two from its samples alone.
func (c *counterChain) compare(own []point) (increase float64, agrees bool) {
	newest := own[len(own)-1]
	later, least, most, reset := newest, 0.0, 0.0, false
	for i := len(own) - 2; i >= 0 && later.time > c.last.time; i-- {
		if p := own[i]; !p.stale() {
			step := counterStep(p, later)
			increase += step * float64(later.time-max(p.time, c.last.time)) / float64(later.time-p.time)
			if p.time >= c.last.time {
				least += step
			}
			later, most, reset = p, most+step, reset || later.value < p.value
		}
	}
	grows := newest.value >= c.last.value
	if later.time > c.last.time { // the sender has begun since, so only the size of a decrease tells a reset from a lag
		return increase, grows || newest.value < c.last.value/2
	}
	const rounding = 1 + 1e-9
	step := counterStep(c.last, newest)
	return increase, (grows || reset) && least <= step*rounding && step <= most*rounding || math.IsNaN(most+c.last.value)
}

// counterStep returns the increase that the engine sees between two samples.
func counterStep(from, to point) float64 {
	if to.value < from.value {
		return to.value
	}
	return to.value - from.value
}
