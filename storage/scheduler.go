package storage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage/pebblefile"
)

// compactions lets as many compactions of a store run as Pebble allows. It does what Pebble's own ConcurrencyLimitScheduler
// does, but looks whether more may run ten times a second only while some do: an idle node would feel it always. While none
// does, all that Pebble has to compact begins at once, unless it is deferred.
type compactions struct {
	db   pebble.DBForCompaction
	wake chan struct{} // of capacity 1
	done chan struct{}
	task sync.WaitGroup

	failures atomic.Int64 // consecutive compactions that have met damage
	spent    atomic.Int64 // nanoseconds of the compactions that tombstones have caused since the last pause
	// deferUntil is the time before which no optional compaction begins. It is nil until the first pause.
	deferUntil atomic.Pointer[time.Time]

	mu       sync.Mutex
	idle     sync.Cond // not granting
	running  int
	granting bool
	closed   bool
}

func newCompactions() *compactions {
	c := &compactions{wake: make(chan struct{}, 1), done: make(chan struct{})}
	c.idle.L = &c.mu
	return c
}

// lookEvery is how often it is looked whether more compactions may run, while some do.
const lookEvery = 100 * time.Millisecond

// Pebble compacts each table with many tombstones at once, even if that rewrites 40 times its size. Under a stream of deletions, that is every
// flushed table. Optional compactions therefore pause for deferFactor times as long as such compactions took, and at most for maxDeferral.
const (
	deferFactor = 100
	maxDeferral = 5 * time.Minute
	// The pause begins once no compaction is left, because the other optional ones come last and must not starve. It also begins after maxSpent.
	maxSpent = 20 * time.Second
)

// noteEnd receives each compaction that has ended.
func (c *compactions) noteEnd(i pebble.CompactionInfo) {
	if pebblefile.IsForTombstones(i) {
		c.spent.Add(int64(i.Duration))
	}
}

// beginPause defers optional compactions if that is due. The caller holds mu.
func (c *compactions) beginPause() {
	if spent := time.Duration(c.spent.Load()); spent > 0 && c.running == 0 || spent >= maxSpent {
		c.spent.Add(-int64(spent))
		c.deferUntil.Store(new(time.Now().Add(min(deferFactor*spent, maxDeferral))))
	}
}

// defers reports whether optional compactions must wait. A waiting one would delay the manual compactions behind it, but Pebble allows
// more than one compaction while there are such.
func (c *compactions) defers() bool {
	until := c.deferUntil.Load()
	return until != nil && time.Now().Before(*until) && c.db.GetAllowedWithoutPermission() == 1
}

// Register implements pebble.CompactionScheduler.
func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.db = db
	c.task.Go(func() {
		look := time.NewTimer(lookEvery)
		defer look.Stop()
		for {
			select {
			case <-c.wake:
			case <-look.C:
			case <-c.done:
				return
			}
			if c.grant() {
				look.Reset(lookEvery)
			}
		}
	})
}

// Unregister implements pebble.CompactionScheduler: no call of the store is under way when it returns.
func (c *compactions) Unregister() {
	close(c.done)
	c.mu.Lock()
	c.closed = true
	for c.granting {
		c.idle.Wait()
	}
	c.mu.Unlock()
	c.task.Wait()
}

// TrySchedule implements pebble.CompactionScheduler.
func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.running >= c.db.GetAllowedWithoutPermission() {
		return false, nil
	}
	if c.defers() { // only grant can tell whether the compaction is optional
		c.signal()
		return false, nil
	}
	c.running++
	c.signal()
	return true, c
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler: a flush has ended. The store's lock is held.
func (c *compactions) UpdateGetAllowedWithoutPermission() { c.signal() }

func (c *compactions) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Started implements pebble.CompactionGrantHandle.
func (c *compactions) Started() {}

// MeasureCPU implements pebble.CompactionGrantHandle.
func (c *compactions) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats implements pebble.CompactionGrantHandle.
func (c *compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done implements pebble.CompactionGrantHandle: a compaction has ended.
func (c *compactions) Done() {
	if n := c.failures.Load(); n > 0 { // Pebble repeats a failed compaction of level 0 as soon as it may
		select {
		case <-time.After(retry.Backoff{Min: time.Millisecond, Max: 200 * time.Millisecond}.Delay(int(n))):
		case <-c.done:
		}
	}
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	if c.grant() {
		c.signal()
	}
}

// grant lets compactions begin that TrySchedule refused, and reports whether any are running or deferred then. Called without any lock of the store.
func (c *compactions) grant() (busy bool) {
	c.mu.Lock()
	for c.granting {
		c.idle.Wait()
	}
	if c.closed {
		c.mu.Unlock()
		return false
	}
	c.granting = true
	for c.running < c.db.GetAllowedWithoutPermission() {
		c.running++
		c.mu.Unlock()
		waits, next := c.db.GetWaitingCompaction()
		busy = waits && next.Optional && c.defers()
		began := waits && !busy && c.db.Schedule(c)
		c.mu.Lock()
		if !began {
			c.running--
			break
		}
	}
	c.beginPause()
	c.granting = false
	c.idle.Broadcast()
	busy = busy || c.running > 0
	c.mu.Unlock()
	return busy
}
