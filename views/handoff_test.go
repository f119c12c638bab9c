package views

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestHandOff: on a node that is alone, a stage's output goes without waiting for the store to be made durable, and power failures in between change no answer.
func TestHandOff(t *testing.T) {
	c := newTestCluster(t, 1, 4, func(cfg *Config) { cfg.FlushInterval, cfg.DurableInterval = time.Millisecond, time.Hour })
	rng := rand.New(rand.NewPCG(1, 1))
	c.fill(rng, 3, 20)
	views := map[ids.StreamID]testView{100: deep(), 101: diamond(), 102: relayed(), 103: everywhere(4)}
	models := map[ids.StreamID]*model{}
	for id, v := range views {
		models[id] = c.createView(id, v, false)
	}
	n := c.nodes[0]
	letGo := func(since ids.Tick) bool {
		gone := 0
		for _, t := range n.rt.all.Load().targets {
			if t.plan.Last || ids.Tick(t.output.last.Load()) <= since {
				continue
			}
			t.mu.Lock()
			floor := t.data.Floor()
			t.mu.Unlock()
			if floor <= since {
				return false
			}
			gone++
		}
		return gone > 0
	}
	for range roundsOf(testsize.Pick(4, 12)) {
		since := c.tick
		poll.Until(t, "all stages have let go of what they put out before", func() bool {
			c.fill(rng, 1, 10)
			for id, v := range views { // on a slow machine, the input would otherwise outrun the views
				c.check(id, v, models[id], c.tick)
			}
			return letGo(since)
		})
		c.fill(rng, rng.IntN(5), 10)
		c.crash(n, rng)
		c.fill(rng, 1, 10)
		for id, v := range views {
			c.check(id, v, models[id], c.tick)
		}
	}
	if redone := n.rt.Metrics().Redone; redone > 0 {
		t.Errorf("%d stages were computed again", redone)
	}
}

// TestNoHandOff: where there are replicas, a stage keeps its output until they have made durable what came of it.
func TestNoHandOff(t *testing.T) {
	c := newTestCluster(t, 2, 2, func(cfg *Config) { cfg.FlushInterval, cfg.DurableInterval = time.Millisecond, time.Hour })
	rng := rand.New(rand.NewPCG(1, 1))
	v := deep()
	m := c.createView(100, v, false)
	for range 20 {
		c.fill(rng, 1, 10)
		c.check(100, v, m, c.tick)
	}
	for _, n := range c.nodes {
		for _, target := range n.rt.all.Load().targets {
			target.mu.Lock()
			if floor := target.data.Floor(); floor > m.created {
				t.Errorf("stage %d has let go of its output up to %d", target.plan.Index, floor)
			}
			target.mu.Unlock()
		}
	}
}
