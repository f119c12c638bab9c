package memory

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/internal/yield"
)

// Budget accounts for the working memory of all views on a node. It is safe for concurrent use.
type Budget struct {
	tickLimit, scratchLimit int64
	buffers                 *buffer.Pool

	ticks     atomic.Int64  // bytes
	scratch   atomic.Int64  // bytes
	largeTick chan struct{} // full while a target ends a large tick; see AwaitTurn
	aborted   atomic.Bool
}

// MinPooled is the smallest buffer that operators take from the shared pool, in bytes.
const MinPooled = 64 << 10

// ScratchIdle is how long a source or target keeps its scratch memory without work.
const ScratchIdle = 5 * time.Second

// abortPoll is how often a tick that waits for its turn checks whether it was aborted.
const abortPoll = 50 * time.Millisecond

// NewBudget returns a budget with limits for ticks in progress and for scratch memory. A quarter of the latter goes to Buffers.
func NewBudget(tickBytes, scratchBytes int64) *Budget {
	shared, least := scratchBytes/4, MinPooled
	if invariants.Enabled { // tests have small ticks
		least = 1
	}
	return &Budget{tickLimit: tickBytes, scratchLimit: scratchBytes - shared, buffers: buffer.NewPool(least, shared), largeTick: make(chan struct{}, 1)}
}

// Buffers returns the pool in which operators keep large values during a tick.
func (b *Budget) Buffers() *buffer.Pool { return b.buffers }

// AddScratch counts scratch memory, or releases it if bytes is negative. If the total is then over the limit, the caller should free its own.
func (b *Budget) AddScratch(bytes int64) (over bool) { return b.scratch.Add(bytes) > b.scratchLimit }

// ScratchLimit returns the limit of AddScratch, in bytes.
func (b *Budget) ScratchLimit() int64 { return b.scratchLimit }

// ScratchBytes returns the scratch memory in use, including Buffers.
func (b *Budget) ScratchBytes() int64 { return b.scratch.Load() + b.buffers.Bytes() }

// TickBytes returns the memory that ticks in progress hold.
func (b *Budget) TickBytes() int64 { return b.ticks.Load() }

// Abort makes every later Account.Grow fail, so that a stopping node does not wait for long ticks.
func (b *Budget) Abort() { b.aborted.Store(true) }

// NewAccount returns an empty account.
func (b *Budget) NewAccount() Account { return Account{budget: b} }

// Account counts the memory of the tick that one task is processing. It is not safe for concurrent use.
type Account struct {
	budget *Budget
	held   int64
	told   int64 // of held, what the budget counts
	turn   yield.Turn

	ending bool // all rows of the tick have arrived, so it ends without help from other tasks
	alone  bool // it occupies Budget.largeTick
}

// AwaitTurn makes large ticks end one at a time while memory is short. Ending a tick multiplies what it holds, and storing the result
// frees all of it. AwaitTurn returns early once abort is set or the budget is aborted.
func (a *Account) AwaitTurn(abort *atomic.Bool) {
	most := a.budget.tickLimit
	if !a.ending || a.alone || a.held <= most/32 || a.budget.ticks.Load() <= most/2 {
		return
	}
	poll := time.NewTicker(abortPoll)
	defer poll.Stop()
	for !a.alone && !abort.Load() && !a.budget.aborted.Load() {
		select {
		case a.budget.largeTick <- struct{}{}:
			a.alone = true
		case <-poll.C:
		}
	}
}

// EndTurn lets the next large tick end. It is called after the result has been stored.
func (a *Account) EndTurn() {
	if a.alone {
		a.alone = false
		<-a.budget.largeTick
	}
}

// leastHeld is from how many bytes on a tick counts: for small ones the workers would contend for the sum all the time.
const leastHeld = 4 << 10

// Grow counts more bytes for the named view. It returns Exhausted if all ticks together exceed the limit and this one holds over an
// eighth of it, and Canceled after Budget.Abort.
func (a *Account) Grow(view string, more int64) error {
	if a.budget.aborted.Load() {
		return fault.New(fault.Canceled, "the node is stopping")
	}
	a.turn.Step()
	most := a.budget.tickLimit
	if a.held += more; more == 0 || a.held < min(leastHeld, most/8) {
		return nil
	}
	more, a.told = a.held-a.told, a.held
	if a.budget.ticks.Add(more) > most && a.held > most/8 {
		return fault.SQL(fault.Exhausted, "54000", "view %q produced too many rows in one tick: the node's limit is %d MiB (a share of --memory); join or expand "+
			"fewer rows, or aggregate them in the same view", view, most>>20)
	}
	return nil
}

// Free releases the account's bytes when the tick has ended or was abandoned.
func (a *Account) Free() {
	if a.told != 0 {
		a.budget.ticks.Add(-a.told)
	}
	a.held, a.told, a.ending = 0, 0, false
	a.turn.End()
}

// InputComplete records that all rows of the tick have arrived. Only then may the tick wait for its turn, because it depends on no other task.
func (a *Account) InputComplete() { a.ending = true }

// Yield lets other goroutines run if the task has run for long.
func (a *Account) Yield() { a.turn.Check() }
