package storage

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// throttleSlice is how long a throttled flush or compaction works before it rests.
	throttleSlice = 500 * time.Microsecond
	// maxThrottledWork bounds the work that one rest pays for. A longer time was probably spent waiting.
	maxThrottledWork = 5 * time.Millisecond
	// throttledBytes is how much of a value file a throttled store gives to the disk at once. The fsync of an append waits for those bytes.
	throttledBytes = 1 << 20
	// hurrySublevels is the number of layers in level 0 from which nothing is throttled. It is well below stopSublevels.
	hurrySublevels = 12
)

// throttle slows a store's flushes and compactions, which spreads out both their CPU time and their writes. It ends before commits have to wait.
type throttle struct {
	part      atomic.Pointer[func() float64]
	memTable  int64        // bytes
	committed atomic.Int64 // bytes since the last flush began
	deep      atomic.Bool  // level 0 has hurrySublevels
	stalled   atomic.Bool  // commits wait for a free memtable

	// mu is held during a rest. All writers rest together, or those of a table and of its blob file would count each other's rests as work.
	mu     sync.Mutex
	rested time.Time
}

// Throttle makes flushes and compactions work only for a part of the time, as long as the store keeps up. part returns a value above 0 and up to 1.
func (s *Store) Throttle(part func() float64) { s.disk.throttle.part.Store(&part) }

func (t *throttle) currentPart() float64 {
	if get := t.part.Load(); get != nil {
		return (*get)()
	}
	return 1
}

// rest is called after each write of a flush or compaction, and between the parts of a large value.
func (t *throttle) rest(flush bool) {
	part := t.currentPart()
	if part >= 1 || t.deep.Load() || t.stalled.Load() || flush && t.committed.Load() >= t.memTable/2 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if worked := time.Since(t.rested); worked >= throttleSlice {
		time.Sleep(time.Duration(float64(min(worked, maxThrottledWork)) * (1/part - 1)))
		t.rested = time.Now()
	}
}
