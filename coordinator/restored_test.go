package coordinator

import (
	"context"
	"testing"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestRestoredStarts writes the folders of three nodes and starts them all, none told to join.
func TestRestoredStarts(t *testing.T) {
	t.Parallel()
	old := &internalv1.ClusterState{
		Version: catalog.PreviousVersion, ClusterId: "old", Index: 77, PartitionCount: 2, Replicas: 3, NextObjectId: 9, TickCeiling: 1000,
		Partitions: []*internalv1.PartitionConfig{{Id: 0, Epoch: 4}, {Id: 1, Epoch: 4}},
		Streams:    []*internalv1.StreamDef{{Stream: &streamv1.Stream{Id: 1, Name: "plain"}}},
	}
	encoded, err := catalog.EncodeState(old)
	if err != nil {
		t.Fatal(err)
	}
	r := catalog.RestoreOptions{Catalog: encoded, At: 2000, Cluster: "new", Nodes: 3, Peers: []string{"a:1", "b:1", "c:1"}}
	got, err := catalog.Restore(r)
	if err != nil {
		t.Fatal(err)
	}
	var nodes []*testNode
	for i := range 3 {
		n := newTestNode(t, []string{"x", "y", "z"}[i], nil)
		n.dir = t.TempDir()
		n.offline(func(s *storage.Store) error { return WriteRestored(s, got, i) })
		n.offline(func(s *storage.Store) error {
			if err := WriteRestored(s, got, i); fault.KindOf(err) != fault.Exists {
				t.Errorf("written twice: %v", err)
			}
			return nil
		})
		nodes = append(nodes, n.start(nodes...)) // the peers of the test have other ports than the catalog says
	}
	for i, n := range nodes {
		n.waitReady()
		if n.ID() != got.Nodes[i] {
			t.Errorf("node %d is %s, not %s", i, n.ID(), got.Nodes[i])
		}
	}
	poll.Until(t, "all have the partitions, under their own names", func() bool {
		st := nodes[0].State()
		return voters(st) == 3 && nodes[0].settled(nodes...) && nodes[0].member(nodes[2]).Name == "z" && len(st.Members) == 3
	})
	poll.Until(t, "ticks go on above the old ones", func() bool { last, _ := nodes[1].ticks.seen(); return last > ids.Tick(old.TickCeiling) })
	res, err := nodes[2].Propose(context.Background(), createStream("s"))
	if err != nil || res.ObjectId <= old.NextObjectId {
		t.Fatalf("%v, %v", res, err)
	}
}
