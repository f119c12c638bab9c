package views

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// target runs a stage with state in one partition and holds its state, its output deltas and, of the last stage, the
// view's rows.
type target struct {
	scheduler.TaskState

	// immutable once its group is made
	rt       *Runtime
	view     *view
	plan     *graph.Target
	p        ids.PartitionID
	group    *group
	loaded   progress.Cut // stored positions that it began with
	since    time.Time    // when it was loaded
	firstNew ids.Tick     // the open tick at that time

	// Immutable too, of a target that lacked state before; see heldTarget.
	lost       []lostInput
	lastResort bool
	recomputed bool // what it had was deleted, to compute it again

	at *progress.Target[delivery] // as its group knows it; guarded by the group's mu

	// mu is held for one tick at a time and comes before the group's. Under it data, applied and cut fit each other: data has all of the ticks up to
	// applied, or the pieces of the history that lie before cut, and nothing else.
	mu        sync.Mutex
	data      *store.Partition // state, rows and output deltas
	frag      *dataflow.Fragment
	applied   ids.Tick
	partial   ids.Tick        // pushed, not ended: data has nothing of it; 0: none
	subTick   ids.Tick        // the last sub-tick with input; see source/bulk.go
	cut       progress.Cut    // to be stored: not after applied
	closed    bool            // nothing is applied or stored any more
	base      bool            // of an earlier stage: data has its output in the history
	counts    dataflow.Counts // late and errors so far
	rowsIn    []int64         // by input
	before    rowCounts       // counts and rowsIn as they were before partial
	rowsOut   int64
	opBase    []uint64         // rows out by operator, of fragments that were dropped
	indexed   *[]store.Index   // the view's indexes as data has them
	writer    *shipping.Writer // commits and ships the flushes
	arrivals  uint64           // of the group, when the positions were stored
	dirtyFrom time.Time        // since when something isn't stored; zero: all is
	flushTook time.Duration
	positions storedCut

	// guarded by mu as well: what the runtime was told, so that its sums stay right
	accounted int               // dirty bytes
	counted   int               // bytes of state in memory
	warm      bool              // counted among the targets that have a cache
	scratch   int64             // bytes that the operators keep to work in
	pushed    int64             // see workBytes, of the rows of the tick so far
	account   memory.Account    // what the operators hold of it
	keys      operator.KeyUsage // the same by key
	tick      ids.Tick          // that the operators are working on; 0: none
	largest   int64             // the same of the rows in and out of a tick, since the fragment was made
	worked    time.Time         // last

	// for who can't wait for mu
	bulk      atomic.Bool                      // still in the history
	wantsCut  atomic.Bool                      // it will be flushed soon
	outs      atomic.Pointer[[]*source.Source] // that read its output here
	lastOut   atomic.Uint64                    // the last tick in which it had any output; stored after the output, and before the tick counts as done
	redo      atomic.Bool                      // it must be computed again from its inputs
	hurry     atomic.Bool                      // a tick that is being worked on is given up
	shown     lastFigures
	saved     atomic.Pointer[shipping.Positions] // as stored last
	diskBytes atomic.Int64                       // of its state, rows and output deltas
	late      atomic.Int64                       // bytes of output deltas that are kept for sinks alone
}

// Background implements task.
func (t *target) Background() bool { return t.bulk.Load() }

// Run implements task: everything that is complete now.
func (t *target) Run() bool {
	if t.view.halted() {
		return false
	}
	g := t.group
	w, ok := g.take(t)
	if !ok {
		return false
	}
	err := scheduler.Guard(t.rt.log, func() error { return t.process(&w) })
	t.mu.Lock()
	if e := t.data.Release(); err == nil {
		err = e
	}
	now := progress.Standing{Done: t.applied, Building: t.partial, NextDue: t.nextDueNow(), NextTick: t.nextTickNow()}
	if err == nil && !t.closed {
		err = t.settle(w.Cut)
		if now.Blocked = errors.Is(err, fault.Of(fault.Exhausted)); now.Blocked {
			err = nil // the disk is nearly full: wait for room
		}
	}
	t.keepScratch(time.Now())
	t.account.EndTurn()
	t.mu.Unlock()
	if err != nil {
		t.rt.failView(t.view, err)
		return false
	}
	tick, more := g.finished(t, now)
	if tick != 0 && t.rt.readable != nil {
		t.rt.readable(t.view.ID, max(0, time.Since(time.UnixMicro(int64(tick)))))
	}
	t.tellReaders()
	return more
}

