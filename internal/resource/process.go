package resource

import (
	"bytes"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"time"
)

const (
	// processSlack is how far the node and its workers together may exceed Config.ProcessBytes while a worker is watched. The rest of the margin is for
	// what they allocate between two measurements.
	processSlack = 104 << 20
	// watchInterval is the time between those measurements.
	watchInterval = 5 * time.Millisecond
)

// workerSize is one measurement of a process that computes for a consumer.
type workerSize struct {
	owner *Consumer
	bytes int64
}

// ResidentBytes returns the process's resident memory, if the operating system reports it.
func ResidentBytes() (int64, bool) {
	resident, _, known := readStatm("self")
	return resident, known
}

// PrivateBytes returns the resident memory of a process without its files, which a worker shares with the node. It returns 0 if that is unknown.
func PrivateBytes(pid int) int64 {
	resident, shared, _ := readStatm(strconv.Itoa(pid))
	return resident - shared
}

func readStatm(process string) (resident, shared int64, known bool) {
	text, _ := os.ReadFile("/proc/" + process + "/statm") // in pages: total, resident, shared, ...
	fields := bytes.Fields(text)
	if len(fields) < 3 {
		return 0, 0, false
	}
	size := func(field []byte) int64 {
		pages, _ := strconv.ParseInt(string(field), 10, 64)
		return pages * int64(os.Getpagesize())
	}
	return size(fields[1]), size(fields[2]), true
}

func (g *Governor) workerBytes() int64 {
	if g.cfg.WorkerBytes == nil {
		return 0
	}
	return g.cfg.WorkerBytes()
}

// hasRoom reports whether the node and its workers may grow by more bytes.
func (g *Governor) hasRoom(more int64) bool {
	resident, known := ResidentBytes()
	return !known || resident+g.workerBytes()+more <= g.cfg.ProcessBytes+processSlack
}

// WatchWorker measures a process that computes for the task and may grow to limit bytes, until stop is called. If the node has no room for what the
// process really uses, the task's consumer is stopped. At most one worker may be watched at a time.
func (m *Meter) WatchWorker(pid int, limit int64) (stop func()) {
	c := m.claim.Consumer
	g := c.gov
	if g.cfg.HeapBytes == 0 || c.spec.Protected {
		return func() {}
	}
	if !g.hasRoom(limit) && reclaimableBytes() > minGarbage {
		debug.FreeOSMemory()
	}
	ended := make(chan struct{})
	go func() {
		ticker := time.NewTicker(watchInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ended:
				return
			case <-ticker.C:
				g.checkWorker(&workerSize{c, PrivateBytes(pid)})
			}
		}
	}()
	return func() {
		ended <- struct{}{}
		g.heap.watched.Store(nil)
	}
}

// checkWorker does not collect the garbage first, as checkHeap does, because the worker would continue to grow meanwhile.
func (g *Governor) checkWorker(w *workerSize) {
	g.heap.watched.Store(w)
	if w.bytes <= heapSlack || w.owner.Err() != nil || g.hasRoom(0) {
		return
	}
	g.mu.Lock()
	err := outOfMemory(w.owner)
	g.mu.Unlock()
	w.owner.evict(err)
}

// reclaimableBytes estimates the garbage and the free pages of the heap.
func reclaimableBytes() int64 {
	free := [...]metrics.Sample{{Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(free[:])
	h := readHeap()
	return int64(free[0].Value.Uint64()) + h.objects - h.live
}
