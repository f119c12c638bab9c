package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestScale runs the planner and the applier while a node joins and is lost again. The work must follow that node's share, not the cluster's size.
func TestScale(t *testing.T) {
	sizes, partitions := []int{5, 10}, 128
	for _, nodes := range sizes {
		r := startMoves(t, partitions, 3, rand.New(rand.NewPCG(1, 1)))
		for i := 1; i < nodes; i++ {
			r.join(fmt.Sprint("n", i))
		}
		r.st.Partitions = slices.Clone(r.st.Partitions)
		for i, want := range r.p.want(r.st, r.o) { // the cluster starts balanced
			p := catalog.ClonePartition(r.st.Partitions[i])
			p.Primary, p.Replicas, p.InSync = want[0], slices.Clone(want), slices.Clone(want)
			r.st.Partitions[i] = p
		}
		o := newOracle(DefaultConfig().Ticks, 0, r.o.now)
		o.span = tickSpan(r.st)
		t.Logf("%3d nodes: %d lead, ticks at least %v apart", nodes, o.span, o.hurried())
		if o.span != nodes {
			t.Errorf("%d of %d nodes lead a partition", o.span, nodes)
		}
		measure := func(event string, change func()) {
			before, index, copies := r.st, r.index, 0
			change()
			r.rest()
			for i, p := range r.st.Partitions {
				copies += len(slices.DeleteFunc(slices.Clone(p.InSync), func(id string) bool { return slices.Contains(before.Partitions[i].InSync, id) }))
			}
			share := 3 * partitions / nodes
			t.Logf("%3d nodes, %s: %d replicas copied (a node's share is %d), %d Raft entries", nodes, event, copies, share, r.index-index)
			if copies == 0 || copies > 3*share {
				t.Errorf("%d nodes, %s: %d replicas were copied for a share of %d", nodes, event, copies, share)
			}
		}
		measure("join", func() { r.join("new") })
		measure("loss", func() {
			r.set("new", stateGone)
			var changes []*internalv1.PartitionChange
			for _, p := range r.st.Partitions {
				if next := withoutDown(r.st, p, r.o); next != nil {
					if p.Primary == "new" {
						next.Primary = next.InSync[0]
					}
					changes = append(changes, &internalv1.PartitionChange{Config: next, ExpectedEpoch: p.Epoch, Failover: p.Primary == "new"})
				}
			}
			r.do(setPartition(changes...))
		})
	}
}
