package scheduler

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// workMemory is after how long the shares of a task's time have forgotten two thirds of what was before.
const workMemory = 3 * time.Second

// doing is the state of a task: idle, queued or running.
type doing int

const (
	doesNothing doing = iota // there is nothing to do, or no room for what would come of it
	doesWait                 // it is ready, and all workers have others
	doesWork
)

// workTime measures how long a task runs, and its share of the last seconds in each state. It is kept with three readings of the clock for
// each piece of work, and is right in the middle of one too, which may take minutes.
type workTime struct {
	all *atomic.Int64 // of the task's view, nanoseconds: what its tasks have worked, those that are gone too; nil: nobody asks. Immutable

	mu    sync.Mutex
	doing doing
	since time.Time // up to which all is counted
	total time.Duration
	share [doesWork + 1]float64 // of the last seconds
}

// change notes that the task does something else from now on.
func (w *workTime) change(to doing, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(now)
	w.doing = to
}

// count counts the time since the last call. Called with mu held.
func (w *workTime) count(now time.Time) {
	took := now.Sub(w.since)
	switch {
	case w.since.IsZero():
		took = 0
	case took < 0:
		return // somebody has counted since the clock was read
	}
	w.since = now
	if w.doing == doesWork {
		w.total += took
		if w.all != nil {
			w.all.Add(int64(took))
		}
	}
	passed := took.Seconds() / workMemory.Seconds()
	keeps := 1 - passed
	if passed > 1e-3 { // below that it is the same, and pieces are small
		keeps = math.Exp(-passed)
	}
	for i := range w.share {
		w.share[i] *= keeps
	}
	w.share[w.doing] += 1 - keeps
}

// waits is how long the task has been ready without a worker, at least since it was counted last.
func (w *workTime) waits() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.doing != doesWait {
		return 0
	}
	return time.Since(w.since)
}

// UpdateBusy adds the elapsed time of a piece that is still running to Group.Busy.
func (t *TaskState) UpdateBusy() {
	w := &t.work
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.doing == doesWork {
		w.count(time.Now())
	}
}

// AddUsage adds the task's running and waiting time to the statistics of its stage, and to part if that is not nil.
func (t *TaskState) AddUsage(stage *internalv1.StageStats, p ids.PartitionID, part *internalv1.StagePartition) {
	w := &t.work
	w.mu.Lock()
	defer w.mu.Unlock()
	w.count(time.Now())
	busy, waiting := w.share[doesWork], w.share[doesWait]
	stage.BusyUs += uint64(w.total.Microseconds())
	stage.Busy += busy
	stage.Waiting += waiting
	if busy+waiting > stage.Busiest {
		stage.Busiest, stage.BusiestPartition = busy+waiting, uint32(p)
	}
	if part != nil {
		part.Busy += busy
		part.Waiting += waiting
	}
}
