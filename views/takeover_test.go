package views

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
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
			if needs := n.rt.ReplicaNeeds(); len(needs.Replicas) != 4 {
				t.Fatalf("the primary needs %v, want both other replicas of both partitions", needs)
			}
			eventually(t, "the view names the missing nodes", func() bool { return strings.Contains(n.rt.Stats()[0].LastError, "waiting for n") })
			c.start(c.nodes[1])
			c.start(c.nodes[2])
			eventually(t, "the primary releases the replicas", func() bool { return len(n.rt.ReplicaNeeds().Replicas) == 0 })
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
	eventually(t, "the primary misses the copies", func() bool {
		lagging := rt.ReplicaNeeds().Lagging
		return len(lagging) == 2 && lagging[0].Node == nodeName(1) && lagging[1].Node == nodeName(1) && lagging[0].Lacks == 100
	})
	c.forgets(c.nodes[1])
	eventually(t, "the replica has durable copies", func() bool { return len(rt.ReplicaNeeds().Lagging) == 0 })
	c.stop(c.nodes[0])
	c.stop(c.nodes[2])
	c.leads(1)
	c.fill(rng, 2, 20)
	c.check(100, v, m, c.tick)
}
