package views

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// group is a stage's target partitions on this node that read the sources together: one feed for each source partition
// of each input brings the rows for all of them, and one frontier says up to which tick everything is here. A partition
// that moves here later gets a group of its own, since it has to begin elsewhere.
//
// What to do when is decided by progress.Group. This is what surrounds it: the lock, the feeds, the workers that are woken.
type group struct {
	// immutable
	rt      *Runtime
	view    *view
	plan    *graph.Target
	sources []graph.Inflow
	parts   []ids.PartitionID // of sources, in the same order
	empty   []bool            // likewise: the frontier does not wait for it; see graph.Input.Awaits

	mu      sync.Mutex // held for bookkeeping alone, never while rows are worked on
	state   *progress.Group[delivery]
	feeds   []subscription // by source
	targets []*target      // this and bySlot are never changed in place
	bySlot  []*target
	waiters []*waiter
	missing []lostInput
	room    []progress.Rows[delivery] // for Receive, empty in between
	asked   bool                      // catchUp was called since the last refresh

	// restsUntil: nothing can happen below this tick before a source sends something, so that the frontier needn't follow each closed one; 0: it
	// doesn't rest. Whoever wants to know the frontier calls catchUp first.
	restsUntil atomic.Uint64

	durableTick atomic.Uint64 // no replica would resume the targets from an earlier tick; updated only while heldBack
	secured     atomic.Bool   // of a replacement: a quorum of the replicas has the state that it has taken over; updated likewise

	passed atomic.Uint64 // the value of view.stopAt that the group may pass

	awaitsPatch atomic.Bool // some target lacks the snapshot of the view's patch

	narrowed bool // it has lost targets since its feeds were opened; guarded by registry.mu

	unread atomic.Uint64 // of a last stage: the oldest tick with new rows that can't be read in all targets yet; 0: none
}

// subscription is how a group reads one source.
type subscription struct {
	feed    *exchange.Feed // nil: none is open
	durable ids.Offset     // nothing below will be asked for again
}

// delivery is what a target needs of rows to work on them.
type delivery struct {
	part   shuffle.Part
	counts dataflow.Counts
	feed   *exchange.Feed // gets its credit back
}

type (
	item = progress.Item[delivery]
	work = progress.Work[delivery]
)

// newGroup makes a group of targets, each loaded from its stored progress;
// durable: what they loaded has been on disk.
func newGroup(rt *Runtime, plan *graph.Target, sources []graph.Inflow, targets []*target, durable bool) *group {
	v := targets[0].view
	g := &group{
		rt: rt, view: v, plan: plan, sources: sources, feeds: make([]subscription, len(sources)), targets: targets, bySlot: make([]*target, v.Partitions),
	}
	shape := progress.Shape{Created: v.Created, Derived: !plan.ResumesBackfill(), Clock: plan.Clock(sources)}
	for _, s := range sources {
		g.parts = append(g.parts, s.Partition)
		in := plan.Inputs[s.Input]
		g.empty = append(g.empty, !in.Awaits(s.Partition))
		shape.Sources = append(shape.Sources, progress.Source{Output: in.Source.Log == nil, Level: in.Level})
	}
	shareCuts(targets)
	at := make([]*progress.Target[delivery], len(targets))
	for i, t := range targets {
		at[i] = progress.NewTarget[delivery](v.Slots.Of(t.p), t.standing(), t.loaded)
		t.at, t.group, g.bySlot[at[i].Slot] = at[i], g, t
	}
	g.state = progress.NewGroup(shape, at)
	g.awaitsPatch.Store(slices.ContainsFunc(targets, (*target).awaitsPatch))
	for i := range g.feeds {
		if durable {
			g.feeds[i].durable = g.state.Received(i).Low()
		}
	}
	return g
}

// derived tells whether a source is a stage's output.
func (g *group) derived(src int) bool { return g.plan.Inputs[g.sources[src].Input].Source.Log == nil }

