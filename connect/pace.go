package connect

import (
	"cmp"
	"sync"
	"time"
)

const (
	// firstStep is the size of the first step and, unless it times out, of the smallest.
	// stepGrowth bounds the growth from one step to the next.
	firstStep, stepGrowth = 16, 16
	// stepTime is how much longer than the fastest step a step should take, unless that is itself very slow.
	stepTime = 3 * time.Second
)

// Pace limits the rows that a sink has outstanding to what its target processes in a few seconds. A slow target then answers regularly, and an interruption
// repeats little. The zero value is ready, and the methods are safe for concurrent use.
type Pace struct {
	// Eager makes steps as large as possible until one has timed out.
	Eager bool

	mu      sync.Mutex
	limit   int
	ceiling int           // keeps the limit below a size that has timed out; 0 if none has
	latency time.Duration // of the fastest step; smaller steps would not shorten it
}

// Limit returns the size of the next step, which does not exceed most.
func (p *Pace) Limit(most int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Eager && p.ceiling == 0 {
		return most
	}
	return min(cmp.Or(p.limit, firstStep), most)
}

// Observe records how long the target took for a number of rows.
func (p *Pace) Observe(rows int, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	took = max(took, time.Microsecond)
	if p.limit = cmp.Or(p.limit, firstStep); p.limit <= firstStep || took < p.latency {
		p.latency = took
	}
	fits := int(float64(rows) * min(float64(p.latency+max(stepTime, p.latency/4))/float64(took), stepGrowth))
	if fits < rows || fits > p.limit {
		p.limit = max(fits, firstStep)
	}
	if p.ceiling > 0 && p.limit > p.ceiling {
		p.limit = p.ceiling
		p.ceiling += 1 + p.ceiling/64 // the target may have become faster
	}
}

// TimedOut records that the target did not answer in time for a number of rows.
func (p *Pace) TimedOut(rows int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit, p.ceiling = max(rows/stepGrowth, 1), max(rows/4, 1)
}
