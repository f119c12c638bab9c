package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

// By itself Go's collector runs when the heap has doubled. What it takes then depends on the memory that has pointers, and most of what a node
// keeps has none: state of views, rows, batches. So a node with much of that may have less garbage for the same work, and needs fewer fresh pages.

const (
	// leastGarbage is how much garbage a node may have in any case, in bytes, unless its heap is smaller than that.
	leastGarbage = 64 << 20
	// sharedGarbage is the same while heavy work is slowed for light work, which each collection delays. The memory limit still applies.
	sharedGarbage = 256 << 20
	// sharedGarbageTime is how long that lasts after the heavy work. Such work tends to return, and releasing and regaining the memory causes delays too.
	sharedGarbageTime = time.Minute
	// collectorPause is the time between two collections of a node that makes garbage faster: each takes some 10 ms of a processor.
	collectorPause = 100 * time.Millisecond
)

// collectorPercent is the garbage that may gather until the collector runs, in percent of what is in use: live bytes, of which the collector
// looks at scanned, while perSecond bytes are allocated. It is more than Go's 100 only if shared is set.
func collectorPercent(live, scanned uint64, perSecond float64, shared bool) int {
	garbage := max(max(leastGarbage, uint64(perSecond*collectorPause.Seconds()))+2*scanned, live/8)
	if shared && live > 0 && min(live, garbage) < sharedGarbage {
		return int(100 * sharedGarbage / live)
	}
	if live <= garbage {
		return 100
	}
	return int(100 * garbage / live)
}

// paceCollector sets the collector's percentage after each of its runs, unless the user has set one.
func paceCollector(shared *atomic.Bool) {
	if os.Getenv("GOGC") == "" {
		awaitCollection(&collection{at: time.Now()}, shared)
	}
}

// collection is garbage from the beginning: its finalizer runs after the next collection. It has what was known at the last one.
type collection struct {
	at        time.Time
	allocated uint64
}

func awaitCollection(last *collection, shared *atomic.Bool) {
	runtime.SetFinalizer(last, func(last *collection) {
		figures := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/gogc:percent"}, {Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(figures)
		now := &collection{time.Now(), figures[3].Value.Uint64()}
		perSecond := float64(now.allocated-last.allocated) / max(now.at.Sub(last.at), time.Millisecond).Seconds()
		is, want := int(figures[2].Value.Uint64()), collectorPercent(figures[0].Value.Uint64(), figures[1].Value.Uint64(), perSecond, shared.Load())
		if want > is+is/8 || want < is-is/8 { // setting it stops the world
			debug.SetGCPercent(want)
		}
		awaitCollection(now, shared)
	})
}
