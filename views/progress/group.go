package progress

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/ids"
)

// MaxTick is above all ticks.
const MaxTick = ids.Tick(math.MaxUint64)

// StepBytes is what a step costs of its feed's credit besides its rows.
const StepBytes = 128

// Shape is what never changes of a group.
type Shape struct {
	Created ids.Tick   // of the view: all input up to it is its history, which is one tick to it
	Sources []Source   // those of lower levels first
	Derived bool       // some source is a stage's output: its history doesn't come in the same pieces twice
	Clock   *ClockPlan // nil: the stage needs no marks
}

// Source is one source partition of one input.
type Source struct {
	Output bool // of a stage; else it is a log
	Level  int  // in the history rows are taken only once all sources of lower levels are complete
}

// Step is what a source sends at a time: the rows of a tick or of a part of it, or how far it is.
type Step[R any] struct {
	Source  int
	Tick    ids.Tick // of the rows; 0: progress only
	Part    bool     // more of the same tick follows
	Through ids.Tick // everything stamped up to here has come with this step
	At      Position // after this step
	Rows    []Rows[R]
}

// Rows are what a step has for one target. R is whatever the caller needs to work on them.
type Rows[R any] struct {
	Target ids.Slot
	Bytes  int64
	Data   R
}

// Group decides for a stage's target partitions on one node, which read the same sources together: up to which tick everything is
// here, which target has something to do and what, from which positions each can go on, and when senders get their credit back.
//
// What must hold: a target gets each row of its partition once, ticks in order, and a tick is ended only when all rows of it have come;
// the positions that it is given to store lie exactly behind the rows that it has been given.
type Group[R any] struct {
	shape   Shape
	levels  bool // not all sources are of one level
	front   Frontier
	sources []input
	base    Cut        // at front.Done; in the history, where the group began
	lastCut Cut        // the last result of cut
	events  *Clock     // nil: no marks are needed, or the history isn't done
	steps   []MarkStep // the rises of the marks that some target hasn't passed; slices of it that were handed out never change
	targets []*Target[R]
	bySlot  []*Target[R] // nil: not of this group

	stopped  bool
	broken   bool // a feed broke in the middle of a tick that can't be told in pieces: all begins again at what is stored
	unheard  int  // logs that haven't sent anything: they may lack what the targets need
	complete int  // sources whose history was here when nextLevel looked last
	seq      uint64
	window   int64  // the smallest of any feed so far, in bytes
	queued   int64  // bytes in the targets' queues; the sum of the sources', and of the targets'
	arrivals uint64 // of steps
	passing  int    // of targets: those before it have passed the tick that Passed was asked about
}

// input is what a group knows of one source.
type input struct {
	feed     uint64   // counts the feeds that were opened; credit for steps of an older one is worth nothing
	received Position // after the last step that came
	past     Position // after the last one of the history
	pending  []pendingStep
	partial  ids.Tick // of the last step with a tick, if more of that tick was to follow
	queued   int64    // bytes in the targets' queues
	part     bool     // of a stage's output: the last step was a part of a tick
	heard    bool     // a step has come: the source has what is needed of it
}

// pendingStep is the position at the end of a tick that isn't done.
type pendingStep struct {
	tick ids.Tick
	at   Position
	feed uint64
}

// Effects are what the caller has to do after an event.
type Effects[R any] struct {
	Wake     []*Target[R] // have something to do now
	Credit   []Credit     // goes back to feeds; valid until the next event
	Advanced bool         // everything is here up to a higher tick: who waits for one looks again
}

// Credit is bytes that a source's feed may send again.
type Credit struct {
	Source int
	Bytes  int64
}

// NewGroup makes a group of targets as they were loaded. Those that are further than others drop what they have already.
func NewGroup[R any](shape Shape, targets []*Target[R]) *Group[R] {
	cuts := make([]Cut, len(targets))
	for i, t := range targets {
		cuts[i] = t.loaded
	}
	start := Lowest(cuts, len(shape.Sources))
	g := &Group[R]{
		shape: shape, front: NewFrontier(len(shape.Sources)), sources: make([]input, len(shape.Sources)), base: start,
		targets: targets, window: math.MaxInt64,
	}
	g.front.Done = start.Tick
	for i, s := range shape.Sources {
		g.sources[i].received = start.Positions[i]
		g.front.Receive(i, start.Positions[i].Through)
		g.levels = g.levels || s.Level != shape.Sources[0].Level
		if !s.Output {
			g.unheard++
		}
	}
	for _, t := range targets {
		if n := int(t.Slot) + 1 - len(g.bySlot); n > 0 {
			g.bySlot = append(g.bySlot, make([]*Target[R], n)...)
		}
		g.bySlot[t.Slot] = t
	}
	if shape.Clock != nil && start.Tick >= shape.Created {
		g.beginEvents(start)
	}
	return g
}

