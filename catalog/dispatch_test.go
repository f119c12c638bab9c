package catalog

import (
	"testing"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A command without a case in dispatch would be committed, and then rejected on every node.
func TestEveryCommandHasARule(t *testing.T) {
	t.Parallel()
	st := &internalv1.ClusterState{Version: CurrentVersion, ClusterId: "c", PartitionCount: 1, Partitions: []*internalv1.PartitionConfig{{}}, NextObjectId: 1}
	_, _, noRule := Apply(st, 1, &internalv1.Command{Version: CurrentVersion})
	if noRule == nil {
		t.Fatal("a command without an operation was accepted")
	}
	operations := (&internalv1.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range operations.Len() {
		cmd := &internalv1.Command{Version: CurrentVersion}
		cmd.ProtoReflect().Mutable(operations.Get(i))
		if _, _, err := Apply(st, 1, cmd); err != nil && err.Error() == noRule.Error() {
			t.Errorf("%s has no rule", operations.Get(i).Name())
		}
	}
}
