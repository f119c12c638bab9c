package javascript

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/resource"
)

// measurementAge is how long a measurement of the workers is reused.
const measurementAge = 4 * time.Millisecond

// live has all workers of this process, running or idle.
var live processSet

// WorkerBytes returns the memory of all workers, or 0 if the operating system does not report it. It is cheap.
func WorkerBytes() int64 { return live.size() }

// WorkerCPU returns the CPU time of all workers, including those that have exited.
func WorkerCPU() time.Duration {
	live.mu.Lock()
	pids, total := slices.Clone(live.pids), live.exitedCPU
	live.mu.Unlock()
	for _, pid := range pids {
		total += resource.ProcessCPU(pid)
	}
	return total
}

// processSet measures the memory of some processes. It is safe for concurrent use.
type processSet struct {
	count atomic.Int64 // of pids, so that a node without workers takes no lock

	mu       sync.Mutex
	pids     []int
	bytes    int64
	measured time.Time

	exitedCPU time.Duration
}

func (s *processSet) add(pid int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pids = append(s.pids, pid)
	s.count.Add(1)
}

func (s *processSet) remove(pid int, cpu time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exitedCPU += cpu
	s.pids, s.measured = slices.DeleteFunc(s.pids, func(p int) bool { return p == pid }), time.Time{}
	s.count.Add(-1)
}

func (s *processSet) size() int64 {
	if s.count.Load() == 0 {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.measured) > measurementAge {
		s.bytes, s.measured = 0, time.Now()
		for _, pid := range s.pids {
			s.bytes += resource.PrivateBytes(pid)
		}
	}
	return s.bytes
}