func (g *Group[R]) beginEvents(c Cut) {
	g.events = NewClock(g.shape.Clock)
	g.events.Start(c)
	if first := g.events.CurrentStep(); first.Marks != noMarks || first.Streams != nil {
		g.steps = append(g.steps, first)
	}
	g.base.Watermarks = g.events.Watermarks()
}

// Queued returns the bytes of the rows that wait for the group's targets.
func (g *Group[R]) Queued() int64 { return g.queued }

// Open begins a new feed of a source, with so many bytes of credit, and returns where it is to go on; false: the group takes nothing
// any more.
func (g *Group[R]) Open(source int, window int64) (Position, bool) {
	in := &g.sources[source]
	if g.stopped || g.Lose(source) {
		return Position{}, false
	}
	in.feed++
	g.window = min(g.window, window)
	return in.received, true
}

// Lose tells that a source's feed is gone, and returns whether the group has to begin again at what is stored: the output of a stage doesn't
// come in the same pieces twice.
func (g *Group[R]) Lose(source int) (broken bool) {
	g.broken = g.broken || g.sources[source].part
	return g.broken
}

// Receive takes a step of a source's present feed. What it costs beyond kept goes back to the sender at once.
func (g *Group[R]) Receive(st *Step[R]) (kept int64, e Effects[R]) {
	if g.stopped {
		return 0, e
	}
	in := &g.sources[st.Source]
	g.arrivals++
	begun := g.hear(st.Source)
	in.part = st.Part && g.shape.Sources[st.Source].Output
	g.endPartial(in, st)
	through := max(in.received.Through, st.At.Through)
	in.received = st.At
	in.received.Through = through
	if st.Tick == g.shape.Created {
		in.past = st.At
	}
	for i := range st.Rows {
		if g.enqueue(st, &st.Rows[i]) {
			kept += st.Rows[i].Bytes
		}
	}
	if st.Tick != 0 && !st.Part && st.Tick > g.front.Done {
		in.pending = append(in.pending, pendingStep{st.Tick, st.At, in.feed})
		kept += StepBytes
	}
	// Only now, with the rows in their queues: whoever is woken by the frontier takes all that is below it.
	g.front.Receive(st.Source, st.Through)
	e = g.Advance()
	for i := range st.Rows {
		if t := g.targetOf(st.Rows[i].Target); t != nil && g.ready(t) && !slices.Contains(e.Wake, t) {
			e.Wake = append(e.Wake, t)
		}
	}
	if begun || in.queued > g.window/4 { // others may have to take what they have of it early
		for _, t := range g.targets {
			if (begun || len(t.queue) > 0) && g.ready(t) && !slices.Contains(e.Wake, t) {
				e.Wake = append(e.Wake, t)
			}
		}
	}
	return kept, e
}

// endPartial records the position of a tick whose final step never comes. If the parts so far had all its records, a new feed continues after the
// tick. The source would otherwise keep its earlier position, which holds back the log and the watermark.
func (g *Group[R]) endPartial(in *input, st *Step[R]) {
	if in.partial > g.front.Done && st.Tick != in.partial && max(st.Tick, st.Through) >= in.partial {
		at := in.received
		at.Through = in.partial
		in.pending, in.partial = append(in.pending, pendingStep{in.partial, at, in.feed - 1}), 0 // no feed is owed credit for it
	}
	if st.Part {
		in.partial = st.Tick
	} else if st.Tick != 0 {
		in.partial = 0
	}
}

func (g *Group[R]) targetOf(p ids.Slot) *Target[R] {
	if int(p) >= len(g.bySlot) {
		return nil
	}
	return g.bySlot[p]
}

// hear notes that a source has sent something, and tells whether it was the last log that hadn't.
func (g *Group[R]) hear(source int) bool {
	in := &g.sources[source]
	if in.heard {
		return false
	}
	in.heard = true
	if g.shape.Sources[source].Output {
		return false
	}
	g.unheard--
	return g.unheard == 0
}

