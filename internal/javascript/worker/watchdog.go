package worker

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/millrace/millrace/internal/javascript"
)

// checkInterval is short enough that a script can touch only some tens of megabytes between two checks.
const checkInterval = 5 * time.Millisecond

// runtimeBytes is about what the Go runtime and the packages of the binary need without any script.
const runtimeBytes = 12 << 20

// watchdog ends the process when a request exceeds a limit. Interrupting the interpreter would not stop a built-in function, such as
// a regular expression that backtracks.
type watchdog struct {
	self  process.Process
	limit atomic.Uint64 // of the memory, in bytes
	timer *time.Timer
	done  chan struct{} // a request that is being watched has ended
}

func newWatchdog() *watchdog {
	w := &watchdog{self: process.Process{Pid: int32(os.Getpid())}, done: make(chan struct{})}
	w.timer = time.AfterFunc(time.Hour, w.watch)
	w.timer.Stop()
	return w
}

// guard runs one request. Most requests end before the first check, and cost only a timer.
func (w *watchdog) guard(memory uint64, request func()) {
	if w.limit.Swap(memory) != memory {
		// The garbage collector works harder near this limit, so that garbage does not count against a script.
		debug.SetMemoryLimit(int64(min(memory+runtimeBytes, javascript.MaxMemory/2)))
	}
	w.timer.Reset(checkInterval)
	request()
	if !w.timer.Stop() {
		w.done <- struct{}{}
	}
	// The node watches the memory of a large request only until it has the last reply.
	if memory == javascript.MaxMemory && memoryHeld() > javascript.MaxMemory/4 {
		debug.FreeOSMemory()
	}
}

func (w *watchdog) watch() {
	start := w.cpuTime()
	for {
		if memoryInUse() > min(w.limit.Load()+runtimeBytes, javascript.MaxMemory) {
			os.Exit(javascript.ExitMemory)
		}
		// The limit is CPU time, so that a busy machine does not fail a correct function.
		if w.cpuTime()-start > javascript.MaxCPU {
			os.Exit(javascript.ExitCPU)
		}
		select {
		case <-w.done:
			return
		case <-time.After(checkInterval):
		}
	}
}

// cpuTime returns 0 if the system does not report it. The node's timeout then applies.
func (w *watchdog) cpuTime() time.Duration {
	t, err := w.self.Times()
	if err != nil {
		return 0
	}
	return time.Duration((t.User + t.System) * float64(time.Second))
}

func memoryInUse() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() + samples[1].Value.Uint64()
}

// memoryHeld includes garbage and free pages.
func memoryHeld() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
