package main

import (
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/resource"
)

// While any of a process's threads is awake, another one of Go's runtime looks every 20 µs what the others do, unless there is one processor, and each goroutine that
// becomes ready wakes a thread to look for more. A node at rest is awake for some 100 µs with each tick, and most of that was such looks. So it has one processor then.

const (
	stillTicks = 300 * time.Millisecond // between two ticks, at least, while a cluster rests
	stillFor   = 5                      // such ticks in a row until the node has one processor
	stillShare = 10                     // of one processor's time, in percent, is more than a node uses at rest
)

// processors says how many a node uses. Not safe for concurrent use.
type processors struct {
	set    func(one bool)
	used   func() time.Duration // processor time of the process
	last   time.Time            // the last tick
	before time.Duration        // used, then
	still  int                  // ticks in a row
}

// tick hears of each tick of the cluster. They follow each other quickly as soon as somebody appends, reads or waits; other work shows in the time that it takes.
func (p *processors) tick(now time.Time) {
	since := now.Sub(p.last)
	p.last = now
	if since < stillTicks {
		p.wake()
		return
	}
	used := p.used()
	busy := (used-p.before)*100 > since*stillShare
	p.before = used
	if busy {
		p.wake()
	} else if p.still++; p.still == stillFor {
		p.set(true)
	}
}

func (p *processors) wake() {
	if p.still >= stillFor {
		p.set(false)
	}
	p.still = 0
}

// paceProcessors returns the function for node.Config.OnTick.
//
// While the node is contended, it has some spare processors. Package resource keeps heavy work off them, so appends and light
// reads find a free processor, and the operating system, unlike Go, lets a thread that wakes go ahead of one that computes.
func paceProcessors() func(now time.Time, contended bool) {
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
	p := &processors{used: processorTime, set: func(resting bool) { one = resting; apply() }}
	rests := all > 1 && p.used() > 0 // the time is not known on every system
	return func(now time.Time, contended bool) {
		if contended != spare {
			spare = contended
			apply()
		}
		if rests {
			p.tick(now)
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
		setProcessors(now, g.Contended())
	}
}
