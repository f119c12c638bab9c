package progress

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
)

var noMarks = operator.NoMarks

// Target is one target partition as its group knows it.
type Target[R any] struct {
	Slot ids.Slot
	Standing
	loaded Cut // what it had stored when it was loaded; immutable

	queue    itemQueue[R]
	queued   int64 // bytes
	took     int   // items, the last time
	working  bool  // it was given work, and hasn't told how it ended
	stopped  bool
	caughtUp bool // its group has stopped, and nothing waited for it
}

// NewTarget makes a target that was loaded with these positions.
func NewTarget[R any](p ids.Slot, now Standing, loaded Cut) *Target[R] {
	return &Target[R]{Slot: p, Standing: now, loaded: loaded}
}

// Standing is where a target stands after its last work.
type Standing struct {
	Blocked  bool     // the state store takes nothing now
	Done     ids.Tick // ended with the last work, or without any; see follows
	Building ids.Tick // pushed early, not ended; 0: none
	NextDue  int64    // lowest watermark at which held rows come out
	NextTick ids.Tick // lowest tick at which the time alone changes rows; MaxTick: none
}

// Values of NextDue besides watermarks.
const (
	DueUnknown = math.MinInt64 // the operators must be asked
	DueNever   = math.MaxInt64 // nothing is held back
)

// Queued is how many bytes of rows wait for the target.
func (t *Target[R]) Queued() int64 { return t.queued }

// Working tells whether somebody works for the target.
func (t *Target[R]) Working() bool { return t.working }

// Stopped tells whether the target was taken out of its group.
func (t *Target[R]) Stopped() bool { return t.stopped }

// Item is the rows of one source, tick and target.
type Item[R any] struct {
	Tick   ids.Tick
	Source int
	Bytes  int64
	Data   R
	seq    uint64 // in order of arrival
}

// itemQueue is a heap by tick, source, arrival.
type itemQueue[R any] []Item[R]

func (a *Item[R]) compare(b *Item[R]) int {
	if a.Tick != b.Tick {
		return cmp.Compare(a.Tick, b.Tick)
	}
	if a.Source != b.Source {
		return cmp.Compare(a.Source, b.Source)
	}
	return cmp.Compare(a.seq, b.seq)
}

func (q itemQueue[R]) less(i, j int) bool { return q[i].compare(&q[j]) < 0 }

// push and pop are those of container/heap, which allocates for each item.
func (q *itemQueue[R]) push(x Item[R]) {
	*q = append(*q, x)
	items := *q
	for i := len(items) - 1; i > 0; {
		up := (i - 1) / 2
		if !items.less(i, up) {
			return
		}
		items[i], items[up] = items[up], items[i]
		i = up
	}
}

// pop takes the first item out; there must be one.
func (q *itemQueue[R]) pop() Item[R] {
	items := *q
	first, last := items[0], len(items)-1
	items[0], items[last] = items[last], Item[R]{}
	items = items[:last]
	*q = items
	for i := 0; ; {
		down := 2*i + 1
		if down+1 < last && items.less(down+1, down) {
			down++
		}
		if down >= last || !items.less(down, i) {
			return first
		}
		items[i], items[down] = items[down], items[i]
		i = down
	}
}

// ready tells whether a target has something to do.
func (g *Group[R]) ready(t *Target[R]) bool {
	if t.stopped || t.working || t.Blocked {
		return false // whoever works looks again before it ends
	}
	created := g.shape.Created
	if t.Done < created {
		if !g.MayBegin() {
			return false
		}
		return g.front.Done >= created || len(t.queue) > 0 && t.queue[0].Tick <= created && g.inTurn(t.queue[0].Source)
	}
	if len(t.queue) > 0 && t.queue[0].Tick <= g.front.Done || t.Building != 0 && t.Building <= g.front.Done {
		return true
	}
	return g.due(t) || g.early(t)
}

// MayBegin tells whether all logs have what the view's history needs of them. Before that nothing is computed, as it would replace
// what other replicas have of the view.
func (g *Group[R]) MayBegin() bool {
	if g.unheard == 0 {
		return true
	}
	for i := range g.sources {
		if !g.sources[i].heard && !g.shape.Sources[i].Output && g.front.Sources[i].Complete() < g.shape.Created {
			return false
		}
	}
	return true
}