// Receive implements exchange.Consumer. It doesn't block and doesn't call back into the source but to release.
func (g *group) Receive(f *exchange.Feed, st *shuffle.Step, cost int64) {
	g.mu.Lock()
	if g.state.Stopped() || g.feeds[f.Index].feed != f {
		g.mu.Unlock()
		return
	}
	g.catchUp()
	rows := g.room[:0]
	counted := st.Counts == dataflow.Counts{} || f.Input.Consumer != 0 // else each consumer would count
	counter := f.Input.Source.LocalTarget(g.sources[f.Index].Slot)
	for _, p := range st.Parts {
		d := delivery{part: p, feed: f}
		if p.Target == counter && !counted {
			d.counts, counted = st.Counts, true
		}
		rows = append(rows, progress.Rows[delivery]{Target: p.Target, Bytes: p.Bytes, Data: d})
	}
	if !counted {
		rows = append(rows, progress.Rows[delivery]{Target: counter, Data: delivery{counts: st.Counts, feed: f}})
	}
	g.state.Limit(min(g.rt.fence.limit(), g.limit()))
	kept, e := g.state.Receive(&progress.Step[delivery]{Source: f.Index, Tick: st.Tick, Part: st.Partial, Through: st.Through, At: st.Position, Rows: rows})
	clear(rows)
	g.room = rows
	wake := g.follow(e)
	read := e.Advanced && slices.ContainsFunc(g.targets, func(t *target) bool { return len(*t.output.readers.Load()) > 0 })
	g.mu.Unlock()
	if read { // targets with nothing to do follow the frontier without a word
		g.rt.events.output.notify()
	}
	g.wake(wake)
	if cost > kept {
		f.Release(cost - kept)
	}
}

// follow does what an event asks for, and returns the targets to wake, for which mu had better be free: a worker begins by locking it.
// Called with mu held.
func (g *group) follow(e progress.Effects[delivery]) (wake []*target) {
	for _, c := range e.Credit {
		if f := g.feeds[c.Source].feed; f != nil {
			f.Release(c.Bytes)
		}
	}
	if e.Advanced {
		g.signal()
	}
	if len(e.Wake) == 0 {
		return nil
	}
	wake = make([]*target, len(e.Wake))
	for i, t := range e.Wake {
		wake[i] = g.bySlot[t.Slot]
	}
	return wake
}

func (g *group) wake(targets []*target) {
	for _, t := range targets {
		g.rt.sched.Wake(t)
	}
}

// refresh looks at how far the group's sources are.
func (g *group) refresh() {
	g.mu.Lock()
	if g.state.Stopped() {
		g.mu.Unlock()
		return
	}
	wake := g.follow(g.advance())
	until := ids.Tick(0)
	if !g.asked { // one that is asked with each tick would look twice for it, resting
		until = g.state.RestsUntil()
	}
	for _, w := range g.waiters {
		until = min(until, w.tick)
	}
	if was := ids.Tick(g.restsUntil.Swap(uint64(until))); was == maxTick && until != maxTick {
		g.view.activate()
	}
	g.asked = false
	g.mu.Unlock()
	g.wake(wake)
}

// rests tells whether the group needn't be refreshed as long as no partition has closed more than a tick.
func (g *group) rests(closed ids.Tick) bool { return ids.Tick(g.restsUntil.Load()) > closed }

// restsIndefinitely reports whether only a source can give the group work.
func (g *group) restsIndefinitely() bool { return ids.Tick(g.restsUntil.Load()) == maxTick }

// advance brings the frontier up to what the sources' partitions have closed, and the stages have put out. Called with mu held.
func (g *group) advance() progress.Effects[delivery] {
	for at, end := 0, 0; at < len(g.sources); at = end {
		for end < len(g.sources) && g.sources[end].Input == g.sources[at].Input {
			end++
		}
		in := g.plan.Inputs[g.sources[at].Input]
		switch b, s := g.rt.closed, in.Source; {
		case s.Log == nil && in.Colocated: // it may be further than other partitions, of which this node may not even hear
			g.showOutput(at)
		case s.Log == nil:
			g.showOutputs(s, at, end)
		case s.Log.ID == 0:
			b.Each(g.parts[at:end], func(i int, closed ids.Tick) { g.state.Close(at+i, closed, 0) })
		default:
			b.EachWithData(s.Log.StoredIn(), g.parts[at:end], func(i int, closed, last ids.Tick) {
				// The backfill still needs a step from every source, which gives it a position.
				if g.empty[at+i] && g.state.Done() >= g.view.Created {
					closed, last = progress.MaxTick, 0
				}
				g.state.Close(at+i, closed, last)
			})
		}
	}
	g.state.Limit(min(g.rt.fence.limit(), g.limit()))
	return g.state.Advance()
}