// enqueue gives rows to their target, unless that has them already.
func (g *Group[R]) enqueue(st *Step[R], r *Rows[R]) bool {
	t := g.targetOf(r.Target)
	if t == nil || st.Tick <= t.Done {
		return false
	}
	if st.Tick <= g.shape.Created && !g.shape.Derived && st.At.Offset <= t.loaded.Positions[st.Source].Offset {
		return false // the last piece of the history may end where a target stands, and has a later tick
	}
	g.seq++
	if t.queue == nil {
		t.queue = make(itemQueue[R], 0, min(max(t.took, 1), usualItems))
	}
	t.queue.push(Item[R]{Tick: st.Tick, Source: st.Source, Bytes: r.Bytes, Data: r.Data, seq: g.seq})
	g.count(t, st.Source, r.Bytes)
	return true
}

// Close tells that a source's partition has closed a tick, and which was the last one up to it in which the source had anything.
// Advance has to follow.
func (g *Group[R]) Close(source int, closed, last ids.Tick) {
	if !g.stopped {
		g.front.Close(source, closed, last)
	}
}

// Limit keeps the frontier from passing a tick, above which the group may have sources that it does not know of.
func (g *Group[R]) Limit(tick ids.Tick) { g.front.Limit = tick }

// Watermarks returns the watermarks at the frontier, by ClockPlan.WatermarkID, and the ticks at which streams have resumed, by ResumedID.
func (g *Group[R]) Watermarks() iter.Seq2[uint64, int64] {
	return func(yield func(uint64, int64) bool) {
		for i, w := range g.base.Watermarks {
			id := g.shape.Clock.WatermarkID(i)
			if w.Set && !yield(id, w.Value) || w.Resumed != 0 && !yield(ResumedID(id), int64(w.Resumed)) {
				return
			}
		}
	}
}

// Advance brings the frontier up to date.
func (g *Group[R]) Advance() (e Effects[R]) {
	if g.stopped {
		return e
	}
	old := g.front.Done
	done := g.front.Advance()
	if done == old {
		e.Wake = g.nextLevel()
		return e
	}
	steps := len(g.steps)
	if created := g.shape.Created; old < created && done >= created {
		// The history is complete. Event time goes on from its end, so that the clock has to begin before later ticks are popped.
		e.Credit = g.pop(created, e.Credit)
		g.base.Tick = created
		if g.shape.Clock != nil {
			g.beginEvents(g.base)
		}
	}
	if done >= g.shape.Created {
		if g.events != nil {
			e.Credit = g.popInOrder(done, e.Credit)
		} else {
			e.Credit = g.pop(done, e.Credit)
		}
		g.base.Tick = done
	}
	all := len(g.steps) != steps || old < g.shape.Created
	for _, t := range g.targets {
		if g.follows(t) {
			continue
		}
		if (all || len(t.queue) > 0 || t.Building != 0 || g.nextTick(t) <= done) && g.ready(t) {
			e.Wake = append(e.Wake, t)
		}
	}
	e.Advanced = true
	return e
}

// nextLevel returns the targets that may go on in the history since sources that others waited for are complete. Nobody else would wake them:
// those others may have no credit left to send anything.
func (g *Group[R]) nextLevel() (wake []*Target[R]) {
	if !g.levels || g.front.Done >= g.shape.Created {
		return nil
	}
	complete := 0
	for i := range g.sources {
		if g.front.Sources[i].Complete() >= g.shape.Created {
			complete++
		}
	}
	if complete == g.complete {
		return nil
	}
	g.complete = complete
	for _, t := range g.targets {
		if len(t.queue) > 0 && g.ready(t) {
			wake = append(wake, t)
		}
	}
	return wake
}

// pop makes the positions those of tick.
func (g *Group[R]) pop(tick ids.Tick, credit []Credit) []Credit {
	for i := range g.sources {
		in := &g.sources[i]
		n := 0
		for n < len(in.pending) && in.pending[n].tick <= tick {
			n++
		}
		credit = g.reach(i, n, credit)
	}
	return credit
}

// reach moves the positions of a source to the last of its n oldest pending steps, and gives credit back for them.
func (g *Group[R]) reach(source, n int, credit []Credit) []Credit {
	if n == 0 {
		return credit
	}
	in := &g.sources[source]
	g.base.Positions[source] = in.pending[n-1].at
	g.arrivals++
	bytes := int64(0)
	for _, p := range in.pending[:n] {
		if p.feed == in.feed {
			bytes += StepBytes
		}
	}
	in.pending = in.pending[:copy(in.pending, in.pending[n:])]
	if bytes == 0 {
		return credit
	}
	return append(credit, Credit{source, bytes})
}