// tellReaders lets those who read the output here look at it.
func (t *target) tellReaders() {
	outs := *t.outs.Load()
	for _, s := range outs {
		s.PollUpstream()
	}
	if len(outs) > 0 {
		t.rt.events.output.notify()
	}
}

// nextDueNow is the lowest watermark at which rows come out that the operators hold back.
func (t *target) nextDueNow() int64 {
	if t.frag != nil {
		if due, ok := t.frag.NextDue(); ok {
			return due
		}
	}
	return progress.DueNever
}

// nextTickNow is the lowest tick at which the time alone changes rows.
func (t *target) nextTickNow() ids.Tick {
	if t.frag != nil {
		if tick, ok := t.frag.NextTick(); ok {
			return tick
		}
	}
	return maxTick
}

// process applies work, tick by tick.
func (t *target) process(w *work) error {
	if err := t.prepare(); err != nil {
		return err
	}
	if w.History {
		return t.processHistory(w)
	}
	items, steps, marks := w.Items, w.Steps, &progress.NoStep
	for len(steps) > 0 && steps[0].Tick <= t.applied {
		marks, steps = &steps[0], steps[1:]
	}
	for {
		tick := maxTick
		if len(items) > 0 {
			tick = items[0].Tick
		}
		if t.partial != 0 {
			tick = min(tick, t.partial)
		}
		timed := t.nextTickNow()
		if marks.Streams != nil {
			timed = min(timed, marks.Reaches(t.nextDueNow(), t.applied))
		}
		if timed <= w.Through {
			tick = min(tick, timed)
		}
		rise := len(steps) > 0 && steps[0].Tick <= min(tick, w.Through)
		if rise {
			tick = steps[0].Tick
			marks, steps = &steps[0], steps[1:]
		}
		if tick == maxTick {
			break
		}
		n := 0
		for n < len(items) && items[n].Tick == tick {
			n++
		}
		if n == 0 && t.partial != tick && timed != tick && (!rise || marks.At(tick).Watermark < t.nextDueNow()) {
			continue // the watermark rose, and nothing is due
		}
		if tick > w.Through {
			if !w.Early || t.partial == tick && n == 0 {
				break
			}
			if err := t.pushEarly(tick, items[:n]); err != nil {
				return err
			}
			items = items[n:]
			continue
		}
		open, err := t.endTick(tick, marks.At(tick), items[:n])
		if err != nil {
			return err
		}
		if items = items[n:]; !open {
			release(items)
			return nil
		}
	}
	t.mu.Lock()
	if !t.closed { // else ticks were left out
		t.applied = max(t.applied, w.Through)
	}
	t.mu.Unlock()
	return nil
}

// prepare compiles the stage when it is needed first.
func (t *target) prepare() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.frag != nil {
		return nil
	}
	// Operators produce constant rows, and the row of an aggregate without input, in partition 0. They therefore count from the keyless partition.
	width := ids.PartitionID(t.view.Partitions)
	number := (t.p + width - t.view.Keyless) % width
	var err error
	t.frag, err = dataflow.New(t.plan.Ops, operator.Env{Mode: dataflow.Live, State: t.data.State(), Partition: number, AppendOnly: t.plan.AppendOnly, Room: t.rt.memory.Buffers(), Watch: t.watchOps,
		Withhold: t.rt.reachedVersion17.Load(), Meter: t.account.Meter, PartBytes: t.view.usage.PartBytes(), SetAside: t.view.Def.Incomplete != "", Keys: &t.keys})
	return err
}

// watchOps is watch for the operators. While they work the rows are those of the tick before, so that figures can be told.
func (t *target) watchOps(more int64) error {
	if t.shown.asked.Load() {
		t.shown.tell(t.figuresNow()) // whoever works on a tick holds mu
	}
	return t.watch(more)
}

// watch ends the work on a tick that takes too much memory, or that nobody waits for.
func (t *target) watch(more int64) error {
	if t.hurry.Load() {
		return fault.New(fault.Canceled, "partition %d of view %q has stopped on this node", t.p, t.view.Name)
	}
	t.account.AwaitTurn(&t.hurry)
	t.keys.Grow(more)
	return t.account.Grow(more)
}

// watchState is watch for the state in memory. Reads and flushes access it too, but outside any tick.
func (t *target) watchState(more int64) error {
	if t.tick == 0 {
		return nil
	}
	return t.watch(more)
}

