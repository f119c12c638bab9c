package main

import (
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/resource"
)

// With several processors, each goroutine that becomes ready wakes a thread, which searches for more work before it sleeps again. That is a
// quarter of the CPU time of a node that handles small batches, and most of an idle one's. A node under a light load therefore has one processor.

const (
	// A node gets one processor after it has used less than lightShare of one for lightFor.
	lightFor, lightShare = time.Second, 0.45
	// It gets all back when it uses more than heavyShare for that long, or more than burstShare for burstFor.
	heavyShare           = 0.55
	burstFor, burstShare = 20 * time.Millisecond, 0.85
	// idleTicks is the least time between the ticks of an idle cluster.
	idleTicks = 300 * time.Millisecond
)

// processors decides whether a node has one processor. It is not safe for concurrent use.
type processors struct {
	used func() time.Duration // the CPU time of the process

	one         bool
	idle        bool // the last two ticks were idleTicks apart
	last        time.Time
	burst, load cpuSample // the beginnings of the short and the long measurement
}

type cpuSample struct {
	at   time.Time
	used time.Duration
}

// shareSince returns the part of one processor that was used since an earlier sample.
func (s cpuSample) shareSince(earlier cpuSample) float64 {
	return float64(s.used-earlier.used) / float64(s.at.Sub(earlier.at))
}

// tick is called for each tick of the cluster, and reports whether one processor is enough. parallel reports work that could use more.
func (p *processors) tick(now time.Time, parallel bool) (one bool) {
	wasIdle := p.idle
	p.idle, p.last = now.Sub(p.last) >= idleTicks, now
	// The size of the work that ends an idle period is not known yet.
	wake := parallel || wasIdle && !p.idle || p.load.at.IsZero()
	if now.Sub(p.burst.at) < burstFor && !(wake && p.one) {
		return p.one
	}
	sample := cpuSample{now, p.used()}
	switch {
	case wake || sample.shareSince(p.burst) > burstShare:
		p.one, p.load = false, sample
	case now.Sub(p.load.at) >= lightFor:
		share := sample.shareSince(p.load)
		p.one, p.load = share < lightShare || p.one && share < heavyShare, sample
	}
	p.burst = sample
	return p.one
}

// paceProcessors returns the function for node.Config.OnTick.
//
// While the node is contended, it has some spare processors. Package resource keeps heavy work off them, so appends and light
// reads find a free processor, and the operating system, unlike Go, lets a thread that wakes go ahead of one that computes.
func paceProcessors() func(time.Time, *resource.Governor) {
	all, given := runtime.GOMAXPROCS(0), os.Getenv("GOMAXPROCS") != ""
	one, spare := false, false
	apply := func() {
		switch {
		case spare:
			runtime.GOMAXPROCS(all + max(2, all/4))
		case one:
			runtime.GOMAXPROCS(1)
		case given:
			runtime.GOMAXPROCS(all)
		default:
			runtime.SetDefaultGOMAXPROCS() // as many as the container may use by now
		}
	}
	p := &processors{used: processorTime}
	adapts := all > 1 && p.used() > 0 // the time is not known on every system
	return func(now time.Time, g *resource.Governor) {
		contended := g.Contended()
		if light := adapts && p.tick(now, contended || g.Parallel()); light != one || contended != spare {
			one, spare = light, contended
			apply()
		}
	}
}

// tuneRuntime returns a node.Config.OnTick that adapts the number of processors and the collector to the node's load.
func tuneRuntime() func(time.Time, *resource.Governor) {
	var shared atomic.Bool
	var sharedUntil time.Time
	paceCollector(&shared)
	setProcessors := paceProcessors()
	return func(now time.Time, g *resource.Governor) {
		if g.BackgroundPart() < 1 {
			sharedUntil = now.Add(sharedGarbageTime)
		}
		shared.Store(now.Before(sharedUntil))
		setProcessors(now, g)
	}
}
