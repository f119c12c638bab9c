package memory

import (
	"context"
	"runtime/pprof"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/resource"
)

// ViewLabel is the goroutine label that has the ID of the view being run. It appears in CPU profiles and in the report of a crash.
const ViewLabel = "view"

// abortPoll is how often a tick that waits for its turn checks whether it was aborted.
const abortPoll = 50 * time.Millisecond

// tickGrowth is the factor by which the memory of a tick may grow while it ends, through its result, its state and the batch that stores both.
const tickGrowth = 8

// leastHeld is from how many bytes on a tick counts: for small ones the workers would contend for the sum all the time.
const leastHeld = 4 << 10

// errStopped is the error of work for a view that has been taken down.
var errStopped = fault.New(fault.Canceled, "the view has stopped on this node")

// View is the consumer of one view. It is safe for concurrent use.
type View struct {
	*resource.Consumer
	budget *Budget
	labels context.Context

	onLarge func(bool)
	mu      sync.Mutex // orders the calls of onLarge
	large   atomic.Bool
}

// NewView starts a consumer, which the caller must close. onLarge, if not nil, is called when the view's ticks begin and cease to hold more than a
// quarter of the limit.
func (b *Budget) NewView(ctx context.Context, spec resource.Spec, onLarge func(bool)) *View {
	labels := pprof.WithLabels(context.Background(), pprof.Labels(ViewLabel, strconv.FormatUint(spec.ID, 10)))
	return &View{Consumer: b.governor.Start(ctx, spec), budget: b, labels: labels, onLarge: onLarge}
}

func (v *View) noteSize() {
	isLarge := func() bool { return v.Usage().Memory > v.budget.governor.Limit(resource.View)/4 }
	if v.onLarge == nil || isLarge() == v.large.Load() {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if large := isLarge(); v.large.Swap(large) != large {
		v.onLarge(large)
	}
}

// PartBytes returns the value for operator.Env.PartBytes.
func (v *View) PartBytes() int { return int(max(v.MemoryLimit()/16, 1<<20)) }

// NewAccount returns an empty account.
func (v *View) NewAccount() Account { return Account{view: v, meter: v.NewMeter(v)} }

// Account counts the CPU time of one task, and the memory of the tick that it is processing. It is not safe for concurrent use.
type Account struct {
	view  *View
	meter *resource.Meter
	held  int64
	told  int64 // of held, what the consumer counts

	ending bool // all rows of the tick have arrived, so it ends without help from other tasks
	alone  bool // it occupies Budget.largeTick
}

// Meter returns the task's meter.
func (a *Account) Meter() *resource.Meter { return a.meter }

// Begin starts a piece of work on the calling goroutine, which End must follow.
func (a *Account) Begin(backfill bool) {
	pprof.SetGoroutineLabels(a.view.labels)
	class := resource.Live
	if backfill {
		class = resource.Backfill
	}
	a.meter.Begin(class)
}

// End ends the piece of work.
func (a *Account) End() { a.meter.End() }

// AwaitTurn makes large ticks end one at a time while memory is short. Ending a tick multiplies what it holds, and storing the result
// frees all of it. AwaitTurn returns early once abort is set or the view has stopped.
func (a *Account) AwaitTurn(abort *atomic.Bool) {
	b := a.view.budget
	most := b.governor.Limit(resource.View)
	if !a.ending || a.alone || a.held <= most/32 || b.TickBytes() <= most/tickGrowth {
		return
	}
	if a.meter.End() {
		defer a.meter.Resume()
	}
	poll := time.NewTicker(abortPoll)
	defer poll.Stop()
	for !a.alone && !abort.Load() && a.view.Err() == nil && b.TickBytes() > most/tickGrowth {
		select {
		case b.largeTick <- struct{}{}:
			a.alone = true
		case <-poll.C:
		}
	}
}

// EndTurn lets the next large tick end. It is called after the result has been stored.
func (a *Account) EndTurn() {
	if a.alone {
		a.alone = false
		<-a.view.budget.largeTick
	}
}

// Grow counts more bytes, and lets other work run if that is due. It fails if the view must stop: with Canceled if it has been taken down.
func (a *Account) Grow(more int64) error {
	if a.view.Err() != nil {
		if err := a.view.Stopped(); err != nil {
			return err
		}
		return errStopped
	}
	if a.held += more; a.held-a.told < min(leastHeld, a.view.budget.governor.Limit(resource.View)/8) {
		return a.meter.Step()
	}
	more, a.told = a.held-a.told, a.held
	err := a.view.Grow(more, a.held)
	if a.view.noteSize(); err != nil {
		return err
	}
	return a.meter.Check()
}

// Held returns the bytes that Grow has counted since Free.
func (a *Account) Held() int64 { return a.held }

// Free releases the account's bytes when the tick has ended or was abandoned.
func (a *Account) Free() {
	if a.told != 0 {
		a.view.Shrink(a.told)
		a.view.noteSize()
	}
	a.held, a.told, a.ending = 0, 0, false
}

// InputComplete records that all rows of the tick have arrived. Only then may the tick wait for its turn, because it depends on no other task.
func (a *Account) InputComplete() { a.ending = true }
