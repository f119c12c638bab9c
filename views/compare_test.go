package views

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/shipping"
)

// compareReplicas compares a partition of a view. It may be called from any goroutine.
func (n *testNode) compareReplicas(t *testing.T, view ids.StreamID, p ids.PartitionID, resync bool) []*internalv1.ReplicaComparison {
	resp, err := n.rt.CompareReplicas(t.Context(), &internalv1.CompareReplicasRequest{View: uint64(view), Partition: uint32(p), WaitUs: wait.Microseconds(), Resync: resync})
	if err != nil || len(resp.Replicas) == 0 {
		t.Errorf("view %d, partition %d: got %v, %v", view, p, resp, err)
	}
	return resp.GetReplicas()
}

func TestReplicasOfBusyViewsAreEqual(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, 3, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	c.fill(rng, 10, 20)
	views, _, shards := shippedViews(c)
	c.awaitShipped(t, shards)
	primary := c.primary(0)
	var filled atomic.Bool
	var comparing sync.WaitGroup
	for id := range views {
		comparing.Go(func() {
			for again := true; again; again = !filled.Load() {
				for _, r := range primary.compareReplicas(t, id, 0, false) {
					if r.Outcome != internalv1.ReplicaComparison_OUTCOME_EQUAL {
						t.Errorf("view %d: %v", id, r)
					}
				}
			}
		})
	}
	for range 10 {
		c.fill(rng, 2, 20)
		c.awaitShipped(t, shards[:1])
	}
	filled.Store(true)
	comparing.Wait()

	// The old primary returns with state that the new one has computed again.
	lost := slices.Index(c.nodes, primary)
	c.loses(lost)
	c.fill(rng, 3, 20)
	c.start(primary)
	c.fill(rng, 3, 20)
	c.awaitShipped(t, shards)
	for id := range views {
		for _, r := range c.primary(0).compareReplicas(t, id, 0, false) {
			if !shipping.Agrees(r) {
				t.Errorf("view %d after a failover: %v", id, r)
			}
		}
	}
}

// dropEntry deletes the last stored entry of a shard's rows, or else of its operator state. It returns false if there is none.
func (n *testNode) dropEntry(t *testing.T, k shipping.Key) bool {
	for _, space := range []byte{storage.SpaceRows, storage.SpaceState} {
		it, err := n.store.Iter(storage.StateRange(k.View, k.Partition, space))
		if err != nil {
			t.Fatal(err)
		}
		b := n.store.NewBatch()
		defer b.Close()
		found := it.Last()
		if found {
			b.Delete(it.Key())
			err = n.store.Commit(b, false)
		}
		if it.Close() != nil || err != nil {
			t.Fatal(err)
		}
		if found {
			return true
		}
	}
	return false
}

func TestOnlyAnOutvotedFollowerIsOverwritten(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, 1, nil)
	rng := rand.New(rand.NewPCG(2, 2))
	views, _, shards := shippedViews(c)
	c.fill(rng, 10, 20)
	c.awaitShipped(t, shards)
	primary := c.primary(0)
	followers := slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return n == primary })
	differing := func(id ids.StreamID, resync bool) []*internalv1.ReplicaComparison {
		return slices.DeleteFunc(primary.compareReplicas(t, id, 0, resync), shipping.Agrees)
	}
	named := 0
	for id := range views {
		k := shipping.Key{View: id}
		if !followers[0].dropEntry(t, k) {
			continue
		}
		found := differing(id, true)
		if len(found) != 1 || !shipping.Differs(found[0]) || found[0].Follower != string(followers[0].id) || found[0].Outvoted {
			t.Fatalf("view %d with an altered follower: %v", id, found)
		}
		named += len(found[0].Keys)
		poll.Until(t, "the follower has a new copy", func() bool { return len(differing(id, false)) == 0 })

		primary.dropEntry(t, k)
		copies := primary.rt.ship.Metrics().Copies
		for range 2 {
			if found = differing(id, true); len(found) != 2 || !found[0].Outvoted || !found[1].Outvoted || primary.rt.ship.Metrics().Copies != copies {
				t.Fatalf("view %d with an altered primary: %v", id, found)
			}
		}
	}
	if named == 0 {
		t.Error("no key was reported")
	}
}
