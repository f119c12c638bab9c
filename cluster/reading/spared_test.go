package reading

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestSpared: damage is told to a client only where no other node has the partition.
func TestSpared(t *testing.T) {
	n := &catalogcache.Applied{}
	n.Current.Store(&catalogcache.Snapshot{State: &internalv1.ClusterState{Partitions: []*internalv1.PartitionConfig{
		{Id: 0, InSync: []string{"a", "b"}}, {Id: 1, InSync: []string{"a"}},
	}}})
	damage := fault.New(fault.Corrupted, "a checksum")
	if err := (&Partitions{self: "a", applied: n}).Spared(0, damage); !fault.Retryable(err) {
		t.Errorf("another node has the partition, and the answer is %v", err)
	}
	if err := (&Partitions{self: "a", applied: n}).Spared(1, damage); fault.KindOf(err) != fault.Corrupted {
		t.Errorf("nobody else has the partition, and the answer is %v", err)
	}
	other := fault.New(fault.NotFound, "no stream")
	if err := (&Partitions{self: "a", applied: n}).Spared(0, other); err != error(other) {
		t.Errorf("%v became %v", other, err)
	}
}
