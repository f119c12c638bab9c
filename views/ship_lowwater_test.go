package views

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
)

// retainedCluster is a cluster whose stream has a retention, which truncates as far as the views allow.
func retainedCluster(t *testing.T, nodes int, patience time.Duration) *testCluster {
	c := newTestCluster(t, nodes, 2, func(cfg *Config) {
		cfg.DurableInterval, cfg.FlushInterval, cfg.Ship.Patience = 5*time.Millisecond, time.Millisecond, patience
	})
	def := streamDef()
	def.RetentionBytes = 1
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
	})
	return c
}

// rises waits until both logs may be truncated above what they are now, and does it.
func (c *testCluster) rises(t *testing.T, rng *rand.Rand) {
	t.Helper()
	for p := range ids.PartitionID(2) {
		poll.Until(t, "the low water rises", func() bool {
			c.fill(rng, 1, 3)
			low, _ := c.primary(p).rt.Durability().LowWater(testStream, p)
			if low <= c.logs.start[p] {
				return false
			}
			c.logs.truncate(p, low)
			return true
		})
	}
}

// A replica that confirms a tick may have only the first of two flushes at that tick.
func TestPositionsOfARepeatedTickDoNotCount(t *testing.T) {
	c, rng, v := retainedCluster(t, 2, time.Hour), rand.New(rand.NewPCG(7, 1)), perKey()
	c.leads(0)
	m := c.createView(100, v, false)
	c.fill(rng, 5, 20)
	c.check(100, v, m, c.tick)
	tg := c.nodes[0].rt.all.Load().targets[0]
	var first *shipping.Positions
	poll.Until(t, "two flushes at the last tick", func() bool {
		tg.mu.Lock()
		defer tg.mu.Unlock()
		if err := tg.flush(); err != nil || tg.writer.Tick() != c.tick || tg.positions.cut.Tick != c.tick {
			return false
		}
		first = &shipping.Positions{Tick: c.tick, Cut: progress.Cut{Positions: make([]progress.Position, len(tg.positions.cut.Positions))}}
		tg.positions.saved.Store(first)
		return tg.flush() == nil
	})
	if tg.positions.saved.Load() != first {
		t.Fatal("the positions of the second flush count")
	}
	c.closeTick(c.tick+10_000, []int{0, 1})
	poll.Until(t, "they are stored at a later tick", func() bool { return tg.positions.saved.Load().Tick > first.Tick })
}

// TestShipLowWater: logs are kept as far back as a replica that is behind needs them, should it become the primary.
func TestShipLowWater(t *testing.T) {
	c := retainedCluster(t, 2, time.Millisecond) // the patience does not apply without a quorum
	rng := rand.New(rand.NewPCG(7, 1))
	v := perKey()
	m := c.createView(100, v, false)
	c.fill(rng, 10, 20)
	c.rises(t, rng)
	c.loses(1)
	for range 30 {
		c.fill(rng, 3, 20)
		c.check(100, v, m, c.tick)
		for p := range ids.PartitionID(2) {
			low, _ := c.primary(p).rt.Durability().LowWater(testStream, p)
			c.logs.truncate(p, low)
		}
	}
	c.stop(c.nodes[0]) // the other one has only what it had
	c.start(c.nodes[1])
	c.change(func(st *internalv1.ClusterState) {
		for _, p := range st.Partitions {
			p.Epoch++
			p.Primary = "n1"
		}
	})
	c.fill(rng, 2, 20)
	c.check(100, v, m, c.tick)
}

// TestShipDeadReplica: a replica that doesn't come back doesn't hold logs for ever.
func TestShipDeadReplica(t *testing.T) {
	c := retainedCluster(t, 3, 50*time.Millisecond)
	rng := rand.New(rand.NewPCG(8, 1))
	v := perKey()
	m := c.createView(100, v, false)
	c.fill(rng, 10, 20)
	c.rises(t, rng)
	c.loses(1)
	for range 3 {
		c.fill(rng, 5, 20)
		c.rises(t, rng)
	}
	c.check(100, v, m, c.tick)
}
