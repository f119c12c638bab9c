package views

import (
	"testing"

	"github.com/millrace/millrace/proto/internalv1"
)

// Two patches get the same tick if the leader issues none between their swaps. The second one must hold the fence too.
func TestFenceHoldsForEachPatchOfATick(t *testing.T) {
	var f fence
	st := &internalv1.ClusterState{Index: 1, PartitionCount: 1, Views: []*internalv1.ViewDef{{Id: 1, PatchedTick: 11}, {Id: 2}}}
	f.announce(st)
	f.advance(10, st.Index)

	st.Index, st.Views = 2, []*internalv1.ViewDef{st.Views[0], {Id: 2, PatchedTick: 11}}
	f.announce(st)
	if f.advance(20, 0); f.limit() != 10 {
		t.Errorf("before the second patch is configured, the fence is at tick %d, want 10", f.limit())
	}
	if f.advance(0, st.Index); f.limit() != 20 {
		t.Errorf("afterwards, the fence is at tick %d, want 20", f.limit())
	}
}
