package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// indexEntries counts the index entries of partition 0 on a node.
func (n *node) indexEntries(t *testing.T) (count int) {
	t.Helper()
	it, err := n.store.Iter(logformat.IndexKey(0, 0), logformat.IndexKey(0, ^logformat.LSN(0)))
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		count++
	}
	return count
}

// TestIndexBesideSmallTable checks that one old batch does not keep the index entries of later, removed batches: on the replicas,
// on a learner that was away meanwhile, and in a backup.
func TestIndexBesideSmallTable(t *testing.T) {
	testsize.Long(t)
	t.Parallel()
	const batches, few = 300, 20
	c := newCluster(t, 3, 1, func(cfg *Config) { patient(cfg); cfg.RetentionInterval = 10 * time.Millisecond }).startAll()
	c.must(0, 1, batchtest.Native(0, 0, "the table's row"))
	c.must(0, 2, batchtest.Native(7, 1, "first"))
	c.stop("n3")
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.InSync = []string{"n1", "n2"} })
	for i := 2; i <= batches; i++ {
		c.must(0, 2, batchtest.Native(7, uint64(i), fmt.Sprint("v", i)))
		c.must(0, 3, batchtest.Native(0, 0, "dropped"))
	}
	c.must(0, 1, batchtest.Native(0, 0, "another row"))
	primary := c.primary(0)
	if got := primary.indexEntries(t); got < 2*batches {
		t.Fatalf("the index has only %d entries before the batches are removed", got)
	}
	if _, err := primary.host.TrimTo(t.Context(), 0, 2, batches); err != nil {
		t.Fatal(err)
	}
	primary.mu(func() { c.update(func(st *internalv1.ClusterState) { st.Streams = st.Streams[:2] }) })
	for _, id := range []ids.NodeID{"n1", "n2"} {
		poll.Until(t, "a swept index on "+string(id), func() bool { return c.nodes[id].indexEntries(t) < few })
	}
	c.start("n3")
	poll.Until(t, "n3 is in sync", func() bool { return slices.Contains(c.config(0).InSync, "n3") })
	if got := c.nodes["n3"].indexEntries(t); got >= few {
		t.Errorf("the learner has %d index entries", got)
	}
	check := func(n *node) {
		t.Helper()
		poll.Until(t, "a duplicate is recognized", func() bool {
			res, err := n.append(0, 2, batchtest.Native(7, batches-1, "again"), 0)
			return err == nil && res.Duplicate && res.BaseOffset == batches-2
		})
		if rows, err := n.readAll(0, 1, 0); err != nil || !slices.Equal(values(rows), []string{"the table's row", "another row"}) {
			t.Errorf("the table has %v, %v", rows, err)
		}
		if end, err := n.host.End(0, 2); err != nil || end.Start != batches || end.End != batches {
			t.Errorf("the stream's extent is %+v, %v", end, err)
		}
	}
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Primary = "n3" })
	check(c.nodes["n3"])

	archive := takeArchive(t, c.nodes["n3"])
	defer archive.Close()
	c.mu.Lock()
	tick := c.tick + 1
	c.mu.Unlock()
	poll.Until(t, "the tick is closed", func() bool { ok, _ := archive.Closed(tick); return ok })
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	restored := newCluster(t, 1, 1, patient)
	restored.state.Partitions[0].Epoch, restored.tick = 100, tick+1
	restoreArchive(t, archive, restored.nodes["n1"])
	restored.startAll()
	if got := restored.nodes["n1"].indexEntries(t); got >= few {
		t.Errorf("the restored index has %d entries", got)
	}
	check(restored.nodes["n1"])
}
