package reading

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalogcache"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestJustStarted: a node that doesn't know its cluster yet is asked again, by whoever looks for partitions there.
func TestJustStarted(t *testing.T) {
	n := &catalogcache.Applied{}
	n.Current.Store(&catalogcache.Snapshot{State: &internalv1.ClusterState{}})
	if _, err := (&Partitions{applied: n}).Requested([]uint32{0}); !Elsewhere(err) {
		t.Errorf("%v", err)
	}
}

// A restarted node replays states from before the cluster grew. Readers must retry instead of failing.
func TestPartitionsOfALaterGrowth(t *testing.T) {
	n := &catalogcache.Applied{}
	n.Current.Store(&catalogcache.Snapshot{State: &internalv1.ClusterState{PartitionCount: 2}})
	for _, asked := range [][]uint32{{1, 3, 5, 7}, {2}} {
		if _, err := (&Partitions{applied: n}).Requested(asked); !Elsewhere(err) {
			t.Errorf("partitions %v: got %v", asked, err)
		}
	}
	if _, err := (&Partitions{applied: n}).Requested([]uint32{1, 1}); err == nil || Elsewhere(err) {
		t.Errorf("a repeated partition: got %v", err)
	}
}
