package partition

import (
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A message of the former primary may arrive while the new one waits for an acknowledgement.
func TestLateMessageKeepsTheStream(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, patient)
	c.startAll()
	c.must(0, 1, batchtest.Native(0, 0, "a"))
	old := c.config(0)
	former, next, follower := old.Replicas[0], old.Replicas[1], c.nodes[ids.NodeID(old.Replicas[2])].host
	if err := c.change(0, ids.Epoch(old.Epoch), func(cfg *internalv1.PartitionConfig) error { cfg.Primary = next; return nil }); err != nil {
		t.Fatal(err)
	}
	c.must(0, 1, batchtest.Native(0, 0, "b"))

	late := &inbound{from: ids.NodeID(former)}
	if err := follower.service.receiveAppend(t.Context(), late, &internalv1.LogAppend{Term: &internalv1.LogTerm{Epoch: old.Epoch, Boot: 1}, TermStart: 1}); err != nil {
		t.Fatal(err)
	}
	hd := follower.replicas.slot(0)
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if hd.inbound.from != ids.NodeID(next) || len(late.direct) != 1 {
		t.Errorf("acknowledgements go to %s instead of %s, and the former primary has %d replies", hd.inbound.from, next, len(late.direct))
	}
}
