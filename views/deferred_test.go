package views

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/test/kit/poll"
)

// longestDeferral is how long the sources of an unwatched view may wait while ticks are closed.
const longestDeferral = ids.Tick(100_000)

// deferredRun has a view that nobody has looked at.
type deferredRun struct {
	*testCluster
	rng   *rand.Rand
	rt    *Runtime
	model *model
}

func newDeferredRun(t *testing.T, patience time.Duration) *deferredRun {
	c := newTestCluster(t, 1, 2, func(cfg *Config) { cfg.deferPatience = patience })
	r := &deferredRun{testCluster: c, rng: rand.New(rand.NewPCG(1, 1)), rt: c.nodes[0].rt}
	r.model = c.createView(100, perKey(), false)
	r.readAtOnce("the history", longestDeferral, 3)
	r.readAtOnce("a tick after a pause", longestDeferral, 3)
	return r
}

// next closes a tick with so many records in each partition.
func (r *deferredRun) next(gap ids.Tick, records int) {
	tick := r.tick + gap
	for p := 0; p < 2 && records > 0; p++ {
		r.append(ids.PartitionID(p), tick, randomEvents(r.rng, tick, records))
	}
	r.closeTick(tick, []int{0, 1})
}

// awaitDone waits for the view without looking at it.
func (r *deferredRun) awaitDone() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	if _, err := awaitAll(ctx, r.rt.all.Load().targets, r.tick); err != nil {
		r.t.Fatal(err)
	}
	for _, s := range r.rt.all.Load().sources() { // each notes how much it has read after it has sent it
		poll.Until(r.t.(*testing.T), "the source rests", func() bool { return s.Idle() })
	}
}

func (r *deferredRun) readAtOnce(what string, gap ids.Tick, records int) {
	r.t.Helper()
	if r.next(gap, records); r.rt.Reader().Deferred(100) == r.tick {
		r.t.Fatalf("%s is deferred", what)
	}
	r.awaitDone()
}

func (r *deferredRun) deferred() {
	r.t.Helper()
	if r.next(1000, 3); r.rt.Reader().Deferred(100) != r.tick {
		r.t.Fatalf("tick %d is read at once; the last that wasn't is %d", r.tick, r.rt.Reader().Deferred(100))
	}
}

// TestDeferredTurn: a view that nobody looks at has its turn as ticks go on, with the rows of each tick.
func TestDeferredTurn(t *testing.T) {
	r := newDeferredRun(t, time.Hour)
	first := r.tick
	for range 5 {
		r.deferred()
	}
	last := r.tick
	for r.tick < last+longestDeferral {
		r.next(2000, 0)
	}
	r.awaitDone()
	for tick := first; tick <= last; tick += 1000 {
		r.check(100, perKey(), r.model, tick)
	}
}

// TestDeferredReader: a reader needs no further tick, and what follows him isn't deferred.
func TestDeferredReader(t *testing.T) {
	r := newDeferredRun(t, time.Hour)
	r.deferred()
	r.check(100, perKey(), r.model, r.tick)
	defer r.rt.priority.watch(r.rt.all.Load().views[100])()
	r.readAtOnce("a tick that somebody waits for", 1000, 3)
}

func TestDeferredHeavy(t *testing.T) {
	r := newDeferredRun(t, time.Hour)
	r.readAtOnce("a tick after a pause", longestDeferral, 2000)
	r.readAtOnce("a tick after a large one", 1000, 3)
	r.deferred()
}

// TestDeferredLastTick: what was closed is read though no other tick comes.
func TestDeferredLastTick(t *testing.T) {
	r := newDeferredRun(t, 10*time.Millisecond)
	r.deferred()
	r.awaitDone()
}
