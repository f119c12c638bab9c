package storage

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// waitingStore has one compaction that waits until it is scheduled.
type waitingStore struct {
	optional bool
	allowed  int
	began    atomic.Bool
}

func (w *waitingStore) GetAllowedWithoutPermission() int { return w.allowed }

func (w *waitingStore) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	return !w.began.Load(), pebble.WaitingCompaction{Optional: w.optional}
}

func (w *waitingStore) Schedule(pebble.CompactionGrantHandle) bool { return !w.began.Swap(true) }

func TestCompactionsOfTombstonesAreRationed(t *testing.T) {
	for _, c := range []struct {
		name       string
		last       pebble.CompactionInfo
		next       *waitingStore
		wantsDelay time.Duration
	}{
		{"optional", pebble.CompactionInfo{Reason: "tombstone-density", Duration: time.Second}, &waitingStore{optional: true, allowed: 1}, 100 * time.Second},
		{"after a long one", pebble.CompactionInfo{Reason: "tombstone-density", Duration: time.Hour}, &waitingStore{optional: true, allowed: 1}, maxDeferral},
		{"necessary", pebble.CompactionInfo{Reason: "tombstone-density", Duration: time.Second}, &waitingStore{allowed: 1}, 0},
		{"before a manual one", pebble.CompactionInfo{Reason: "tombstone-density", Duration: time.Second}, &waitingStore{optional: true, allowed: 2}, 0},
		{"after another kind", pebble.CompactionInfo{Reason: "default", Duration: time.Second}, &waitingStore{optional: true, allowed: 1}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			scheduler, start := newCompactions(), time.Now()
			scheduler.Register(1, c.next)
			defer scheduler.Unregister()
			c.next.began.Store(true) // nothing waits when the last compaction ends
			_, last := scheduler.TrySchedule()
			scheduler.noteEnd(c.last)
			last.Done()
			synctest.Wait()
			c.next.began.Store(false)
			if granted, handle := scheduler.TrySchedule(); granted {
				c.next.Schedule(handle)
			}
			for synctest.Wait(); !c.next.began.Load() && time.Since(start) < time.Hour; synctest.Wait() {
				time.Sleep(lookEvery)
			}
			if delay := time.Since(start); delay != c.wantsDelay {
				t.Errorf("%s: the compaction began after %v, want %v", c.name, delay, c.wantsDelay)
			}
		})
	}
}

// Other optional compactions, such as those of blob files, come after all that tombstones cause.
func TestWaitingCompactionPrecedesPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scheduler, next := newCompactions(), &waitingStore{optional: true, allowed: 1}
		scheduler.Register(1, next)
		defer scheduler.Unregister()
		_, last := scheduler.TrySchedule()
		scheduler.noteEnd(pebble.CompactionInfo{Reason: "tombstone-density", Duration: time.Second})
		if last.Done(); !next.began.Load() {
			t.Error("the waiting compaction was deferred")
		}
	})
}