// inTurn tells whether rows of a source may be taken in the history: all sources of lower levels are complete.
func (g *Group[R]) inTurn(source int) bool {
	if !g.levels {
		return true
	}
	for i, s := range g.shape.Sources {
		if s.Level < g.shape.Sources[source].Level && g.front.Sources[i].Complete() < g.shape.Created {
			return false
		}
	}
	return true
}

// due tells whether the watermark, or the time, has passed what a target holds back.
func (g *Group[R]) due(t *Target[R]) bool {
	if g.nextTick(t) <= g.front.Done {
		return true
	}
	if n := len(g.steps); n > 0 && g.events != nil {
		last := &g.steps[n-1]
		return last.Tick > t.Done && last.At(last.Tick).Watermark >= t.NextDue
	}
	return false
}

// nextTick returns the lowest tick at which time alone changes a target's rows, by now() or by raising the watermark.
func (g *Group[R]) nextTick(t *Target[R]) ids.Tick {
	if n := len(g.steps); n > 0 && g.steps[n-1].Streams != nil {
		return min(t.NextTick, g.steps[n-1].Reaches(t.NextDue, t.Done))
	}
	return t.NextTick
}

// early tells whether a target must take rows of a tick that isn't complete, because a sender that has more of it could run
// out of credit: no lower tick can come, and it is pushed, but not ended. A sender hears of credit once there is a quarter of
// the window, so one that waits for half of it may know of a quarter less than is queued.
func (g *Group[R]) early(t *Target[R]) bool {
	if len(t.queue) == 0 || t.queue[0].Tick != g.front.Done+1 || g.queued <= g.window/4 {
		return false
	}
	for i := range g.sources {
		if g.sources[i].queued > g.window/4 && g.front.Sources[i].Complete() <= g.front.Done {
			return true
		}
	}
	return false
}

// count counts bytes of a source that come into a target's queue, or leave it.
func (g *Group[R]) count(t *Target[R], source int, bytes int64) {
	t.queued += bytes
	g.sources[source].queued += bytes
	g.queued += bytes
}

// drop forgets what waits for a target.
func (g *Group[R]) drop(t *Target[R]) {
	for i := range t.queue {
		g.count(t, t.queue[i].Source, -t.queue[i].Bytes)
	}
	t.queue = nil
}

// follows tells whether a target has nothing to do. It has done as much as the frontier then, and that is noted: once rows come for it, it is still
// as far as it was, and not where it had rows before, maybe seconds ago.
func (g *Group[R]) follows(t *Target[R]) bool {
	if g.stopped || t.working || t.stopped || t.Blocked || t.Done < g.shape.Created || g.ready(t) {
		return false
	}
	t.Done = max(t.Done, g.front.Done)
	return true
}

// DoneOf is the tick that a target has finished. It never goes back.
func (g *Group[R]) DoneOf(t *Target[R]) ids.Tick { return t.Done }

// Work is what a target takes from its group at a time.
type Work[R any] struct {
	Items   []Item[R] // in order
	Through ids.Tick
	Early   bool // the items' last tick isn't complete
	Finish  bool // the history is complete with these
	History bool
	Steps   []MarkStep // all known ones; not to be changed
	Cut     *Cut       // the positions behind these items, when they can be stored
}

// usualItems is up to how many items a target has room for at once: mostly it takes all that waits, and as many as before.
const usualItems = 32

// dequeue takes a target's items up to a tick out of its queue, in order; in the history only those of sources whose turn it is. Where that is all of them the
// queue's memory goes with them: thousands of targets that wait for rows need none.
func (g *Group[R]) dequeue(t *Target[R], limit ids.Tick, history bool) []Item[R] {
	if !history && !slices.ContainsFunc(t.queue, func(it Item[R]) bool { return it.Tick > limit }) {
		items := t.queue
		t.queue = nil
		slices.SortFunc(items, func(a, b Item[R]) int { return a.compare(&b) })
		for i := range items {
			g.count(t, items[i].Source, -items[i].Bytes)
		}
		return items
	}
	items := make([]Item[R], 0, min(len(t.queue), usualItems))
	for len(t.queue) > 0 && t.queue[0].Tick <= limit {
		if history && !g.inTurn(t.queue[0].Source) {
			break
		}
		it := t.queue.pop()
		g.count(t, it.Source, -it.Bytes)
		items = append(items, it)
	}
	if len(t.queue) == 0 {
		t.queue = nil
	}
	return items
}

