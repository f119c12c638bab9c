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
