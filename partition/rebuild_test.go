package partition

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/test/kit/poll"
)

// rebuildAll rebuilds all partitions of a stopped cluster's first node on the nodes of a new one, which isn't started.
func (c *cluster) rebuildAll(to *cluster) {
	c.t.Helper()
	from, err := c.store(c.order[0], c.nodes[c.order[0]].fs)
	if err != nil {
		c.t.Fatal(err)
	}
	defer from.Close()
	for _, id := range to.order {
		store, err := to.store(id, to.nodes[id].fs)
		if err != nil {
			c.t.Fatal(err)
		}
		for p := range to.state.Partitions {
			if err := copyLog(from, store, to.state, ids.PartitionID(p), id); err != nil {
				c.t.Fatal(err)
			}
		}
		if err := store.Close(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// copyLog rebuilds a partition from what another store has of it.
func copyLog(from, to *storage.Store, st *internalv1.ClusterState, p ids.PartitionID, node ids.NodeID) error {
	h := &Host{store: from}
	old := replica.New(p, node, 0, &h.opt, nil, 0)
	it, err := from.Iter(storage.PartitionRange(p))
	if err != nil {
		return err
	}
	if err := errors.Join(old.Load(it), it.Close()); err != nil {
		return err
	}
	b, err := NewRebuild(to, st, p, node, old.Index().First, old.Index().Last)
	if err != nil {
		return err
	}
	defer b.Close()
	_, logs := storage.LogPartitionRange(p)
	_, all := storage.PartitionRange(p)
	for _, r := range [][2][]byte{{logs, logformat.IndexKey(p, 0)}, {logformat.IndexKey(p, ^logformat.LSN(0)), all}} {
		if err := storage.Export(from, r[0], r[1], 1000, b.Facts); err != nil {
			return err
		}
	}
	for lsn := old.Index().First; lsn <= old.Index().Last; {
		c, err := (&exporter{store: from, hd: h.newHosted(p)}).chunk(lsn, old.Index().Last, 1000)
		if err != nil {
			return err
		}
		for _, e := range c.entries {
			if err := b.Entry(e); err != nil {
				return err
			}
		}
		lsn = c.last + 1
	}
	return b.Finish()
}

// TestRebuild brings the logs of three nodes to two others: trimmed ones, with open transactions, and producers that go on.
func TestRebuild(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 2, patient).startAll()
	for p := range ids.PartitionID(2) {
		for i := range 40 {
			c.must(p, 1, batchtest.Native(7, uint64(i+1), fmt.Sprint("a", i), fmt.Sprint("b", i)))
			c.must(p, 2, batchtest.Native(0, 0, fmt.Sprint("c", i)))
		}
	}
	send := func(c *cluster, producer int64, sequence int32, value string) {
		t.Helper()
		c.mustRecords(0, 3, batchtest.Kafka(producer, 0, sequence, batchtest.Transactional, value))
	}
	send(c, 1, 0, "done")
	c.mustRecords(0, 3, recordbatch.Marker(1, 0, true, 1, 5000))
	send(c, 2, 0, "open")
	for s, to := range map[ids.StreamID]ids.Offset{1: 21, 2: 40} {
		if start, err := c.primary(0).host.TrimTo(t.Context(), 0, s, to); err != nil || start != to {
			t.Fatal(start, err)
		}
	}
	if err := c.primary(0).host.Trimmed(t.Context(), 0); err != nil { // also on the node that is copied from
		t.Fatal(err)
	}
	want := map[ids.PartitionID][]readRecord{}
	for p := range ids.PartitionID(2) {
		got, err := c.primary(p).readAll(p, 1, 21)
		if err != nil || len(got) != 60 { // the batch that has offset 21 comes whole
			t.Fatal(len(got), err)
		}
		want[p] = got
	}
	c.stopAll()

	to := newCluster(t, 2, 2, patient)
	to.tick = c.tick
	for _, cfg := range to.state.Partitions {
		cfg.Epoch = 100
	}
	c.rebuildAll(to)
	to.startAll()
	check := func(n *node) {
		t.Helper()
		// A follower hears of a commit after the producer does.
		poll.Until(t, "the replica has all", func() bool { got, err := n.readAll(1, 1, 80); return err == nil && len(got) == 2 })
		for p := range ids.PartitionID(2) {
			if got, err := n.readAll(p, 1, 21); err != nil || !slices.Equal(got, want[p]) {
				t.Fatalf("partition %d on %s: %v, %v; should be %v", p, n.id, got, err, want[p])
			}
		}
		if e, err := n.host.End(0, 1); err != nil || e.Start != 21 {
			t.Fatalf("%+v, %v: the log should begin at 21", e, err)
		}
	}
	poll.Until(t, "both lead and follow", func() bool { _, err := to.primary(0).host.End(0, 1); return err == nil })
	// A batch that was acknowledged by the old cluster is known, the next one follows, in the same logs.
	if res := to.must(0, 1, batchtest.Native(7, 40, "a39", "b39")); !res.Duplicate || res.BaseOffset != 78 {
		t.Fatalf("%+v", res)
	}
	if res := to.must(1, 1, batchtest.Native(7, 41, "a40", "b40")); res.Duplicate || res.BaseOffset != 80 {
		t.Fatalf("%+v", res)
	}
	want[1] = append(want[1], func() []readRecord {
		got, err := to.primary(1).readAll(1, 1, 80)
		if err != nil || len(got) != 2 || got[0].tick <= want[1][59].tick {
			t.Fatal(got, err)
		}
		return got
	}()...)
	if res := to.must(0, 2, batchtest.Native(0, 0, "next")); res.BaseOffset != 40 {
		t.Fatalf("an emptied log goes on at %d", res.BaseOffset)
	}
	if e, err := to.primary(0).host.End(0, 3); err != nil || e.End != 3 || e.Stable != 2 {
		t.Fatalf("%+v, %v: the transaction isn't open", e, err)
	}
	send(to, 2, 1, "more")
	to.mustRecords(0, 3, recordbatch.Marker(2, 0, false, 1, 5000))
	if got, err := to.primary(0).host.Reader().Aborted(0, 3, 0, 5); err != nil || !slices.Equal(got, []AbortedTransaction{{2, 2}}) {
		t.Fatal(got, err)
	}
	check(to.primary(0))
	for p := range ids.PartitionID(2) { // the other replica has the same
		if err := to.failover(p); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range to.order {
		check(to.nodes[id])
	}
}

// TestRebuildRefuses finds batches that were changed, are missing, or belong elsewhere.
func TestRebuildRefuses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, patient).startAll()
	for i := range 3 {
		c.must(0, 1, batchtest.Native(7, uint64(i+1), fmt.Sprint(i)))
	}
	c.stopAll()
	store, err := c.store("n1", c.nodes["n1"].fs)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	h := &Host{store: store}
	chunk, err := (&exporter{store: store, hd: h.newHosted(0)}).chunk(1, 3, 1<<20)
	entries := chunk.entries
	if err != nil || len(entries) != 3 {
		t.Fatal(len(entries), err)
	}
	var facts []byte
	if err := storage.Export(store, logformat.StateKey(0), append(logformat.StateKey(0), 0), 1000, func(chunk []byte) error { facts = slices.Clone(chunk); return nil }); err != nil {
		t.Fatal(err)
	}
	st := proto.CloneOf(c.state)
	st.Partitions[0].Epoch = 100
	change := func(e *internalv1.LogEntry, fn func(*internalv1.LogEntry)) *internalv1.LogEntry {
		e = proto.CloneOf(e)
		fn(e)
		return e
	}
	whole := "nothing is wrong"
	for name, log := range map[string][]*internalv1.LogEntry{
		whole:                entries,
		"a gap":              {entries[0], entries[2]},
		"an end too early":   entries[:2],
		"a beginning late":   entries[1:],
		"a changed payload":  {entries[0], change(entries[1], func(e *internalv1.LogEntry) { e.Payload[0] ^= 1 }), entries[2]},
		"a changed header":   {entries[0], change(entries[1], func(e *internalv1.LogEntry) { e.Header[50] ^= 1 }), entries[2]},
		"a payload missing":  {entries[0], change(entries[1], func(e *internalv1.LogEntry) { e.Payload, e.Gone = nil, true }), entries[2]},
		"the last one twice": {entries[0], entries[1], entries[1], entries[2]}, // files may overlap
	} {
		to := newCluster(t, 1, 1, nil)
		s, err := to.store("n1", to.nodes["n1"].fs)
		if err != nil {
			t.Fatal(err)
		}
		b, err := NewRebuild(s, st, 0, "n1", 1, 3)
		if err == nil {
			err = b.Facts(facts)
		}
		for _, e := range log {
			if err == nil {
				err = b.Entry(e)
			}
		}
		if err == nil {
			err = b.Finish()
		}
		if want := name != whole && name != "the last one twice"; want != (fault.KindOf(err) == fault.Corrupted) {
			t.Errorf("%s: %v", name, err)
		}
		b.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}
