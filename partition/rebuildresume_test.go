package partition

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// archiveAfterAppends appends batches to stream 1 of partition 0, trims that stream, and returns an archive of the result.
func archiveAfterAppends(t *testing.T, c *cluster, batches int, start ids.Offset) *Archive {
	t.Helper()
	n := c.nodes["n1"]
	for range batches - 1 {
		c.must(0, 1, batchtest.Native(0, 0, "x"))
	}
	if _, err := n.host.TrimTo(t.Context(), 0, 1, start); err != nil {
		t.Fatal(err)
	}
	a := takeArchive(t, n)
	t.Cleanup(func() { a.Close() })
	tick := c.must(0, 1, batchtest.Native(0, 0, "x")).Tick
	poll.Until(t, "the tick is closed", func() bool { closed, _ := a.Closed(tick); return closed })
	if err := a.Cut(tick); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestResume(t *testing.T) {
	t.Parallel()
	source, other, standby := newCluster(t, 1, 1, patient).startAll(), newCluster(t, 1, 1, patient), newCluster(t, 1, 1, patient)
	other.state.Partitions[0].Epoch = 5
	source.must(0, 2, batchtest.Native(0, 0, "keeps the index from being trimmed"))
	early, trimmed, late := archiveAfterAppends(t, source, 10, 0), archiveAfterAppends(t, source, 10, 15), archiveAfterAppends(t, source, 10, 15)
	otherTerm := archiveAfterAppends(t, other.startAll(), 40, 0)
	store, err := standby.store("n1", standby.nodes["n1"].fs)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for _, step := range []struct {
		name       string
		archive    *Archive
		maxEntries uint64
		next       logformat.LSN
	}{
		{"an empty store", early, 100, 1},
		{"the same backup", early, 100, 12},
		{"a backup that has trimmed the stored batches", trimmed, 100, 12},
		{"a later backup", late, 100, 22},
		{"too many index entries", late, 20, 1},
		{"a shorter log", early, 100, 1},
		{"another term", otherTerm, 100, 1},
	} {
		first, last := step.archive.Extent(0)
		b, err := NewRebuild(store, standby.state, 0, "n1", first, last)
		if err != nil {
			t.Fatal(err)
		}
		if err := step.archive.CurrentFacts(0, b.Inspect); err != nil {
			t.Fatal(err)
		}
		next, err := b.Resume(step.maxEntries)
		if err != nil || next != step.next {
			t.Fatalf("%s: resumes at %d, want %d: %v", step.name, next, step.next, err)
		}
		err = step.archive.Entries(t.Context(), 0, next, true, into(b))
		if err := errors.Join(err, b.Pause()); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		b.Close()
	}
}

// TestResumeWithNewStream checks that a standby keeps the batches of a stream that only the next backup's catalog lists.
func TestResumeWithNewStream(t *testing.T) {
	t.Parallel()
	source, standby := newCluster(t, 1, 1, patient).startAll(), newCluster(t, 1, 1, patient)
	archives := []*Archive{archiveAfterAppends(t, source, 3, 0), archiveAfterAppends(t, source, 3, 0)}
	without := proto.CloneOf(standby.state)
	without.Streams, without.NextObjectId = nil, 1000
	store, err := standby.store("n1", standby.nodes["n1"].fs)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for i, state := range []*internalv1.ClusterState{without, standby.state} {
		first, last := archives[i].Extent(0)
		b, err := NewRebuild(store, state, 0, "n1", first, last)
		if err != nil {
			t.Fatal(err)
		}
		b.KeepUnknown(1)
		if err := archives[i].CurrentFacts(0, b.Inspect); err != nil {
			t.Fatal(err)
		}
		next, err := b.Resume(100)
		if want := logformat.LSN(3*i + 1); err != nil || next != want {
			t.Fatalf("backup %d: resumes at %d, want %d: %v", i+1, next, want, err)
		}
		err = archives[i].Entries(t.Context(), 0, next, true, into(b))
		if err := errors.Join(err, b.Pause()); err != nil {
			t.Fatalf("backup %d: %v", i+1, err)
		}
		b.Close()
	}
}
