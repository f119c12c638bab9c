package resource

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// heapSlack is how far live data may exceed Config.HeapBytes. It is a part of the margin that the manual asks for above --memory.
	heapSlack = 32 << 20
	// heapCheckBytes is the size of a task's buffers from which their growth is checked against the heap.
	heapCheckBytes = 2 << 20
	// minGarbage is the least growth of the heap that is worth an early collection.
	minGarbage = 16 << 20
	// evictionWait bounds how long a task waits for the memory of a consumer that it has stopped.
	evictionWait = time.Second
)

// heapGuard measures the Go heap. The accounts are estimates, and their limits assume that the other parts of the budget are not all full at once.
type heapGuard struct {
	mu      sync.Mutex   // held during a forced collection, which thereby also holds up the other large tasks
	settled atomic.Int64 // bytes that the heap needed, with the caller's headroom, when a forced collection last found nobody to stop
	watched atomic.Pointer[workerSize]
}

// heapSize is the state of the Go heap, in bytes.
type heapSize struct {
	objects int64 // including garbage
	live    int64 // as the last collection found
	goal    int64 // by which the next collection should have ended
}

func readHeap() heapSize {
	samples := [...]metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	metrics.Read(samples[:])
	return heapSize{int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64()), int64(samples[2].Value.Uint64())}
}

// fits reports whether a heap of some size may grow by headroom. The workers have a slack of their own, and beyond it count as part of the heap. The
// heap gets twice the slack while the node as a whole has room, because the stores are not using their part. On a small node, that decides whether a
// view can process the largest transaction that the node accepts.
func (g *Governor) fits(heap, headroom int64) bool {
	over, workers := heap+headroom-g.cfg.HeapBytes, g.workerBytes()
	if over+max(workers-heapSlack, 0) <= heapSlack {
		return true
	}
	if over > 2*heapSlack {
		return false
	}
	resident, known := ResidentBytes()
	return known && resident+workers+headroom <= g.cfg.ProcessBytes+2*heapSlack
}

// checkHeap stops the largest consumer unless the heap has room for headroom more bytes. baseline, if not 0, is the live heap when c's task began,
// which reveals memory that the task has not reported.
func (g *Governor) checkHeap(c *Consumer, headroom, baseline int64) error {
	if g.cfg.HeapBytes == 0 || !g.needsCollection(c, headroom) {
		return nil
	}
	for until := time.Now().Add(evictionWait); ; {
		victim := g.relieveHeap(c, headroom, baseline)
		if victim == nil || victim == c {
			return c.Stopped()
		}
		for victim.held.Load() > g.cfg.HeapBytes/64 && c.Err() == nil && time.Now().Before(until) {
			time.Sleep(time.Millisecond)
		}
		// The victim's memory is only garbage so far, and other tasks have waited for it too.
		if time.Now().After(until) || !g.critical(readHeap().objects+headroom) {
			return c.Stopped()
		}
	}
}

// critical reports whether a heap of some size leaves too little of the margin for the allocations between two checks.
func (g *Governor) critical(heap int64) bool { return heap > g.cfg.HeapBytes+2*heapSlack }

// relieveHeap collects the garbage. If that is not enough, it stops a consumer and returns it.
func (g *Governor) relieveHeap(c *Consumer, headroom, baseline int64) *Consumer {
	g.heap.mu.Lock()
	defer g.heap.mu.Unlock()
	if c.Err() != nil || !g.needsCollection(c, headroom) {
		return nil
	}
	if g.workerBytes() > heapSlack {
		debug.FreeOSMemory() // other processes cannot use the heap's free pages
	} else {
		runtime.GC()
	}
	live := readHeap().live
	if g.fits(live, headroom) {
		g.heap.settled.Store(0)
		return nil
	}
	unreported := int64(0)
	if baseline > 0 {
		unreported = live - baseline
	}
	watched := g.heap.watched.Load()
	if live+headroom > g.cfg.HeapBytes+heapSlack { // the heap is too large even without that worker
		watched = nil
	}
	victim, err := g.largestOnHeap(c, live, unreported, watched)
	if victim == nil { // the node needs the memory for something else, such as thousands of views
		g.heap.settled.Store(live + headroom)
		return nil
	}
	victim.evict(err)
	return victim
}

// grewHeap reports whether c is a statement since whose first check the live heap has grown much. Each statement has buffers outside its
// account, so many of them can fill the heap although none is large.
func (c *Consumer) grewHeap(live int64) bool {
	return c.spec.Kind == Statement && !c.spec.Protected && live-c.firstHeap.Load() > heapSlack
}

// needsCollection reports whether a collection is needed to know that headroom more bytes fit, or to protect light work from c's garbage.
//
// A busy consumer that keeps allocating during a collection drives the heap past its goal, and Go then stalls every goroutine that allocates until
// the collection ends. The consumer therefore starts it earlier than Go would, and waits for it.
func (g *Governor) needsCollection(c *Consumer, headroom int64) bool {
	h, now := readHeap(), g.now()
	if c.firstHeap.Load() == 0 {
		c.firstHeap.Store(h.live)
	}
	if c.busyAt(now) && c.sharedAt(now) && h.objects-h.live > max((h.goal-h.live)*3/5, minGarbage) {
		return true
	}
	return h.objects+headroom > g.heap.settled.Load()+g.cfg.HeapBytes/16 && !g.fits(h.objects, headroom)
}

// largestOnHeap returns the consumer whose end would free the most memory, and its error. It returns nil if none is large.
func (g *Governor) largestOnHeap(c *Consumer, live, unreported int64, watched *workerSize) (*Consumer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var victim *Consumer
	most := g.cfg.HeapBytes / 16
	if g.critical(live) {
		most /= 4
	}
	for o := range g.notable {
		if held := o.held.Load(); held > most && !o.spec.Protected {
			victim, most = o, held
		}
	}
	if watched != nil && watched.bytes > most {
		victim = watched.owner
	}
	if victim == nil && unreported > g.cfg.HeapBytes/4 && !c.spec.Protected && g.Held(View)+g.Held(Statement) < unreported/4 {
		victim = c
	}
	if victim == nil && g.critical(live) && c.grewHeap(live) {
		victim = c
	}
	if victim == nil {
		return nil, nil
	}
	return victim, outOfMemory(victim)
}

// outOfMemory returns the error of a consumer that the guard stops. The caller holds the governor's lock.
func outOfMemory(c *Consumer) error {
	if c.spec.Kind == View {
		return viewTooLarge(c, "it was the largest consumer when the node's memory ran out (--memory)")
	}
	return fault.SQL(fault.Exhausted, "53200", "the statement was the largest consumer when the node's memory ran out (--memory); filter or aggregate more").
		WithReason(ReasonQueryMemory).WithRetryAfter(RetryAfter)
}
