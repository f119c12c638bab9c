package views

import (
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
