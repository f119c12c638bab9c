package views

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestKeepChanges: the changes of a view that a sink hasn't taken outlive the retention, but not the room for them.
func TestKeepChanges(t *testing.T) {
	c := newTestCluster(t, 1, 2, func(cfg *Config) {
		cfg.RetainTicks, cfg.FlushInterval, cfg.RetainBytes = 10_000, time.Millisecond, 200<<10
	})
	rng := rand.New(rand.NewPCG(1, 1))
	c.createView(100, perKey(), false)
	rt := c.nodes[0].rt
	first := c.tick
	kept := func() bool {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		err := rt.Reader().Subscribe(ctx, 100, []ids.PartitionID{0}, first, func(ids.Tick, *record.Delta) error { cancel(); return nil })
		return reasonOf(err) != ReasonTickNotRetained
	}
	rt.Durability().KeepChanges(map[ids.StreamID]ids.Tick{100: first})
	poll.Until(t, "changes are kept for the sink alone", func() bool {
		c.fill(rng, 5, 5)
		return rt.Durability().HeldChanges(100) > 2000
	})
	if !kept() {
		t.Fatal("a change went that the sink hasn't taken")
	}
	rt.Durability().KeepChanges(map[ids.StreamID]ids.Tick{100: c.tick})
	poll.Until(t, "what was taken goes", func() bool {
		c.fill(rng, 1, 5)
		return !kept()
	})
	first = c.tick
	rt.Durability().KeepChanges(map[ids.StreamID]ids.Tick{100: first})
	poll.Until(t, "more than there is room for goes", func() bool {
		c.fill(rng, 5, 50)
		return !kept()
	})
	if held := rt.Durability().HeldChanges(100); held > 250<<10 {
		t.Errorf("%d bytes are held", held)
	}
}

func TestChangesAreKeptForAnIrreplaceableView(t *testing.T) {
	c := newTestCluster(t, 1, 2, func(cfg *Config) { cfg.FlushInterval, cfg.RetainBytes = time.Millisecond, 1<<10 })
	rng, over := rand.New(rand.NewPCG(1, 1)), overCounts(100)
	m := c.createView(100, perKey(), false)
	c.createView(101, over, true)
	c.fill(rng, 2, 5)
	c.check(101, over, m, c.tick)
	setPause := func(pause *internalv1.ViewPause) {
		c.change(func(st *internalv1.ClusterState) {
			st.Views = []*internalv1.ViewDef{st.Views[0], proto.CloneOf(st.Views[1])}
			st.Views[1].Pause, st.Views[1].Run = pause, st.Views[1].Run+1
		})
	}
	setPause(&internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_STATEMENT})
	for range 20 {
		c.fill(rng, 5, 200)
		c.check(100, perKey(), m, c.tick)
	}
	c.stop(c.nodes[0])
	c.start(c.nodes[0])
	setPause(nil)
	c.fill(rng, 1, 5)
	c.check(101, over, m, c.tick)
}
