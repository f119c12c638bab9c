package partition

import (
	"fmt"
	"slices"
	"testing"
	"time"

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

// TestArchive restores a log with a trimmed beginning, producers and transactions, while more comes, and looks whether all is as it was when the tick closed.
func TestArchive(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 2, patient).startAll()
	n := c.nodes["n1"]
	send := func(seq uint64, value string) replica.AppendResult {
		return c.must(0, 2, batchtest.Native(7, seq, value))
	}
	for i := range 20 {
		send(uint64(i+1), fmt.Sprint("v", i))
		c.must(0, 1, batchtest.Native(8, uint64(i+1), "x"))
	}
	if _, err := n.host.TrimTo(t.Context(), 0, 2, 5); err != nil {
		t.Fatal(err)
	}
	c.mustRecords(0, 3, batchtest.Kafka(1, 0, 0, batchtest.Transactional, "a")) // ends before the tick
	c.mustRecords(0, 3, batchtest.Kafka(2, 0, 0, batchtest.Transactional, "b")) // and after it
	archive := takeArchive(t, n)
	defer archive.Close()
	send(21, "v20")
	c.mustRecords(0, 3, recordbatch.Marker(1, 0, false, 1, 5000))
	last := send(22, "v21")
	tick := last.Tick
	poll.Until(t, "the tick is closed", func() bool {
		ok, err := archive.Closed(tick)
		if err != nil {
			t.Fatal(err)
		}
		return ok
	})
	// Far more than a producer's record remembers, and the end of a transaction.
	for i := range 10 {
		send(uint64(23+i), "late")
	}
	c.mustRecords(0, 3, recordbatch.Marker(2, 0, true, 1, 5000))
	c.must(0, 1, batchtest.Native(9, 1, "a producer that came late"))
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	if got := archive.Partitions(); !slices.Equal(got, []ids.PartitionID{0, 1}) {
		t.Fatal(got)
	}
	if _, err := n.host.TrimTo(t.Context(), 0, 2, 15); err != nil {
		t.Fatal(err)
	}

	restored := newCluster(t, 1, 2, patient)
	for _, p := range restored.state.Partitions {
		p.Epoch = 10
	}
	restoreArchive(t, archive, restored.nodes["n1"])
	restored.tick = tick + 1
	restored.startAll()
	m := restored.nodes["n1"]
	poll.Until(t, "open", func() bool { _, err := m.append(1, 1, batchtest.Native(0, 0, "new"), 0); return err == nil })
	got, err := m.readAll(0, 2, 0)
	if err != nil || len(got) != 17 || got[0].offset != 5 || got[16].value != "v21" || got[16].tick != tick {
		t.Fatalf("%v, %v", got, err)
	}
	if e, err := m.host.End(0, 3); err != nil || e.End != 3 || e.Stable != 1 {
		t.Errorf("transactions: %+v, %v", e, err)
	}
	if a, err := m.host.Reader().Aborted(0, 3, 0, 3); err != nil || !slices.Equal(a, []AbortedTransaction{{1, 0}}) {
		t.Errorf("aborted: %v, %v", a, err)
	}
	// What was there is a repeat, and what came later is taken.
	if res := restored.must(0, 2, batchtest.Native(7, 22, "v21")); !res.Duplicate || res.BaseOffset != last.BaseOffset {
		t.Errorf("a batch that is there: %+v", res)
	}
	if res := restored.must(0, 2, batchtest.Native(7, 23, "late")); res.Duplicate || res.BaseOffset != last.BaseOffset+1 {
		t.Errorf("a batch that isn't there: %+v", res)
	}
	if res := restored.must(0, 1, batchtest.Native(9, 1, "a producer that came late")); res.Duplicate {
		t.Errorf("a producer that wasn't there: %+v", res)
	}
}