// beginWork starts the operators' work on a tick. mu is held from here until endWork.
func (t *target) beginWork(tick ids.Tick) {
	t.tick, t.keys = tick, operator.KeyUsage{}
	t.account.Begin(tick <= t.view.Created)
}

// endWork ends the work with its result.
func (t *target) endWork(err error) {
	t.account.End()
	if err != nil && !errors.Is(err, fault.Of(fault.Canceled)) {
		t.view.failedTick.CompareAndSwap(0, uint64(t.tick))
		t.blameKey(err)
	}
	if t.tick = 0; t.partial == 0 {
		t.account.Free()
	}
	t.spoiled(err)
}

// push gives the operators the items' rows and their senders their credit back.
func (t *target) push(items []item) error {
	t.applyAsideKeys()
	t.frag.Expect(itemRows(items))
	view, _ := t.rt.ranges.Get().(*record.Delta)
	if view == nil {
		view = &record.Delta{}
	}
	defer t.rt.ranges.Put(view)
	for i := range items {
		it := &items[i]
		from := t.group.sources[it.Source].Input
		in := t.plan.Inputs[from]
		d, err := it.Data.part.Decoded(in.Source.Schema, view)
		if err == nil && d != nil {
			t.rowsIn[from] += int64(d.N)
			t.pushed += workBytes(d, d.N)
			err = t.frag.Push(in.Leaf, d)
			// An upsert doesn't tell what it gathers: a table must not fail for a large transaction. Its history must end in pieces all the same.
			if err == nil && t.plan.Upserts && t.applied < t.view.Created {
				err = t.watch(d.Bytes())
			}
		}
		if err != nil {
			return err
		}
		it.Data.part.Release()
		t.count(it.Data.counts)
	}
	return nil
}

// itemRows counts the items' rows, but for those that are still encoded.
func itemRows(items []item) (n int) {
	for i := range items {
		n += items[i].Data.part.Len()
	}
	return n
}

func release(items []item) {
	for i := range items {
		if n := items[i].Bytes; n > 0 {
			items[i].Data.feed.Release(n)
		}
	}
}

func (t *target) count(c dataflow.Counts) {
	t.counts.Late += c.Late
	t.counts.Errors += c.Errors
	t.view.late.Add(c.Late)
	t.view.errors.Add(c.Errors)
	if c.LastError != "" {
		t.counts.LastError = c.LastError
	}
}

// endTick applies one whole tick, if the target is still open.
func (t *target) endTick(tick ids.Tick, marks operator.Marks, items []item) (open bool, err error) {
	// They run from the last to the first: endWork needs mu, and senders get their credit back without it.
	t.mu.Lock()
	defer release(items)
	defer t.mu.Unlock()
	t.beginWork(tick)
	defer func() { t.endWork(err) }()
	if t.closed {
		return false, nil
	}
	if t.rt.traces(tick) {
		start, before := time.Now(), t.rowsOut
		defer func() {
			t.rt.tracer.Worked(Work{Tick: tick, View: t.view.Name, Partition: t.p, Stage: t.plan.Index, Last: t.plan.Last, Rows: int(t.rowsOut - before), Start: start})
		}()
	}
	t.account.InputComplete()
	t.account.AwaitTurn(&t.hurry)
	if err := t.push(items); err != nil {
		return true, err
	}
	out, err := t.frag.EndTick(tick, marks)
	if err != nil {
		return true, err
	}
	t.handled(out)
	if err := t.keepOutput(tick, out); err != nil {
		return true, err
	}
	t.frag.Release()
	t.count(t.frag.TakeCounts())
	t.applied, t.partial = tick, 0
	if tick%progress.TickStep != 0 && len(items) > 0 {
		t.subTick = tick
	}
	t.touched()
	return true, nil
}

// keepOutput takes the stage's output of a tick.
func (t *target) keepOutput(tick ids.Tick, out *record.Delta) error {
	own := len(*t.outs.Load()) > 0 || t.data.Keeps(out) // the delta stays in memory as it is
	if own && out.N > 0 {
		out = t.frag.Detach()
	}
	// Before the rows: an index's entries are written with the rows that they lead to.
	if err := t.syncIndexes(); err != nil {
		return err
	}
	if err := t.data.Apply(tick, out, own); err != nil || out.N == 0 {
		return err
	}
	t.rowsOut += int64(out.N)
	if t.plan.Last {
		t.group.unread.CompareAndSwap(0, uint64(tick))
	}
	t.lastOut.Store(uint64(tick))
	return nil
}

