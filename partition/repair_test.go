package partition

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// newUncached returns a cluster of one partition that reads all batches from its disks.
func newUncached(t *testing.T, nodes int) *cluster {
	c := newCluster(t, nodes, 1, func(cfg *Config) { patient(cfg); cfg.CacheBytes, cfg.RetentionInterval = 0, 20*time.Millisecond })
	return c
}

// overwrite changes a store directly.
func overwrite(t testing.TB, store *storage.Store, muts ...logformat.Mutation) {
	t.Helper()
	b := store.NewBatch()
	defer b.Close()
	logformat.Put(b, &logformat.Write{Mutations: muts})
	if err := store.Commit(b, true); err != nil {
		t.Fatal(err)
	}
}

// destroy replaces the header and the payload of a batch of stream 1.
func (n *node) destroy(base ids.Offset) {
	overwrite(n.c.t, n.store, logformat.Mutation{Key: storage.LogKey(0, 1, base), Value: make([]byte, 200)})
}

func (n *node) scrub() {
	n.c.t.Helper()
	if err := n.host.Repairer().Scrub(n.c.t.Context(), 0, unpaced); err != nil {
		n.c.t.Fatal(err)
	}
}

// expectDamage waits until the node's registry has certain items.
func (n *node) expectDamage(want ...string) {
	n.c.t.Helper()
	var got []string
	defer func() {
		if n.c.t.Failed() {
			n.c.t.Logf("%s reports %q", n.id, got)
		}
	}()
	poll.Until(n.c.t, fmt.Sprint(n.id, " reports ", want), func() bool {
		items, _ := n.host.cfg.Damage.Items()
		got = nil
		for _, it := range items {
			got = append(got, fmt.Sprintf("%s %d-%d %s", it.Kind, it.From, it.To, it.State))
		}
		return slices.Equal(got, want)
	})
}

func (c *cluster) restart(id ids.NodeID) { c.stop(id); c.start(id) }

func TestDamageFailsOnlyItsRange(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 1).startAll()
	n, want := c.nodes["n1"], c.fillForSealing(10)
	original, _ := n.store.Load(nil, storage.LogKey(0, 1, 18))
	for _, base := range []ids.Offset{0, 2, 18} { // loading reads the first and the last header
		n.destroy(base)
	}
	c.restart("n1")
	if res := c.must(0, 1, batchtest.Native(0, 0, "later")); res.BaseOffset != 20 {
		t.Fatalf("the log continues at offset %d", res.BaseOffset)
	}
	_, err := contents(n.host, false)
	if fault.KindOf(err) != fault.Corrupted || !strings.Contains(err.Error(), `"s1", partition 0: offsets 0 to 3 are damaged on node n1`) {
		t.Fatal(err)
	}
	if err := n.host.Read(logformat.NewRangeCursor(t.Context(), 0, 1, 4, 18), func(*logformat.Batch) (bool, error) { return true, nil }); err != nil {
		t.Fatal(err)
	}
	n.scrub()
	n.expectDamage("records 0-4 irreparable", "records 18-20 irreparable")
	if _, err := n.host.TrimTo(t.Context(), 0, 1, 4); err != nil {
		t.Fatal(err)
	}
	overwrite(t, n.store, logformat.Mutation{Key: storage.LogKey(0, 1, 18), Value: original})
	n.expectDamage("records 0-4 removed", "records 18-20 repaired")
	if got, err := contents(n.host, false); err != nil || !slices.Equal(got[:8], want[2:]) {
		t.Fatal(got, err)
	}
}

func TestReplicaThatAnEarlierReleaseStoppedReturns(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 1).startAll()
	n, want := c.nodes["n1"], c.fillForSealing(4)
	c.offline("n1", func(store *storage.Store) {
		var hard logformat.HardState
		stored, _ := store.Load(nil, logformat.StateKey(0))
		if err := hard.Decode(stored); err != nil {
			t.Fatal(err)
		}
		hard.Failed = true
		overwrite(t, store, logformat.Mutation{Key: logformat.StateKey(0), Value: hard.Append(nil)})
	})
	n.expectContents(want)
}