// TestArchiveDuringTrim removes a batch between the archive's two snapshots, which changes the record of index garbage.
func TestArchiveDuringTrim(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 1, func(cfg *Config) { patient(cfg); cfg.RetentionInterval = 10 * time.Millisecond }).startAll()
	n := c.nodes["n1"]
	c.must(0, 1, batchtest.Native(0, 0, "kept"))
	appendAndTrim := func() replica.AppendResult {
		res := c.must(0, 2, batchtest.Native(0, 0, "removed"))
		if _, err := n.host.TrimTo(t.Context(), 0, 2, res.BaseOffset+1); err != nil {
			t.Fatal(err)
		}
		return c.must(0, 1, batchtest.Native(0, 0, "kept"))
	}
	var garbage []byte
	poll.Until(t, "a sweep has stored its record", func() bool {
		appendAndTrim()
		value, closer, err := n.host.store.Get(logformat.GarbageKey(0))
		if err == nil {
			garbage = slices.Clone(value)
			closer.Close()
		}
		return err == nil
	})
	archive := takeArchive(t, n)
	defer archive.Close()
	tick := appendAndTrim().Tick
	poll.Until(t, "the tick is closed", func() bool { ok, _ := archive.Closed(tick); return ok })
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	if s := archive.Streams(0); s[0].Incomplete || !s[1].Incomplete {
		t.Errorf("only the second stream is incomplete: %+v", s)
	}
	err := archive.Facts(0, func(chunk []byte) error {
		return storage.DecodeChunk(chunk, func(key, _ []byte) error {
			if describesCopy(0, key) {
				t.Errorf("the archive has the key %x", key)
			}
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}

	// The backups of 0.3.0 have the key.
	r, err := NewRebuild(n.host.store, c.state, 0, n.id, 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.fact(logformat.GarbageKey(0), garbage); err != nil || r.batch.Count() > 0 {
		t.Errorf("a restore must ignore the key: %v", err)
	}
}

// TestArchiveOfCopiedLog restores the archive of a node that has copied a log without its removed beginning.
func TestArchiveOfCopiedLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, 1, func(cfg *Config) { patient(cfg); cfg.RetentionInterval = 10 * time.Millisecond })
	p := c.state.Partitions[0]
	p.Primary, p.Replicas, p.InSync = "n1", []string{"n1"}, []string{"n1"}
	c.startAll()
	for i := range 10 {
		c.must(0, 1, batchtest.Native(0, 0, fmt.Sprint("v", i)))
	}
	source := c.nodes["n1"].host
	if _, err := source.TrimTo(t.Context(), 0, 1, 6); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the index is trimmed", func() bool { return !stores(source.store, logformat.IndexKey(0, 6)) })
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Replicas = []string{"n1", "n2"} })
	poll.Until(t, "n2 is in sync", func() bool { return len(c.config(0).InSync) == 2 })
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Primary = "n2" })
	c.must(0, 1, batchtest.Native(0, 0, "v10"))
	copied := c.nodes["n2"]
	if !stores(copied.host.store, logformat.StreamKey(0, 1)) {
		t.Error("the copy does not store where its log starts")
	}

	// Earlier releases did not store it.
	b := copied.host.store.NewBatch()
	defer b.Close()
	b.Delete(logformat.StreamKey(0, 1))
	if err := copied.host.store.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	archive := takeArchive(t, copied)
	defer archive.Close()
	tick := c.must(0, 1, batchtest.Native(0, 0, "v11")).Tick
	poll.Until(t, "the tick is closed", func() bool { ok, _ := archive.Closed(tick); return ok })
	if err := archive.Cut(tick); err != nil {
		t.Fatal(err)
	}
	restored := newCluster(t, 1, 1, patient)
	restored.state.Partitions[0].Epoch, restored.tick = 100, tick+1
	restoreArchive(t, archive, restored.nodes["n1"])
	restored.startAll().must(0, 1, batchtest.Native(0, 0, "v12"))
	if got, err := restored.nodes["n1"].readAll(0, 1, 0); err != nil || len(got) != 7 || got[0].offset != 6 || got[0].value != "v6" {
		t.Errorf("%v, %v", got, err)
	}
}

func stores(s *storage.Store, key []byte) bool {
	_, closer, err := s.Get(key)
	return err == nil && closer.Close() == nil
}

// TestArchiveMoves gives an archive up whose partition has got another primary.
func TestArchiveMoves(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, nil).startAll()
	res := c.must(0, 1, batchtest.Native(0, 0, "x"))
	archive := takeArchive(t, c.primary(0))
	defer archive.Close()
	c.reassign(0, func(cfg *internalv1.PartitionConfig) { cfg.Primary = "n2" })
	poll.Until(t, "it has moved", func() bool {
		_, err := archive.Closed(res.Tick)
		return fault.KindOf(err) == fault.NotPrimary
	})
}

func takeArchive(t *testing.T, n *node) *Archive {
	t.Helper()
	var archive *Archive
	poll.Until(t, "an archive", func() bool {
		var err error
		archive, err = n.host.Backups().NewArchive()
		return err == nil
	})
	return archive
}

// restoreArchive writes what an archive has into the store of a node that wasn't started yet.
func restoreArchive(t *testing.T, a *Archive, n *node) {
	t.Helper()
	store, err := n.c.store(n.id, n.fs)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range a.Partitions() {
		first, last := a.Extent(p)
		r, err := NewRebuild(store, n.c.state, p, n.id, first, last)
		if err != nil {
			t.Fatal(err)
		}
		if err := a.Facts(p, r.Facts); err != nil {
			t.Fatal(err)
		}
		seen := first
		for range 2 { // files may overlap
			if err := a.Entries(t.Context(), p, 0, true, entryFunc(func(lsn logformat.LSN, e *internalv1.LogEntry) error {
				seen = max(seen, lsn+1)
				return r.Entry(e)
			})); err != nil {
				t.Fatal(err)
			}
		}
		if seen != last+1 {
			t.Fatalf("partition %d: entries up to %d, not %d", p, seen-1, last)
		}
		if err := r.Finish(); err != nil {
			t.Fatal(err)
		}
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
}

// entryFunc is an EntryWriter. It receives a part of a file with LSN 0.
type entryFunc func(logformat.LSN, *internalv1.LogEntry) error

func (f entryFunc) File(part *internalv1.ColumnFilePart) error {
	return f(0, &internalv1.LogEntry{File: part})
}

func (f entryFunc) Entry(lsn logformat.LSN, _ logformat.Term, e *internalv1.LogEntry) (bool, error) {
	return false, f(lsn, e)
}

func into(b *Rebuild) entryFunc {
	return func(_ logformat.LSN, e *internalv1.LogEntry) error { return b.Entry(e) }
}
