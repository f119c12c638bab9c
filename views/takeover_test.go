package views

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/shipping"
)

// TestTakeoverNeedsReplicas makes a node without a view's state the primary of partitions that have surplus replicas.
func TestTakeoverNeedsReplicas(t *testing.T) {
	for _, v := range []testView{perKey(), filtered(), windows(true), histogram(), deep()} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(3, 1))
			c, m := trimmedCluster(t, rng, v)
			c.change(func(st *internalv1.ClusterState) { st.Replicas = 1 })
			c.stop(c.nodes[1])
			c.stop(c.nodes[2])
			n := c.nodes[0]
			c.forgets(n)
			c.leads(0)
			if needs := n.rt.Recovery().ReplicaNeeds(); len(needs.Replicas) != 4 {
				t.Fatalf("the primary needs %v, want both other replicas of both partitions", needs)
			}
			poll.Until(t, "the view names the missing nodes", func() bool { return strings.Contains(n.rt.Status().Stats()[0].LastError, "waiting for n") })
			if snap, err := n.rt.SnapshotState(); err == nil {
				t.Error("a backup may begin without the state", snap.Close())
			}
			c.start(c.nodes[1])
			c.start(c.nodes[2])
			poll.Until(t, "the primary releases the replicas", func() bool { return len(n.rt.Recovery().ReplicaNeeds().Replicas) == 0 })
			poll.Until(t, "a backup may begin", func() bool { snap, err := n.rt.SnapshotState(); return err == nil && snap.Close() == nil })
			c.stop(c.nodes[1])
			c.stop(c.nodes[2])
			c.fill(rng, 5, 20)
			c.check(100, v, m, c.tick)
		})
	}
}

// TestFailedViewIsShipped gives a failed view's state to a replica that has none. A drain would otherwise wait indefinitely.
func TestFailedViewIsShipped(t *testing.T) {
	rng, v := rand.New(rand.NewPCG(3, 1)), perKey()
	c, m := trimmedCluster(t, rng, v)
	c.leads(0)
	c.fill(rng, 2, 20)
	c.check(100, v, m, c.tick)
	rt := c.nodes[0].rt
	rt.failView(rt.all.Load().views[100], errors.New("injected"))
	c.stop(c.nodes[1])
	poll.Until(t, "the primary misses the copies", func() bool {
		lagging := rt.Recovery().ReplicaNeeds().Lagging
		return len(lagging) == 2 && lagging[0].Node == nodeName(1) && lagging[1].Node == nodeName(1) && lagging[0].Lacks == 100
	})
	c.forgets(c.nodes[1])
	poll.Until(t, "the replica has durable copies", func() bool { return len(rt.Recovery().ReplicaNeeds().Lagging) == 0 })
	c.stop(c.nodes[0])
	c.stop(c.nodes[2])
	c.leads(1)
	c.fill(rng, 2, 20)
	c.check(100, v, m, c.tick)
}

// TestPrimaryIsLostDuringFullCopy leaves only a follower whose state is being overwritten.
func TestPrimaryIsLostDuringFullCopy(t *testing.T) {
	for _, v := range []testView{perKey(), filtered(), histogram()} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			c, rng := retainedCluster(t, 2, time.Hour), rand.New(rand.NewPCG(3, 1))
			c.leads(0)
			m := c.createView(100, v, false)
			c.fill(rng, 10, 20)
			c.rises(t, rng)
			primary, follower := c.nodes[0], c.nodes[1]
			c.stop(follower)
			c.fill(rng, 5, 20)
			c.check(100, v, m, c.tick)
			c.stop(primary) // it forgets the batches that the follower lacks
			c.start(follower)
			c.cfg = func(cfg *Config) { cfg.Ship.ChunkBytes, cfg.Ship.BytesPerSecond = 64, 1 }
			c.start(primary)
			poll.Until(t, "a partial copy", func() bool {
				return slices.ContainsFunc(primary.rt.all.Load().targets, func(target *target) bool {
					mark, _ := shipping.ReadMark(follower.store, shipping.KeyOf(target.plan, target.p))
					return mark.Copying
				})
			})
			c.loses(0)
			c.fill(rng, 2, 20)
			c.check(100, v, m, c.tick)
			poll.Until(t, "the snapshots are released", func() bool {
				return !slices.ContainsFunc(follower.rt.all.Load().targets, func(target *target) bool { return follower.rt.ship.HasFallback(shipping.KeyOf(target.plan, target.p)) })
			})
		})
	}
}
