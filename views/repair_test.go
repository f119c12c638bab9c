package views

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// awaitStored waits until a node has the view's current state in all partitions.
func (c *testCluster) awaitStored(t *testing.T, n *testNode) {
	poll.Until(t, "the node has the state", func() bool {
		tick, _ := n.rt.Reader().LocalTick(100, true)
		return tick >= c.tick
	})
}

// removeValueFiles removes those of a stopped node.
func (c *testCluster) removeValueFiles(n *testNode) {
	names, err := n.fs.List("state")
	for _, name := range names {
		if err == nil && strings.HasSuffix(name, ".values") {
			err = n.fs.Remove("state/" + name)
		}
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// scrubUntil scrubs a node, and waits until it has reported damaged view state and all of that is in one state.
func scrubUntil(t *testing.T, n *testNode, want damage.State) {
	t.Helper()
	if err := n.rt.Repairer().Scrub(t.Context(), func(context.Context, int) error { return nil }); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the damage is "+string(want), func() bool {
		items, _ := n.rt.repair.reports.Items()
		items = slices.DeleteFunc(items, func(it damage.Item) bool { return it.Kind != damage.ViewState })
		return len(items) > 0 && !slices.ContainsFunc(items, func(it damage.Item) bool { return it.State != want })
	})
}

// TestDamageIsRepairedFromReplicas damages each node in turn, so the last one is repaired from repaired copies.
func TestDamageIsRepairedFromReplicas(t *testing.T) {
	for _, v := range []testView{perKey(), filtered(), windows(true), histogram(), deep()} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(3, 1))
			c, m := trimmedCluster(t, rng, v)
			for _, n := range c.nodes {
				c.fill(rng, 3, 300)
				c.awaitStored(t, n)
				c.stop(n)
				c.removeValueFiles(n)
				c.start(n)
				c.fill(rng, 2, 20)
				scrubUntil(t, n, damage.Repaired)
				c.fill(rng, 2, 20)
				c.check(100, v, m, c.tick)
			}
		})
	}
}

func TestSalvageGivesUpOnlyTheLastCopy(t *testing.T) {
	t.Run("rows", func(t *testing.T) {
		rng := rand.New(rand.NewPCG(4, 1))
		c, _ := trimmedCluster(t, rng, filtered())
		c.leads(1) // a primary keeps blocks of this size in its tables
		c.fill(rng, 10, 300)
		c.rises(t, rng)
		c.salvageFirst(t)
		poll.Until(t, "the view has failed", func() bool { return strings.Contains(c.nodes[0].rt.Status().Stats()[0].LastError, "REBUILD") })
	})
	t.Run("history", func(t *testing.T) {
		rng, v := rand.New(rand.NewPCG(4, 1)), perKey()
		c, m := trimmedCluster(t, rng, v)
		c.salvageFirst(t)
		c.fill(rng, 2, 20)
		c.check(100, v, m, c.tick)
		if _, err := c.read(100, c.nodes[0].rt.all.Load().views[100].Created); reasonOf(err) != ReasonTickNotRetained {
			t.Errorf("a read of the lost history: %v", err)
		}
	})
}

// salvageFirst removes the value files of the first node, makes it the only replica, and salvages it.
func (c *testCluster) salvageFirst(t *testing.T) {
	c.awaitStored(t, c.nodes[0])
	for _, n := range c.nodes {
		c.stop(n)
	}
	first := c.nodes[0]
	c.removeValueFiles(first)
	c.start(first)
	scrubUntil(t, first, damage.Repairing)
	if losses, err := first.rt.Repairer().Salvage(t.Context(), false); len(losses) > 0 || err != nil {
		t.Fatalf("salvage gives up %v, which an unreachable replica may have: %v", losses, err)
	}
	c.change(func(st *internalv1.ClusterState) {
		for _, p := range st.Partitions {
			p.Epoch, p.Primary, p.Replicas = p.Epoch+1, string(first.id), []string{string(first.id)}
		}
	})
	scrubUntil(t, first, damage.Irreparable)
	for _, dryRun := range []bool{true, false} {
		if _, err := first.rt.reader.find(100, 0); fault.KindOf(err) != fault.Corrupted || !strings.Contains(err.Error(), ".values") {
			items, _ := first.rt.repair.reports.Items()
			t.Fatalf("a read returns %v, and the damage is %v", err, items)
		}
		if losses, err := first.rt.Repairer().Salvage(t.Context(), dryRun); len(losses) != 2 || err != nil {
			t.Fatalf("salvage lists %v, want both partitions: %v", losses, err)
		}
	}
	scrubUntil(t, first, damage.Removed)
}

// TestCopyIsVerified asks a replica that has not noticed its damage.
func TestCopyIsVerified(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 1))
	c, _ := trimmedCluster(t, rng, filtered())
	c.leads(1)
	c.fill(rng, 10, 300)
	c.rises(t, rng)
	for _, n := range c.nodes {
		c.awaitStored(t, n)
	}
	c.stop(c.nodes[1])
	c.change(func(st *internalv1.ClusterState) {
		for _, p := range st.Partitions {
			p.Epoch, p.Replicas = p.Epoch+1, []string{nodeName(0), nodeName(2)}
		}
	})
	c.stop(c.nodes[2])
	c.removeValueFiles(c.nodes[2])
	c.start(c.nodes[2])
	rt := c.nodes[0].rt
	availabilityOf := func(verify bool) availability {
		return (&repairRound{rp: rt.repair, inv: rt.all.Load(), silent: map[ids.NodeID]bool{}, verify: verify}).availabilityOf(viewPartition{100, 0})
	}
	poll.Until(t, "the replica reports a copy", func() bool { return availabilityOf(false) == obtainable })
	if availabilityOf(true) == obtainable {
		t.Error("a damaged copy has passed the verification")
	}
}
