package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/catalog"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestMoveWaitsForViewState moves the only replica of a partition from a to b.
func TestMoveWaitsForViewState(t *testing.T) {
	for _, ending := range []string{"fetched", "fetched after a restart", "gone"} {
		t.Run(ending, func(t *testing.T) {
			r := startMoves(t, 1, 1, newRand(t))
			r.join("b")
			r.o.needs = map[string]*internalv1.ReplicaNeeds{"a": {Index: r.st.Index}, "b": {Index: r.st.Index}}
			r.do(setMemberState("a", draining))
			expect := func(when, primary string, replicas ...string) {
				t.Helper()
				for range 60 {
					r.step()
				}
				if p := r.st.Partitions[0]; p.Primary != primary || !slices.Equal(slices.Sorted(slices.Values(p.Replicas)), replicas) {
					t.Fatalf("%s: %s", when, showPartition(p))
				}
			}
			expect("before the primary reports on the new replica", "a", "a", "b")
			r.o.needs["a"] = &internalv1.ReplicaNeeds{Index: r.st.Index, Lagging: []*internalv1.LaggingReplica{{Node: "b"}}}
			r.o.now = r.o.now.Add(24 * time.Hour)
			expect("while the state is being copied", "a", "a", "b")
			r.o.needs["a"].Lagging = nil
			expect("before the new primary reports", "b", "a", "b")
			if ending == "fetched after a restart" || ending == "gone" {
				next := catalog.ClonePartition(r.st.Partitions[0])
				next.InSync = []string{"b"}
				r.set("a", stateDown)
				r.do(setPartition(&internalv1.PartitionChange{Config: next, ExpectedEpoch: next.Epoch}))
			}
			r.o.needs["b"] = &internalv1.ReplicaNeeds{Index: r.st.Index, Replicas: []*internalv1.NeededReplica{{Node: "a"}}}
			expect("while the new primary needs the old one", "b", "a", "b")
			switch ending {
			case "gone":
				r.set("a", stateGone)
				expect("while the old primary is gone", "b", "a", "b")
				r.do(&internalv1.Command{Op: &internalv1.Command_RemoveMember{RemoveMember: &internalv1.RemoveMember{Id: "a", Force: true}}})
			default:
				r.o.needs["b"].Replicas = nil
			}
			expect("in the end", "b", "b")
		})
	}
}
