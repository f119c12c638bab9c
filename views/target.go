package views

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// target runs a stateful stage in one partition. It holds the stage's state and output deltas, and the view's rows if it is the last stage.
type target struct {
	scheduler.TaskState

	// immutable once its group is created
	rt     *Runtime
	view   *view
	plan   *graph.Target
	p      ids.PartitionID
	group  *group
	loaded progress.Cut     // the stored positions from which it started
	writer *shipping.Writer // commits and ships the flushes

	// also immutable; set if the target lacked state before; see heldTarget
	lost       []lostInput
	lastResort bool
	recomputed bool // its state was deleted, to be computed again

	at *progress.Target[delivery] // its state in the group; guarded by group.mu

	// mu is held for one tick at a time, and is locked before group.mu. Under it, data has exactly the ticks up to applied, or the chunks of
	// the backfill below positions.cut.
	mu      sync.Mutex
	data    *store.Partition // state, rows and output deltas
	applied ids.Tick
	partial ids.Tick       // pushed but not ended, so data has nothing of it; 0: none
	closed  bool           // nothing is applied or stored any more
	indexed *[]store.Index // the view's indexes as data has them

	// parts, which mu guards too
	ops       operators
	rows      rowCounter
	usage     stateUsage
	timer     flushTimer
	positions positionTracker
	output    output
	inherited *inheritedState // the state of the old view, while ops.transfer reads it

	probing probing

	// accessed without mu
	phase  phaseTracker
	reload atomic.Uint32                  // see requestReload
	patch  atomic.Pointer[inheritedState] // the patch's state for the view's tick Patched; set and released under mu
	shown  lastFigures
}

// newTarget returns a target without data; see missingTarget.open.
func newTarget(rt *Runtime, v *view, plan *graph.Target, p ids.PartitionID) *target {
	pub := &rt.published
	t := &target{
		rt: rt, view: v, plan: plan, p: p,
		ops:       operators{published: pub, budget: rt.memory, view: v, plan: plan, p: p, firstNew: rt.openTick()},
		usage:     stateUsage{node: &rt.usage, view: v},
		timer:     flushTimer{pacer: &rt.pacer, view: v},
		positions: positionTracker{published: pub, view: v, plan: plan, p: p, interval: rt.cfg.FlushInterval, releases: &rt.durability.requests},
		output:    output{published: pub, cfg: &rt.cfg, durability: rt.durability, advanced: rt.events.output, view: v, plan: plan, p: p, since: time.Now()},
	}
	if t.ops.opTimes = make([]uint64, len(plan.Ops)); len(plan.Probes) > 0 {
		t.probing.account = v.usage.NewAccount()
	}
	t.output.readers.Store(&[]*source.Source{})
	return t
}

// Background implements task.
func (t *target) Background() bool { return t.backfilling() }

// Run implements task: everything that is complete now.
func (t *target) Run() bool {
	if t.phase.get() == phaseInheriting {
		return t.runTransfer()
	}
	if t.view.halted() {
		return false
	}
	g := t.group
	w, ok := t.nextWork()
	if !ok {
		return false
	}
	err := scheduler.Guard(t.rt.log, func() error { return t.process(&w) })
	t.probing.account.Free()
	t.mu.Lock()
	if e := t.data.Release(); err == nil || e != nil && errors.Is(err, errPostponed) {
		err = e
	}
	if t.trimProbeCache(); errors.Is(err, errPostponed) {
		t.mu.Unlock()
		t.postpone(w)
		return false
	}
	now := progress.Standing{Done: t.applied, Building: t.partial, NextDue: t.ops.nextDue(), NextTick: t.nextTick()}
	if err == nil && !t.closed {
		err = t.settle(w.Cut)
		if now.Blocked = errors.Is(err, fault.Of(fault.Exhausted)); now.Blocked {
			err = nil // the disk is nearly full: wait for room
		}
	}
	t.ops.keepScratch(time.Now(), !t.closed && t.partial == 0)
	t.ops.account.EndTurn()
	t.timer.endIdle()
	t.mu.Unlock()
	if err != nil {
		t.rt.failView(t.view, err)
		return false
	}
	tick, more := g.finished(t, now)
	if tick != 0 && t.rt.readable != nil {
		t.rt.readable(t.view.ID, max(0, time.Since(time.UnixMicro(int64(tick)))))
	}
	t.output.tellReaders()
	return more
}