// showOutputs tells the state how far the sources from at to end are, which read a stage's output in several partitions. Called with mu held.
func (g *group) showOutputs(s *graph.Source, at, end int) {
	silent := s.Silence(g.rt.closed)
	for i := at; i < end; i++ {
		if g.state.Complete(i) < silent.After {
			g.showOutput(i)
		}
		if g.state.Complete(i) >= silent.After {
			g.state.Close(i, silent.Through, 0)
		}
	}
}

// showOutput tells the state how far the stage is whose output a source reads, if it is on this node. Called with mu held, which comes before that of the
// stage's group.
func (g *group) showOutput(src int) {
	if f := g.feeds[src].feed; f != nil && f.From.Local() != nil {
		done, last := f.From.Local().Upstream().Progress()
		g.state.Close(src, done, last)
	}
}

// catchUp ends the group's rest, with the frontier where it would be without it. Called with mu held.
func (g *group) catchUp() {
	g.asked = true
	if g.restsUntil.Swap(0) != 0 { // before the sources are looked at: what they do from here on makes the runtime's loop look at the group again
		g.view.activate()
		g.wake(g.follow(g.advance()))
	}
}

// observe is catchUp for a caller that only reports the frontier. It does not end an indefinite rest, so a dormant view stays dormant. Called with
// mu held.
func (g *group) observe() {
	if !g.restsIndefinitely() {
		g.catchUp()
	} else if g.state.Done() < g.rt.closed.Highest() {
		g.wake(g.follow(g.advance()))
	}
}

// doneOf is the tick that a target has finished. Called with mu held.
func (g *group) doneOf(t *target) ids.Tick {
	g.catchUp()
	return g.state.DoneOf(t.at)
}

// Passed implements exchange.Consumer.
func (g *group) Passed(f *exchange.Feed, tick ids.Tick) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.feeds[f.Index].feed == f {
		g.state.Close(f.Index, tick, 0)
	}
}

// done is the tick that the target has finished.
func (t *target) done() ids.Tick {
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return t.group.doneOf(t)
}

// Progress returns how far a stage is, and the last tick in which it had any output, up to that. In this order: the second then covers the
// first.
func (t *target) Progress() (done, last ids.Tick) {
	done = t.done()
	return done, ids.Tick(t.output.last.Load())
}

// take hands a target what it has to do; false when there is nothing.
func (g *group) take(t *target) (work, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Take(t.at, t.timer.soon.Load())
}

// finished notes how far a target has come with its work, and tells whether there is more for it already. It returns a tick with new rows if it can be
// read in all targets since, else 0.
func (g *group) finished(t *target, now progress.Standing) (read ids.Tick, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	more = g.state.Finished(t.at, now)
	g.signal()
	tick := ids.Tick(g.unread.Load())
	if tick == 0 || !g.state.Passed(tick) {
		return 0, more
	}
	g.unread.Store(0)
	return tick, more
}

// unblock tells whether a target waits for room in the state store, and lets it go on if there is.
func (g *group) unblock(t *target, room bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.Unblock(t.at, room)
}

// stop ends the group: no step is taken any more, and those who wait are told. It returns the feeds, which are to be closed.
func (g *group) stop() []*exchange.Feed {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state.Stopped() {
		return nil
	}
	g.state.Stop()
	var feeds []*exchange.Feed
	for i := range g.feeds {
		if f := g.feeds[i].feed; f != nil {
			feeds = append(feeds, f)
			g.feeds[i].feed = nil
		}
	}
	g.signal()
	return feeds
}