// offline stops a node, passes its store to fn, and starts it again.
func (c *cluster) offline(id ids.NodeID, fn func(*storage.Store)) {
	c.stop(id)
	store, err := c.store(id, c.nodes[id].fs)
	if err != nil {
		c.t.Fatal(err)
	}
	func() {
		defer store.Close()
		fn(store)
	}()
	c.start(id)
}

func TestMarkersAreRegenerated(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 1).startAll()
	n := c.nodes["n1"]
	c.mustRecords(0, 1, batchtest.Kafka(7, 0, 0, recordbatch.Transactional(recordbatch.None).Attributes, "a"))
	c.mustRecords(0, 1, recordbatch.Marker(7, 0, true, 3, 1000))
	n.destroy(1)
	err := n.host.Read(logformat.NewCursor(0, 1, 1), func(b *logformat.Batch) (bool, error) {
		commits, epoch, err := recordbatch.ParseMarker(b.Payload)
		if !commits || epoch != 3 {
			t.Errorf("the marker has the outcome %v and the coordinator epoch %d", commits, epoch)
		}
		return true, err
	})
	if err != nil {
		t.Fatal(err)
	}
	n.expectDamage("records 1-2 repaired")
}

func TestRepairFromArchive(t *testing.T) {
	t.Parallel()
	c := newTiered(t, 1, func(cfg *Config) { cfg.Tiering.SealRecords = 4 })
	n, want := c.primary(0), c.fillForSealing(120)
	n.sealAll(240, 20)
	poll.Until(t, "uploads", func() bool { l, _ := n.host.replicas.tieredLog(0, 1); return l.Archived > 100 })
	c.archive.down.Store(true)
	overwrite(t, n.store, logformat.Mutation{Key: storage.ColumnFileKey(0, 1, 40), Value: make([]byte, 100)})
	if losses, err := n.host.Repairer().Salvage(t.Context(), false); len(losses) > 0 || err == nil {
		t.Fatalf("salvage without the archive: %v, %v", losses, err)
	}
	c.archive.down.Store(false)
	n.expectDamage("column_file 20-40 repaired")
	n.expectContents(want)
}

// TestRepairDuringErasure repairs a batch from a replica that still has an erased record.
func TestRepairDuringErasure(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 2).startAll()
	n := c.nodes["n1"]
	res := c.must(0, 1, batchtest.Native(0, 0, "secret", "public"))
	n.mu(func() {
		c.update(func(st *internalv1.ClusterState) {
			erased := &internalv1.ErasedRecords{Log: 1, Index: st.Index, ThroughTick: uint64(res.Tick), Offsets: offsets.Set{{From: 0, To: 1}}.Encode()}
			st.Erasures = []*internalv1.Erasure{{Erased: []*internalv1.ErasedRecords{erased}}}
		})
	})
	erase := func(primariesOnly bool) {
		poll.Until(t, "the erasure", func() bool { return n.host.Eraser().Erase(t.Context(), ^uint64(0), primariesOnly) == nil })
	}
	expect := func(when string, secret bool) {
		poll.Until(t, "the right records "+when, func() bool {
			n.scrub()
			stored, _ := n.store.Load(nil, storage.LogKey(0, 1, 0))
			return strings.Contains(string(stored), "secret") == secret && strings.Contains(string(stored), "public")
		})
	}
	n.destroy(0)
	expect("while views may need them", true)
	erase(true)
	n.destroy(0)
	expect("between the steps", true)
	erase(false)
	expect("after the rewrite", false)
	n.destroy(0)
	c.restart("n1")
	expect("after a restart", false)
}

func TestRepairOfCompactedBatch(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 2).startAll()
	for _, records := range [][]string{{"a=1", "b=1"}, {"a=2", "c=1"}, {"d=1"}} {
		c.mustRecords(0, 1, keyed(-1, 0, records...))
	}
	n := c.nodes["n2"]
	n.destroy(0) // its own compaction finds this
	(&tiered{cluster: c}).alter(func(def *internalv1.StreamDef) {
		def.Configs = map[string]string{"cleanup.policy": "compact", "segment.ms": "0", "min.cleanable.dirty.ratio": "0.01"}
	})
	n.expectDamage("records 0-2 repaired")
	for _, n := range c.nodes {
		poll.Until(t, "compaction", func() bool { return n.keyedRecords(t, 1) == "1:b=1 |2:a=2 3:c=1 |4:d=1 |" })
	}
	n.destroy(0)
	n.scrub()
	n.expectDamage("records 0-2 repaired", "records 0-2 repaired")
}