// popInOrder does the same tick by tick, for the watermark's sake.
func (g *Group[R]) popInOrder(done ids.Tick, credit []Credit) []Credit {
	for {
		next := MaxTick
		for i := range g.sources {
			if p := g.sources[i].pending; len(p) > 0 {
				next = min(next, p[0].tick)
			}
		}
		if next > done {
			break
		}
		// First up to the tick before: a partition that becomes idle in between must not count by what it gets in this tick.
		g.steps = g.events.Step(next-1, g.steps)
		for i := range g.sources {
			if p := g.sources[i].pending; len(p) > 0 && p[0].tick == next {
				g.events.Observe(i, p[0].at)
				credit = g.reach(i, 1, credit)
			}
		}
		g.steps = g.events.Step(next, g.steps)
	}
	g.steps = g.events.Step(done, g.steps)
	g.base.Watermarks = g.events.Watermarks()
	g.trimSteps()
	return credit
}

// trimSteps forgets the rises of the marks that all targets have passed; slices that were handed out stay as they are.
func (g *Group[R]) trimSteps() {
	if len(g.steps) < 256 {
		return
	}
	low := g.front.Done
	for _, t := range g.targets {
		low = min(low, g.DoneOf(t))
	}
	n := 0
	for n+1 < len(g.steps) && g.steps[n+1].Tick <= low {
		n++
	}
	if n >= len(g.steps)/2 {
		g.steps = append([]MarkStep(nil), g.steps[n:]...)
	}
}

// Stop ends the group: it takes no step any more, and what waits for targets is dropped.
func (g *Group[R]) Stop() {
	if g.stopped {
		return
	}
	for _, t := range g.targets { // while it is known what waits for them
		t.caughtUp, t.Done = g.caughtUp(t), g.DoneOf(t)
		g.drop(t)
	}
	g.stopped = true
}

// Remove takes a target out of the group. Its feeds have to be opened anew, for the others.
func (g *Group[R]) Remove(t *Target[R]) {
	t.stopped = true
	g.drop(t)
	g.bySlot[t.Slot] = nil
	g.targets = slices.DeleteFunc(slices.Clone(g.targets), func(o *Target[R]) bool { return o == t })
}

// RestsUntil returns the tick below which nothing can come of a higher frontier, unless a source sends something: Advance wakes nobody and gives no
// credit back, however much later it is called. 0: the group has something to do.
func (g *Group[R]) RestsUntil() ids.Tick {
	if g.front.Done < g.shape.Created {
		return 0
	}
	for i := range g.sources {
		if len(g.sources[i].pending) > 0 {
			return 0
		}
	}
	until, holds := MaxTick, false
	for _, t := range g.targets {
		if t.working || t.Blocked || t.Building != 0 || len(t.queue) > 0 || t.Done < g.shape.Created || g.due(t) {
			return 0
		}
		until, holds = min(until, g.nextTick(t)), holds || t.NextDue != DueNever
	}
	if holds && g.events != nil {
		until = g.events.nextIdle(until)
	}
	return until
}

// Stopped tells whether the group has ended.
func (g *Group[R]) Stopped() bool { return g.stopped }

// Broken tells whether the group has to begin again at what is stored.
func (g *Group[R]) Broken() bool { return g.broken }

// Done is the tick up to which everything is here.
func (g *Group[R]) Done() ids.Tick { return g.front.Done }

// Complete is the tick up to which everything of one source is here.
func (g *Group[R]) Complete(source int) ids.Tick { return g.front.Sources[source].Complete() }

// Arrivals rises when a step arrives, and again when its tick is complete. Idle targets store their positions after it has risen.
func (g *Group[R]) Arrivals() uint64 { return g.arrivals }

// Heard tells whether a source has sent anything.
func (g *Group[R]) Heard(source int) bool { return g.sources[source].heard }

// Received is the position after the last step that has come of a source.
func (g *Group[R]) Received(source int) Position { return g.sources[source].received }

// Reached is a source's position at the tick up to which everything is here.
func (g *Group[R]) Reached(source int) Position { return g.base.Positions[source] }

// String tells where the group stands, for a test that got stuck.
func (g *Group[R]) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "done %d stopped %v broken %v unheard %d steps %d", g.front.Done, g.stopped, g.broken, g.unheard, len(g.steps))
	for i := range g.sources {
		in := &g.sources[i]
		fmt.Fprintf(&b, "\n  source %d: %+v received %+v pending %d queued %d", i, g.front.Sources[i], in.received, len(in.pending), in.queued)
	}
	for _, t := range g.targets {
		fmt.Fprintf(&b, "\n  target %d: %+v queue %d (%d B) working %v", t.Slot, t.Standing, len(t.queue), t.queued, t.working)
	}
	return b.String()
}
