package views

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
)

// feed is a group's subscription to one source partition, on this node or another. It is made anew whenever the source's
// primary or epoch changes or the connection broke; steps of an old one are dropped.
type feed struct {
	group  *group
	src    int // of the group's sources
	p      ids.PartitionID
	node   ids.NodeID
	epoch  ids.Epoch
	id     uint64 // on its inlet
	pos    progress.Position
	window int64

	targets []ids.PartitionID
	stops   []ids.Offset // see Attach
	durable ids.Offset   // as of when it was opened

	lastResort bool // see reader

	reader *reader      // on this node
	inlet  *inlet       // to another node
	owed   atomic.Int64 // credit not yet sent
	closed atomic.Bool
}

// release gives credit back to the source.
func (f *feed) release(n int64) {
	if f.closed.Load() {
		return
	}
	if f.reader != nil {
		f.reader.release(n)
	} else if owed, much := f.owed.Add(n), max(1, f.window/4); owed >= much && owed-n < much {
		f.inlet.poke(f)
	}
}

// open puts a new feed in the place of the source's old one, at the position that the group has reached: by an inlet to
// another node, or of a source on this one. It returns nil when the group has stopped. old, if not nil, must be the one that
// is there.
func (g *group) open(src int, node ids.NodeID, epoch ids.Epoch, old *feed, l *inlet, s *source) *feed {
	f := &feed{group: g, src: src, p: g.sources[src].Partition, node: node, epoch: epoch, window: g.rt.window(), inlet: l}
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := &g.feeds[src]
	if old != nil && sub.feed != old {
		return nil
	}
	was := g.state.Broken()
	pos, ok := g.state.Open(src, f.window)
	if !ok {
		g.lookIfBroken(was)
		return nil
	}
	f.pos, f.durable = pos, sub.durable
	for _, t := range g.targets {
		f.lastResort = f.lastResort || t.lastResort && !g.state.Heard(src)
		f.targets = append(f.targets, t.p)
		if t.loaded.Tick < g.view.Created && !g.derived(src) {
			f.stops = append(f.stops, t.loaded.Positions[src].Offset)
		}
	}
	if s != nil {
		f.reader = newReaderFor(s, f)
	}
	sub.feed = f
	return f
}

// feedOf returns the current feed of a source.
func (g *group) feedOf(src int) *feed {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.feeds[src].feed
}

// lost forgets a feed that its source gave up.
func (g *group) lost(f *feed) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.feeds[f.src].feed == f {
		g.feeds[f.src].feed = nil
		was := g.state.Broken()
		g.state.Lose(f.src)
		g.lookIfBroken(was)
	}
}

// lookIfBroken has the runtime take the group down once it has to begin again at what it has stored. Called with mu held.
func (g *group) lookIfBroken(was bool) {
	if !was && g.state.Broken() {
		g.rt.wakeReap()
	}
}

// input is the stage's input that the feed brings.
func (f *feed) input() *graph.Input { return f.group.plan.Inputs[f.group.sources[f.src].Input] }

// newReaderFor makes the source's side of a feed on this node.
func newReaderFor(s *source, f *feed) *reader {
	g := f.group
	r := newReader(s, f.input().Consumer, f.targets, f.input().Leaf >= 0, f.pos, f.window)
	r.stops, r.durable, r.lastResort = f.stops, f.durable, f.lastResort
	r.deliver = func(st *shuffle.Step, cost int64) { g.receive(f, st, cost) }
	r.refused = func(why refusal) { // Configure, which stopped the source, opens the next one
		if why.gone != nil {
			g.lacks(f, lostInput{src: f.src, reason: why.reason, goneInput: *why.gone})
			return
		}
		if g.lost(f); g.derived(f.src) {
			g.rt.reopenSoon()
		}
	}
	return r
}