// rowCounts is what a target has counted of the rows that it was given.
type rowCounts struct {
	counts dataflow.Counts
	rowsIn []int64
}

// countedRows returns what was counted up to applied.
func (t *target) countedRows() rowCounts {
	if t.partial != 0 {
		return t.before
	}
	return rowCounts{t.counts, t.rowsIn}
}

// pushEarly takes rows of a tick that isn't complete. All that is stored from then on until the tick ends is what was
// before it.
func (t *target) pushEarly(tick ids.Tick, items []item) (err error) {
	t.mu.Lock()
	defer release(items)
	defer t.mu.Unlock()
	t.beginWork(tick)
	defer func() { t.endWork(err) }()
	if t.closed {
		return nil
	}
	if t.partial == 0 {
		t.before = rowCounts{t.counts, slices.Clone(t.rowsIn)}
		t.partial = tick
	}
	return t.push(items)
}

// catchCut brings applied and the positions up to the group's frontier if nothing is waiting for this target.
func (t *target) catchCut() {
	g := t.group
	g.mu.Lock()
	defer g.mu.Unlock()
	g.catchUp()
	if applied, at, ok := g.state.Rest(t.at, t.applied); ok {
		t.applied, t.cut, t.arrivals = applied, at, g.state.Arrivals()
	}
}

// house does the periodic work: it flushes what is old, and positions that have moved without any rows. A target that is being worked on
// is left out: its worker flushes afterwards (settle).
func (t *target) house(now time.Time, refresh bool) error {
	if !t.mu.TryLock() {
		return nil
	}
	defer t.mu.Unlock()
	if f := t.view.failed.Load(); f != nil && !t.closed {
		t.spoiled(f.err) // frees its memory
	}
	if t.closed || t.view.halted() {
		return nil
	}
	t.rested(now)
	blocked := t.group.unblock(t, false)
	due := !t.dirtyFrom.IsZero() && now.Sub(t.dirtyFrom) >= t.flushAge()
	if refresh && t.dirtyFrom.IsZero() {
		t.group.mu.Lock()
		due = t.group.state.Arrivals() != t.arrivals
		t.group.mu.Unlock()
	}
	if t.positions.repeated && !due {
		done, flushed := t.quiet()
		due = flushed && done > t.applied
	}
	due = due || t.dirtyFrom.IsZero() && t.positions.outdated && t.positionsExpired(now)
	due = due || t.view.switching.Load() && t.dirtyFrom.IsZero() && t.applied >= t.view.Created // the wider input lacks older changes
	if !due && !blocked && !(t.dirtyFrom.IsZero() && t.hasExpired(now)) {
		return nil
	}
	if err := t.endPieces(); err != nil {
		return err
	}
	err := t.flush()
	if errors.Is(err, fault.Of(fault.Exhausted)) {
		return nil // again next time
	}
	if err == nil && blocked {
		t.group.unblock(t, true)
		t.rt.sched.Wake(t)
	}
	return err
}

// hurryPatience is how long a tick that is being worked on may take once its target is to be stored and to end.
const hurryPatience = 500 * time.Millisecond

// lockToEnd locks mu of a target that is to end, and gives up a tick that takes long. What was stored before it remains then.
func (t *target) lockToEnd() {
	if t.mu.TryLock() {
		return
	}
	late := time.AfterFunc(hurryPatience, func() { t.hurry.Store(true) })
	t.mu.Lock()
	late.Stop()
}

// close ends the target; what isn't stored is forgotten unless flush came first.
func (t *target) close() {
	t.hurry.Store(true)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.letGo()
	if t.data != nil {
		_ = t.data.Release() // else the store can't be closed
		t.data.GiveUp()
	}
}

// spoiled ends the target after an error in the middle of a tick, of which nothing may be stored. Called with mu held.
func (t *target) spoiled(err error) {
	if err == nil {
		return
	}
	t.letGo()
	t.frag = nil
	t.data.Discard()
}

func (t *target) letGo() {
	if t.closed {
		return
	}
	t.closed = true
	t.account.Free()
	t.rt.usage.dirty.Add(int64(-t.accounted))
	t.rt.usage.total.Add(int64(-t.counted))
	t.view.stateMemory.Add(int64(-t.counted))
	t.accounted, t.counted = 0, 0
	t.rt.memory.AddScratch(-t.scratch)
	t.scratch = 0
	if t.warm {
		t.warm = false
		t.rt.usage.warm.Add(-1)
	}
}