// process applies work, tick by tick.
func (t *target) process(w *work) error {
	if err := t.prepare(); err != nil {
		return err
	}
	if w.History {
		if err := t.lookUp(w.Items); err != nil {
			return err
		}
		return t.processHistory(w)
	}
	t.ops.probedThrough = 0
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
		timed := t.nextTick()
		if marks.Streams != nil {
			timed = min(timed, marks.Reaches(t.ops.nextDue(), t.applied))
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
		if n == 0 && t.partial != tick && timed != tick && (!rise || marks.At(tick).Watermark < t.ops.nextDue()) {
			continue // the watermark rose, and nothing is due
		}
		if n > 0 {
			if err := t.lookUpAhead(items, w.Through); err != nil {
				w.Items = items
				return err
			}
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

// prepare compiles the stage's operators, unless the target still has them.
func (t *target) prepare() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ops.frag != nil {
		return nil
	}
	return t.ops.compile(t.data, t.watchOps)
}

// watchOps is operators.watch, and also serves waiting requests for statistics. The stored rows are those of the previous tick while the
// operators work, so the statistics are consistent.
func (t *target) watchOps(more int64) error {
	if t.shown.asked.Load() {
		t.shown.tell(t.figuresNow()) // whoever works on a tick holds mu
	}
	return t.ops.watch(more)
}

// endWork ends the operators' work on a tick. An error closes the target.
func (t *target) endWork(err error) {
	if t.ops.endWork(err); t.partial == 0 {
		t.ops.account.Free()
	}
	t.spoiled(err)
}

// push gives the operators the items' rows and their senders their credit back.
func (t *target) push(items []item) error {
	t.ops.applyAsideKeys()
	t.ops.frag.Expect(itemRows(items))
	view, _ := t.rt.ranges.Get().(*record.Delta)
	if view == nil {
		view = &record.Delta{}
	}
	defer t.rt.ranges.Put(view)
	for i := range items {
		it := &items[i]
		from := t.group.sources[it.Source].Input
		in := t.plan.Inputs[from]
		if t.skips(in) {
			it.Data.part.Release()
			continue
		}
		d, err := it.Data.part.Decoded(in.Source.Schema, view)
		if err == nil && d != nil {
			t.rows.rowsIn[from] += int64(d.N)
			t.ops.pushed += workBytes(d, d.N)
			err = t.ops.frag.Push(in.Leaf, d)
			// An upsert doesn't tell what it gathers: a table must not fail for a large transaction. Its history must end in pieces all the same.
			if err == nil && t.plan.Upserts && t.backfilling() {
				err = t.ops.watch(d.Bytes())
			}
		}
		if err != nil {
			return err
		}
		it.Data.part.Release()
		t.rows.add(t.view, it.Data.counts)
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

// endTick applies one whole tick, if the target is still open.
func (t *target) endTick(tick ids.Tick, marks operator.Marks, items []item) (open bool, err error) {
	// They run from the last to the first: endWork needs mu, and senders get their credit back without it.
	t.mu.Lock()
	defer release(items)
	defer t.mu.Unlock()
	t.ops.beginWork(tick)
	defer func() { t.endWork(err) }()
	if t.closed {
		return false, nil
	}
	if t.rt.traces(tick) {
		start, before := time.Now(), t.rows.rowsOut
		defer func() {
			t.rt.tracer.Worked(Work{Tick: tick, View: t.view.Name, Partition: t.p, Stage: t.plan.Index, Last: t.plan.Last, Rows: int(t.rows.rowsOut - before), Start: start})
		}()
	}
	t.ops.account.InputComplete()
	t.ops.account.AwaitTurn(&t.ops.hurry)
	if err := t.push(items); err != nil {
		return true, err
	}
	var out *record.Delta
	patches := tick == t.view.Patched && t.needsPatch()
	if patches {
		out, err = t.endPatchedTick(marks)
	} else {
		out, err = t.ops.frag.EndTick(tick, marks)
	}
	if err != nil {
		return true, err
	}
	t.ops.handled(out)
	if err := t.keepOutput(tick, out, patches); err != nil {
		return true, err
	}
	t.ops.frag.Release()
	t.rows.add(t.view, t.ops.frag.TakeCounts())
	t.applied, t.partial = tick, 0
	if tick%progress.TickStep != 0 && len(items) > 0 {
		t.output.subTick = tick
	}
	t.timer.touch()
	return true, nil
}

// keepOutput takes the stage's output of a tick, which belongs to the operators unless it is detached.
func (t *target) keepOutput(tick ids.Tick, out *record.Delta, detached bool) error {
	own := len(*t.output.readers.Load()) > 0 || t.data.Keeps(out) // the delta stays in memory as it is
	if own && out.N > 0 && !detached {
		out = t.ops.frag.Detach()
	}
	// Before the rows: an index's entries are written with the rows that they lead to.
	if err := t.syncIndexes(); err != nil {
		return err
	}
	if err := t.data.Apply(tick, out, own); err != nil || out.N == 0 {
		return err
	}
	t.rows.rowsOut += int64(out.N)
	if t.plan.Last {
		t.group.unread.CompareAndSwap(0, uint64(tick))
	}
	t.output.last.Store(uint64(tick))
	return nil
}

// pushEarly takes rows of a tick that isn't complete. All that is stored from then on until the tick ends is what was
// before it.
func (t *target) pushEarly(tick ids.Tick, items []item) (err error) {
	t.mu.Lock()
	defer release(items)
	defer t.mu.Unlock()
	t.ops.beginWork(tick)
	defer func() { t.endWork(err) }()
	if t.closed {
		return nil
	}
	if t.partial == 0 {
		t.rows.beginPartial()
		t.partial = tick
	}
	return t.push(items)
}

// stopTimeout is how long a tick that is being worked on may take once its target is to be stored and to end.
const stopTimeout = 500 * time.Millisecond

// lockToEnd locks mu of a target that is to end, and gives up a tick that takes long. What was stored before it remains then.
func (t *target) lockToEnd() {
	if t.mu.TryLock() {
		return
	}
	late := time.AfterFunc(stopTimeout, func() { t.ops.hurry.Store(true) })
	t.mu.Lock()
	late.Stop()
}

// close ends the target; what isn't stored is forgotten unless flush came first.
func (t *target) close() {
	t.ops.hurry.Store(true)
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
	t.ops.frag = nil
	t.data.Discard()
}

// letGo marks the target as closed, and removes its memory from all accounts. Called with mu held.
func (t *target) letGo() {
	if t.closed {
		return
	}
	t.closed = true
	t.releaseInherited()
	t.dropPatch()
	t.ops.free()
	t.usage.free()
}
