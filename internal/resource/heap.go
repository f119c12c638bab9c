package resource

import (
	"bytes"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

const (
	// heapSlack is how far live data may exceed Config.HeapBytes. It is a part of the margin that the manual asks for above --memory.
	heapSlack = 32 << 20
	// processSlack is how far the node and a large JavaScript worker together may exceed Config.ProcessBytes. The rest of the margin is for the other
	// workers, and for what is allocated between two checks.
	processSlack = 96 << 20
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
	outside atomic.Pointer[reservation]
}

// reservation is memory that another process may use for a consumer.
type reservation struct {
	owner *Consumer
	bytes int64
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

// ResidentBytes returns the process's resident memory, if the operating system reports it.
func ResidentBytes() (int64, bool) {
	text, _ := os.ReadFile("/proc/self/statm") // in pages: total, resident, ...
	fields := bytes.Fields(text)
	if len(fields) < 2 {
		return 0, false
	}
	pages, err := strconv.ParseInt(string(fields[1]), 10, 64)
	return pages * int64(os.Getpagesize()), err == nil
}

// fits reports whether a heap of some size may grow by headroom. The heap gets twice the slack while the process as a whole has room, because the
// stores are not using their part. On a small node, that decides whether a view can process the largest transaction that the node accepts.
func (g *Governor) fits(heap, headroom int64) bool {
	over, outside := heap+headroom-g.cfg.HeapBytes, g.heap.outside.Load()
	if over <= heapSlack && outside == nil || over > 2*heapSlack {
		return over <= heapSlack
	}
	resident, known := ResidentBytes()
	switch {
	case !known:
		return over <= heapSlack
	case outside != nil:
		return resident+headroom+outside.bytes <= g.cfg.ProcessBytes+processSlack
	}
	return resident+headroom <= g.cfg.ProcessBytes+2*heapSlack
}

// Reserve makes room for the memory of another process that works for the task, until release is called. It may stop the largest consumer, and
// fails if that is the task's own. There must be at most one reservation at a time.
func (m *Meter) Reserve(bytes int64) (release func(), err error) {
	c := m.claim.Consumer
	c.gov.heap.outside.Store(&reservation{c, bytes})
	return func() { c.gov.heap.outside.Store(nil) }, c.gov.checkHeap(c, 0, 0)
}

// checkHeap stops the largest consumer unless the heap has room for headroom more bytes. baseline, if not 0, is the live heap when c's task began,
// which reveals memory that the task has not reported.
func (g *Governor) checkHeap(c *Consumer, headroom, baseline int64) error {
	if g.cfg.HeapBytes == 0 || !g.needsCollection(c, headroom) {
		return nil
	}
	victim := g.relieveHeap(c, headroom, baseline)
	if victim == nil || victim == c {
		return c.Stopped()
	}
	for until := time.Now().Add(evictionWait); victim.held.Load() > g.cfg.HeapBytes/32 && c.Err() == nil && time.Now().Before(until); {
		time.Sleep(time.Millisecond)
	}
	return c.Stopped()
}

// relieveHeap collects the garbage. If that is not enough, it stops a consumer and returns it.
func (g *Governor) relieveHeap(c *Consumer, headroom, baseline int64) *Consumer {
	g.heap.mu.Lock()
	defer g.heap.mu.Unlock()
	if c.Err() != nil || !g.needsCollection(c, headroom) {
		return nil
	}
	outside := g.heap.outside.Load()
	if outside != nil {
		debug.FreeOSMemory() // another process cannot use the heap's free pages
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
	if live+headroom > g.cfg.HeapBytes+heapSlack { // the heap is too large even without the other process
		outside = nil
	}
	victim, err := g.largestOnHeap(c, unreported, outside)
	if victim == nil { // the node needs the memory for something else, such as thousands of views
		g.heap.settled.Store(live + headroom)
		return nil
	}
	victim.evict(err)
	return victim
}

// needsCollection reports whether a collection is needed to know that headroom more bytes fit, or to protect light work from c's garbage.
//
// A busy consumer that keeps allocating during a collection drives the heap past its goal, and Go then stalls every goroutine that allocates until
// the collection ends. The consumer therefore starts it earlier than Go would, and waits for it.
func (g *Governor) needsCollection(c *Consumer, headroom int64) bool {
	h, now := readHeap(), g.now()
	if c.busyAt(now) && c.sharedAt(now) && h.objects-h.live > max((h.goal-h.live)*3/5, minGarbage) {
		return true
	}
	return h.objects+headroom > g.heap.settled.Load()+g.cfg.HeapBytes/16 && !g.fits(h.objects, headroom)
}

// largestOnHeap returns the consumer whose end would free the most memory, and its error. It returns nil if none is large.
func (g *Governor) largestOnHeap(c *Consumer, unreported int64, outside *reservation) (*Consumer, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	var victim *Consumer
	most := g.cfg.HeapBytes / 16
	for o := range g.notable {
		if held := o.held.Load(); held > most && !o.spec.Protected {
			victim, most = o, held
		}
	}
	if victim != nil && outside != nil && outside.bytes > most && !outside.owner.spec.Protected {
		victim = outside.owner
	}
	if victim == nil && unreported > g.cfg.HeapBytes/4 && !c.spec.Protected && g.Held(View)+g.Held(Statement) < unreported/4 {
		victim = c
	}
	switch {
	case victim == nil:
		return nil, nil
	case victim.spec.Kind == View:
		return victim, viewTooLarge(victim, "it was the largest consumer when the node's memory ran out (--memory)")
	}
	return victim, fault.SQL(fault.Exhausted, "53200", "the statement was the largest consumer when the node's memory ran out (--memory); filter or aggregate more").
		WithReason(ReasonQueryMemory).WithRetryAfter(RetryAfter)
}
