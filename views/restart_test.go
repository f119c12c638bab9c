package views

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestBeginAnew: once another copy of a log counts, views are computed again and those over them follow, but for one that would lose by it.
func TestBeginAnew(t *testing.T) {
	c := newTestCluster(t, 1, 2, nil)
	n := c.nodes[0]
	c.stop(n)
	var mu sync.Mutex
	var begun []ids.StreamID
	c.begin = func(_ context.Context, id ids.StreamID, _ ids.Tick) error {
		mu.Lock()
		defer mu.Unlock()
		begun = append(begun, id)
		return nil
	}
	asked := func(want ...ids.StreamID) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			return slices.Equal(begun, want)
		}
	}
	c.start(n)
	c.createView(100, perKey(), false)
	c.createView(101, overCounts(100), false)
	c.createView(102, filtered(), true) // of what comes after it
	c.fill(rand.New(rand.NewPCG(1, 1)), 2, 10)
	if kept := n.rt.BeginAnew(); !slices.Equal(kept, []string{filtered().name}) {
		t.Errorf("%q go on with what they have", kept)
	}
	poll.Until(t, "the view that others are over is asked to begin anew, alone", asked(100))
	c.change(func(st *internalv1.ClusterState) {
		st.Views[0] = proto.CloneOf(st.Views[0])
		st.Views[0].CreatedTick = uint64(c.tick)
	})
	poll.Until(t, "the view over it follows", asked(100, 101))
}

// TestTooManyChangesSinceBeginning: a view that has to be computed again begins anew where the one below has changed more since than can be taken back.
func TestTooManyChangesSinceBeginning(t *testing.T) {
	c := newTestCluster(t, 1, 2, func(cfg *Config) { cfg.UndoBytes = 1 })
	n := c.nodes[0]
	c.stop(n)
	var begun atomic.Uint64
	c.begin = func(_ context.Context, id ids.StreamID, _ ids.Tick) error {
		begun.Store(uint64(id))
		return nil
	}
	c.start(n)
	rng := rand.New(rand.NewPCG(1, 1))
	below, over := perKey(), overCounts(100)
	m := c.createView(100, below, false)
	c.fill(rng, 2, 10)
	c.createView(101, over, false)
	c.check(101, over, m, c.tick)
	c.fill(rng, 5, 10)
	c.check(101, over, m, c.tick)
	c.lose(n, func(b *storage.Batch) { b.DeleteRange(storage.StateViewRange(101)) })
	poll.Until(t, "it is asked to begin anew", func() bool {
		c.fill(rng, 1, 1)
		return begun.Load() == 101
	})
}

// A node that has not applied a restart still has the view's old sources. Their rows would be counted in addition to the new backfill.
func TestRestartAppliedLate(t *testing.T) {
	c := newTestCluster(t, 2, 2, nil)
	rng, over := rand.New(rand.NewPCG(1, 1)), overCounts(100)
	m := c.createView(100, perKey(), false)
	c.createView(101, over, false)
	c.fill(rng, 3, 10)
	c.check(101, over, m, c.tick)

	c.unconfigured = c.nodes[1]
	c.change(func(st *internalv1.ClusterState) {
		st.Views[1] = proto.CloneOf(st.Views[1])
		st.Views[1].CreatedTick = uint64(c.tick + 1000)
	})
	const remote = 1 // the source in partition 1
	g := c.nodes[0].rt.all.Load().target(targetKey{101, len(over.plan.Stages) - 1, 0}).group
	first := g.feedOf(remote)
	poll.Until(t, "the other node has served or refused the feed", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.state.Complete(remote) > 0 || g.feeds[remote].feed != first
	})
	c.unconfigured = nil
	c.nodes[1].rt.Configure(c.state)
	c.fill(rng, 3, 10)
	c.check(101, over, m, c.tick)
}