func TestBackupWaitsForRepair(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 2).startAll()
	n, want := c.nodes["n1"], c.fillForSealing(8)
	n.destroy(0)
	overwrite(t, n.store, logformat.Mutation{Key: storage.LogKey(0, 1, 6)})
	archive := takeArchive(t, n)
	defer archive.Close()
	tick := c.must(0, 2, batchtest.Native(0, 0, "later")).Tick + 1
	poll.Until(t, "the tick is closed", func() bool { closed, _ := archive.Closed(tick); return closed })
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	restored := newCluster(t, 1, 1, patient)
	restored.state.Partitions[0].Epoch, restored.tick = 10, tick+1
	restoreArchive(t, archive, restored.nodes["n1"])
	restored.startAll().nodes["n1"].expectContents(want)
}

// TestResetKeepsTheOnlyGoodCopy damages the metadata of the one replica on which a batch is intact.
func TestResetKeepsTheOnlyGoodCopy(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 3).startAll()
	want := c.fillForSealing(8)
	c.nodes["n1"].destroy(4)
	c.nodes["n2"].destroy(4)
	c.offline("n3", func(store *storage.Store) {
		overwrite(t, store, logformat.Mutation{Key: logformat.IndexKey(0, 8), Value: []byte("invalid")})
	})
	c.nodes["n3"].expectDamage("replica 0-0 repaired")
	for _, n := range c.nodes {
		n.expectContents(want)
	}
}

// TestDamagedUncommittedBatch damages a batch that only the primary has received.
func TestDamagedUncommittedBatch(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 3).startAll()
	n, want := c.nodes["n1"], c.fillForSealing(2)
	c.isolate("n1", true)
	n.host.Append(AppendRequest{Stream: 1, Batch: batchtest.Native(0, 0, "unacknowledged")}, func(replica.AppendResult, error) {})
	poll.Until(t, "the primary's write", func() bool { return stores(n.store, storage.LogKey(0, 1, 4)) })
	n.destroy(4)
	c.restart("n1")
	c.isolate("n1", false)
	poll.Until(t, "another primary", func() bool { return c.config(0).Primary != "n1" && len(c.config(0).InSync) == 3 })
	n.expectContents(want)
	c.must(0, 1, batchtest.Native(0, 0, "later"))
}

func lostOffsets(losses []damage.Loss) (out []ids.Offset) {
	for _, l := range losses {
		for o := l.From; o < l.To; o++ {
			out = append(out, o)
		}
	}
	return out
}

// TestResetNeedsTwoGoodCopies checks that a follower repairs itself before another one is reset.
func TestResetNeedsTwoGoodCopies(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 3).startAll()
	c.fillForSealing(8)
	c.nodes["n2"].destroy(4)
	c.offline("n3", func(store *storage.Store) {
		overwrite(t, store, logformat.Mutation{Key: logformat.IndexKey(0, 8), Value: []byte("invalid")})
	})
	c.nodes["n3"].expectDamage("replica 0-0 repaired")
	c.nodes["n2"].expectDamage("records 4-6 repaired")
}

func TestRepairsAreBounded(t *testing.T) {
	t.Parallel()
	c := newUncached(t, 2).startAll()
	n, want := c.nodes["n1"], c.fillForSealing(4)
	damaged := func() bool { return n.host.replicas.slot(0).findings.find(func(*finding) bool { return true }) != nil }
	for _, slots := range []*semaphore.Weighted{n.host.repairer.repairing, c.nodes["n2"].host.service.providing} {
		poll.Until(t, "all slots are free", func() bool { return slots.TryAcquire(maxRepairs) })
		n.destroy(2)
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if n.host.Repairer().Scrub(ctx, 0, unpaced) == nil && !damaged() { // a scrub also ends without an error if the peer notices the deadline first
			t.Error("a repair has run without a slot")
		}
		cancel()
		slots.Release(maxRepairs)
		n.expectContents(want)
		poll.Until(t, "the repair has ended", func() bool { return !damaged() })
	}
}
