package storage

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
	"github.com/millrace/millrace/storage/sidecar"
)

// ingesting returns a state store's opener with which runs of a few bytes are ingested.
func ingesting(o opener) opener {
	return opener{o.kind, func(dir string, options Options) (*Store, error) {
		options.IngestBytes = 20
		s, err := o.open(dir, options)
		if err == nil {
			s.AllowIngestion()
		}
		return s, err
	}}
}

// runOf returns a run of the keys from first on. An empty value deletes its key.
func runOf(prefix string, first int, values ...string) Run {
	return Run{Prefix: []byte(prefix), Len: len(values), Bytes: 4*len(values) + len(strings.Join(values, "")), Entry: func(i int) ([]byte, []byte, bool) {
		return fmt.Appendf(nil, "%04d", first+i), []byte(values[i]), values[i] == ""
	}}
}

func commitRun(t testing.TB, s *Store, r Run) {
	t.Helper()
	b := s.NewBatch()
	defer b.Close()
	b.SetRun(r)
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}

// randomRun adds a run to a batch and to its model, or deletes the keys of earlier runs so that their range can be used again.
func randomRun(rng *rand.Rand, b *Batch, m model, number int) {
	first, values := rng.IntN(60), make([]string, 1+rng.IntN(6))
	switch rng.IntN(6) {
	case 0:
		b.DeleteRange([]byte("r"), []byte("s"))
		maps.DeleteFunc(m, func(key, _ string) bool { return key[0] == 'r' })
		return
	case 1: // only deletions
	default:
		for i := range values {
			values[i] = strings.Repeat(fmt.Sprint(number), rng.IntN(4)*rng.IntN(90))
		}
	}
	b.SetRun(runOf("r", first, values...))
	for i, value := range values {
		key := fmt.Sprintf("r%04d", first+i)
		if m[key] = value; value == "" {
			delete(m, key)
		}
	}
}

// TestCrashIngesting crashes a store that ingests runs before each of many changes of the file system.
func TestCrashIngesting(t *testing.T) {
	for _, o := range []opener{ingesting(openers[1]), ingesting(encrypted(t, openers[1]))} {
		rng, mem := seeded(t), vfs.NewCrashableMem()
		type crash struct {
			fs          *vfs.MemFS
			least, most int64
		}
		var h history
		var mu sync.Mutex
		var crashes []crash
		cloning := rand.New(rand.NewPCG(rng.Uint64(), 2))
		fs := watch(mem, func(errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if cloning.IntN(400) < *crashRuns {
				least := h.synced.Load()
				clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: cloning.IntN(101), RNG: cloning})
				crashes = append(crashes, crash{clone, least, h.begun.Load()})
			}
			return nil
		})
		s := mustOpen(t, o, fs)
		h.run(t, rng, s, 100, func() bool { return false })
		if n := s.Metrics().Ingestions; n < 10 {
			t.Errorf("only %d runs were ingested", n)
		}
		mustClose(t, s)
		for _, c := range crashes {
			h.check(t, o, c.fs, c.least, c.most)
			if names, _ := c.fs.List("data"); slices.ContainsFunc(names, sidecar.IsStaged) {
				t.Fatalf("staged tables remain: %v", names)
			}
		}
	}
}

// TestFailIngesting fails a sample of the changes of the file system under a store that ingests runs.
func TestFailIngesting(t *testing.T) {
	rng, o := seeded(t), ingesting(openers[1])
	failing(t, o, rng, 0, syscall.EIO, false)
	// So many consecutive changes include every step of an ingestion.
	for at := int64(60); at < 60+3*int64(*crashRuns) && !t.Failed(); at++ {
		failing(t, o, rng, at, syscall.EIO, at%2 == 0)
	}
}

// TestUndoKeepsNeighbors crashes after a run that deletes a key whose earlier deletion is not durable either.
func TestUndoKeepsNeighbors(t *testing.T) {
	mem, o := vfs.NewCrashableMem(), ingesting(openers[1])
	s := mustOpen(t, o, mem)
	defer mustClose(t, s)
	set(t, s, true, "r0001", "old")
	commitRun(t, s, runOf("r", 1, ""))
	commitRun(t, s, runOf("r", 1, "", "a value of the run", "another one"))
	if n := s.Metrics().Ingestions; n != 1 {
		t.Fatalf("%d ingestions", n)
	}
	// The second crash loses the undoing itself, and the third one another ingestion with the same number.
	for round := range 3 {
		mem = mem.CrashClone(vfs.CrashCloneCfg{})
		after := mustOpen(t, o, mem)
		defer mustClose(t, after)
		if got := contents(t, after, nil, nil); got != "r0001=old" {
			t.Fatalf("after the crash: %s", got)
		}
		if round == 1 {
			commitRun(t, after, runOf("r", 7, "a value of a later run"))
		}
	}
}

// TestRunIsAtomicInSnapshots requests snapshots when Pebble removes the staged tables, which is between an ingestion and the rest of its batch.
func TestRunIsAtomicInSnapshots(t *testing.T) {
	var s *Store
	var readers sync.WaitGroup
	var taken atomic.Int64
	s = mustOpen(t, ingesting(openers[1]), errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpStat || !sidecar.IsStaged(op.Path) { // a removal begins with Stat
			return nil
		}
		readers.Go(func() {
			snap := s.Snapshot()
			defer mustClose(t, snap)
			if got := contents(t, snap, nil, nil); got != "p=progress r0001=a value of the run" {
				t.Errorf("a snapshot has a part of a batch: %s", got)
			}
			taken.Add(1)
		})
		for range 1000 { // a reader that does not wait gets its chance
			runtime.Gosched()
		}
		return nil
	})))
	defer mustClose(t, s)
	b := s.NewBatch()
	defer b.Close()
	b.Set([]byte("p"), []byte("progress"))
	b.SetRun(runOf("r", 1, "a value of the run"))
	err := s.Commit(b, false)
	if readers.Wait(); err != nil || taken.Load() == 0 {
		t.Fatalf("%d snapshots: %v", taken.Load(), err)
	}
}