// Take hands a target what it has to do; false when there is nothing. Finished has to follow. cut asks for the positions behind it, which
// a target gets anyway while it reads the history of logs.
func (g *Group[R]) Take(t *Target[R], cut bool) (Work[R], bool) {
	if g.stopped || !g.ready(t) {
		return Work[R]{}, false
	}
	w := Work[R]{Through: g.front.Done, Steps: g.steps}
	limit := g.front.Done
	switch {
	case t.Done < g.shape.Created:
		w.History, limit, w.Through = true, g.shape.Created, 0
		if g.front.Done >= limit {
			w.Finish, w.Through = true, limit
		}
	case (len(t.queue) == 0 || t.queue[0].Tick > limit) && g.early(t):
		w.Early = true
		limit++
	}
	w.Items = g.dequeue(t, limit, w.History)
	t.took = len(w.Items)
	// The positions behind these items are taken together with them: with a step that comes later they would say that its rows were taken.
	switch {
	case w.History && !g.shape.Derived:
		c := g.historyCut(t)
		w.Cut = &c
	case !w.History && cut:
		c := g.cut()
		w.Cut = &c
	}
	t.working = true
	return w, true
}

// Finished tells where a target stands after its work, and returns whether there is more for it: nobody is told to wake it for what came meanwhile.
func (g *Group[R]) Finished(t *Target[R], now Standing) (more bool) {
	t.working, t.Standing = false, now
	return !g.follows(t) && !g.stopped && g.ready(t)
}

// Unblock tells whether a target waits for room in the state store, and lets it go on if there is.
func (g *Group[R]) Unblock(t *Target[R], room bool) (was bool) {
	was = t.Blocked
	t.Blocked = was && !room
	g.follows(t)
	return was
}

// Passed tells whether all targets have done a tick. It goes on where the last call has found one that hadn't, until all have.
func (g *Group[R]) Passed(tick ids.Tick) bool {
	for ; g.passing < len(g.targets); g.passing++ {
		if g.DoneOf(g.targets[g.passing]) < tick {
			return false
		}
	}
	g.passing = 0
	return true
}

// cut returns the positions at the frontier. They change only with its tick, so all targets get the same copy.
func (g *Group[R]) cut() Cut {
	if g.lastCut.Tick == g.base.Tick && len(g.lastCut.Positions) == len(g.base.Positions) {
		return g.lastCut
	}
	c := Cut{Tick: g.base.Tick, Watermarks: g.base.Watermarks, Positions: slices.Clone(g.base.Positions)}
	for i := range c.Positions {
		c.Positions[i].Through = c.Tick
	}
	g.lastCut = c
	return c
}

// historyCut returns the positions of a target that has taken all that waited for it of the history. A piece without rows for it
// counts too: else it would have to be read again.
func (g *Group[R]) historyCut(t *Target[R]) Cut {
	c := Cut{Positions: slices.Clone(t.loaded.Positions)}
	for i := range c.Positions {
		if past := g.sources[i].past; c.Positions[i].Before(past) && g.inTurn(i) {
			c.Positions[i] = past
		}
	}
	return c
}

// caughtUp tells whether nothing waits for a target: it stands where the group's frontier does.
func (g *Group[R]) caughtUp(t *Target[R]) bool {
	return !t.working && g.base.Tick == g.front.Done && g.DoneOf(t) == g.front.Done
}

// Rest returns how far a target is that has applied so much, and the positions that it may store, if nothing waits for it; false: what it
// knows of both remains.
func (g *Group[R]) Rest(t *Target[R], applied ids.Tick) (ids.Tick, Cut, bool) {
	if applied < g.shape.Created {
		waits := t.working || t.stopped || g.stopped || len(t.queue) > 0 && t.queue[0].Tick <= g.shape.Created
		if waits || g.shape.Derived {
			return applied, Cut{}, false
		}
		return applied, g.historyCut(t), true
	}
	if g.stopped && t.caughtUp || !g.stopped && g.caughtUp(t) {
		return g.front.Done, g.cut(), true
	}
	return applied, Cut{}, false
}