// TestRunChanges ships a batch with a staged run, and abandons it on the sender.
func TestRunChanges(t *testing.T) {
	fs := vfs.NewMem()
	from, to := mustOpen(t, ingesting(openers[1]), fs), mustOpen(t, openers[1], vfs.NewMem())
	defer mustClose(t, from)
	defer mustClose(t, to)
	set(t, to, false, "r0002", "of a later tick")
	b := from.NewBatch()
	b.SetRun(runOf("r", 1, "the first value", "", "the last value"))
	b.Set([]byte("p"), []byte("progress"))
	staged, changes := b.run != nil, b.Changes()
	b.Close()
	if names, _ := fs.List("data"); !staged || slices.ContainsFunc(names, sidecar.IsStaged) || contents(t, from, nil, nil) != "" {
		t.Errorf("staged: %v; the abandoned batch has left %v", staged, names)
	}
	b = to.NewBatch()
	defer b.Close()
	if err := b.AddChanges(changes, nil, nil, [2][]byte{[]byte("a"), []byte("z")}); err != nil {
		t.Fatal(err)
	}
	if err := to.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	if got := contents(t, to, nil, nil); got != "p=progress r0001=the first value r0003=the last value" {
		t.Errorf("the replica has %s", got)
	}
}

// filesWith returns the files of a store that contain a text.
func filesWith(t *testing.T, fs vfs.FS, text string) []string {
	t.Helper()
	names, err := fs.List("data")
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		content, _ := diskio.ReadFile(fs, "data/"+name, 1<<30) // a compaction may have removed it
		return !bytes.Contains(content, []byte(text))
	})
}

// TestIngestedFiles checks that parity, purging and encryption cover an ingested table.
func TestIngestedFiles(t *testing.T) {
	const secret = "zq8Xv3Lk0PwYt5Nc"
	fs, o := vfs.NewMem(), ingesting(openers[1])
	s := mustOpen(t, o, fs)
	commitRun(t, s, runOf("r", 1, secret, "another value"))
	mustClose(t, s)
	tables := slices.DeleteFunc(filesWith(t, fs, secret), func(name string) bool { return !pebblefile.IsTable(name) })
	if len(tables) != 1 {
		t.Fatalf("the run is in %v", tables)
	}
	if err := diskio.WriteFile(fs, "data/"+tables[0], []byte("damage")); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, o, fs)
	defer mustClose(t, s)
	if got := contents(t, s, nil, nil); got != "r0001="+secret+" r0002=another value" {
		t.Errorf("the repaired table has %s", got)
	}

	commitRun(t, s, runOf("r"+secret, 1, "the undo record has this key"))
	b := s.NewBatch()
	defer b.Close()
	b.DeleteRange([]byte("r"), []byte("s"))
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
	if err := s.Purge(context.Background()); err != nil {
		t.Fatal(err)
	}
	if names := filesWith(t, fs, secret); len(names) > 0 {
		t.Errorf("after the purge, deleted data is in %v", names)
	}

	fs = vfs.NewMem()
	hidden := mustOpen(t, ingesting(encrypted(t, openers[1])), fs)
	defer mustClose(t, hidden)
	commitRun(t, hidden, runOf("r", 1, secret))
	if names := filesWith(t, fs, secret); len(names) > 0 || hidden.Metrics().Ingestions != 1 {
		t.Errorf("unencrypted data is in %v after %d ingestions", names, hidden.Metrics().Ingestions)
	}
}

// TestDamagedUndoRecord destroys the table of an undo record together with its parity. That matters only if the record's batch was lost.
func TestDamagedUndoRecord(t *testing.T) {
	mem, o := vfs.NewCrashableMem(), ingesting(openers[1])
	s := mustOpen(t, o, mem)
	commitRun(t, s, runOf("r", 1, "a value of the run"))
	crashed := mem.CrashClone(vfs.CrashCloneCfg{})
	tree := s.tree()
	undo := tree.tables[slices.IndexFunc(tree.tables, func(t table) bool { return t.first[0] == prefixUndo })].file
	mustClose(t, s)
	for _, fs := range []*vfs.MemFS{mem, crashed} {
		for _, name := range []string{"data/" + undo, s.disk.redundant.SidecarOf(undo)} {
			if err := diskio.WriteFile(fs, name, []byte("damage")); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, err := o.open("data", small(crashed))
	wantFault(t, err, fault.Corrupted, ReasonCorrupted)
	s = mustOpen(t, o, mem)
	defer mustClose(t, s)
	if got := contents(t, s, []byte("r"), nil); got != "r0001=a value of the run" {
		t.Errorf("the store has %s", got)
	}
}

// TestIngestionNeedsUpgrade checks that a store ingests nothing while the previous release may have to open it.
func TestIngestionNeedsUpgrade(t *testing.T) {
	s := mustOpen(t, openers[1], vfs.NewMem())
	defer mustClose(t, s)
	large := strings.Repeat("v", s.ingest.least)
	commitRun(t, s, runOf("r", 1, large))
	s.AllowIngestion()
	commitRun(t, s, runOf("r", 2, large))
	if n := s.Metrics().Ingestions; n != 1 {
		t.Errorf("%d ingestions, want 1", n)
	}
}
