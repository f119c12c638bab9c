package storage

import (
	"bytes"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage/diskio"
)

// batchKey and batchValue are of a batch in a log, with a head of 3 bytes.
func batchKey(i int) []byte { return LogKey(1, 1, ids.Offset(i)) }

func batchValue(i, size int) []byte {
	return append([]byte{1, byte(i >> 8), byte(i)}, bytes.Repeat([]byte{byte(i)}, size)...)
}

func appendBatches(t testing.TB, s *Store, from, to, size int) {
	t.Helper()
	b := s.NewBatch()
	defer b.Close()
	for i := from; i < to; i++ {
		v := batchValue(i, size)
		b.SetParts(batchKey(i), v[:3], v[3:])
		if err := s.Commit(b, true); err != nil {
			t.Fatal(err)
		}
		b.Reset()
	}
}

// wantBatches checks that r has the batches from `from` up to `to`, and no others.
func wantBatches(t testing.TB, r Reader, from, to, size int) {
	t.Helper()
	it, err := r.Iter(LogRange(1, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, it)
	i := from
	for ok := it.First(); ok; ok = it.Next() {
		want := batchValue(i, size)
		if n := it.ValueLen(); n != len(want) || !bytes.Equal(it.Key(), batchKey(i)) || !bytes.Equal(it.Value(), want) {
			t.Fatalf("batch %d: %x with %d bytes, %.20x, error %v", i, it.Key(), n, it.Value(), it.Error())
		}
		v, c, err := r.Get(batchKey(i))
		if err != nil || !bytes.Equal(v, want) {
			t.Fatalf("batch %d: %.20x, %v", i, v, err)
		}
		mustClose(t, c)
		i++
	}
	if err := it.Error(); err != nil || i != to {
		t.Fatalf("batches %d to %d, not to %d: %v", from, i, to, err)
	}
}

func valueFiles(t testing.TB, fs vfs.FS) (names []string) {
	t.Helper()
	all, err := fs.List("data")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range all {
		if _, ok := numberOf(n); ok {
			names = append(names, n)
		}
	}
	slices.Sort(names)
	return names
}

func deleteBatches(t testing.TB, s *Store, from, to int) {
	t.Helper()
	b := s.NewBatch()
	defer b.Close()
	b.DeleteRange(batchKey(from), batchKey(to))
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}

func openSweeping(t testing.TB, fs vfs.FS) *Store {
	t.Helper()
	o := small(fs)
	o.reclaimAfter = time.Millisecond
	s, err := OpenLog("data", o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestValueFiles: files go when nothing in them is needed, also by who began to read earlier; the rest is there, also after a restart.
func TestValueFiles(t *testing.T) {
	fs := vfs.NewMem()
	s := openSweeping(t, fs)
	const size = 3 << 10
	appendBatches(t, s, 0, 50, size)
	wantBatches(t, s, 0, 50, size)
	before := valueFiles(t, fs)
	if len(before) < 8 {
		t.Fatalf("value files %v", before)
	}
	if m := s.Metrics(); m.BlobBytes < 50*size || m.WALBytes > 50*size/2 {
		t.Errorf("values have %d bytes, the write-ahead log %d", m.BlobBytes, m.WALBytes)
	}
	snap := s.Snapshot()
	it, err := snap.Iter(LogRange(1, 1))
	if err != nil || !it.First() {
		t.Fatal(err)
	}
	deleteBatches(t, s, 0, 40)
	runs := s.reclaim.runs.Load()
	waitFor(t, func() bool { return s.reclaim.runs.Load() > runs })
	wantBatches(t, snap, 0, 50, size)
	wantBatches(t, s, 40, 50, size)
	mustClose(t, snap)
	if v := it.Value(); !bytes.Equal(v, batchValue(0, size)) {
		t.Errorf("an iterator of a snapshot that was closed reads %.20x, %v", v, it.Error())
	}
	if got := valueFiles(t, fs); len(got) != len(before) {
		t.Errorf("of %v only %v are left while they are read", before, got)
	}
	mustClose(t, it)
	waitFor(t, func() bool { return len(valueFiles(t, fs)) <= 3+minSpares })
	wantBatches(t, s, 40, 50, size)
	appendBatches(t, s, 50, 60, size)
	mustClose(t, s)
	s = openSweeping(t, fs)
	defer mustClose(t, s)
	wantBatches(t, s, 40, 60, size)
	deleteBatches(t, s, 40, 60)
	waitFor(t, func() bool { return len(valueFiles(t, fs)) <= minSpares })
	appendBatches(t, s, 60, 80, size) // into files that are used again
	wantBatches(t, s, 60, 80, size)
}

// TestValueFileRemade: what is kept longer than its neighbors doesn't keep their space.
func TestValueFileRemade(t *testing.T) {
	fs := vfs.NewMem()
	s := openSweeping(t, fs)
	const size = 3 << 10
	appendBatches(t, s, 0, 40, size)
	bytes := s.Metrics().BlobBytes
	files := len(valueFiles(t, fs))
	for i := range 40 {
		if i%5 != 0 {
			deleteBatches(t, s, i, i+1)
		}
	}
	waitFor(t, func() bool { return s.Metrics().BlobBytes < bytes/2 })
	check := func() {
		t.Helper()
		for i := 0; i < 40; i += 5 {
			v, c, err := s.Get(batchKey(i))
			if err != nil || string(v) != string(batchValue(i, size)) {
				t.Fatalf("batch %d: %.20x, %v", i, v, err)
			}
			mustClose(t, c)
		}
	}
	check()
	if got := valueFiles(t, fs); len(got) != files {
		t.Errorf("%d files, and %d before", len(got), files)
	}
	mustClose(t, s)
	s = openSweeping(t, fs)
	defer mustClose(t, s)
	check()
}

// TestReplacedValues: a value that is written anew, as compaction does, frees the old one.
func TestReplacedValues(t *testing.T) {
	fs := vfs.NewMem()
	s := openSweeping(t, fs)
	defer mustClose(t, s)
	appendBatches(t, s, 0, 40, 3<<10)
	b := s.NewBatch()
	defer b.Close()
	for i := range 40 {
		b.Set(batchKey(i), batchValue(i, 10))
	}
	if err := s.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	waitFor(t, func() bool { return len(valueFiles(t, fs)) <= minSpares })
	wantBatches(t, s, 0, 40, 10)
}

// TestLostValueFile damages a value file of an open store.
func TestLostValueFile(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, openers[0], fs)
	defer mustClose(t, s)
	appendBatches(t, s, 0, 20, 3<<10)
	if err := fs.Remove("data/" + valueFiles(t, fs)[0]); err != nil {
		t.Fatal(err)
	}
	_, _, err := s.Get(batchKey(0))
	wantFault(t, err, fault.Corrupted, ReasonCorrupted)
	if err := s.Healthy(); err != nil {
		t.Errorf("a lost value stops the whole store: %v", err)
	}
	appendBatches(t, s, 20, 21, 3<<10)
}

// TestLeftValueFile: what a crash leaves behind, of a batch that was never committed, is removed.
func TestLeftValueFile(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, openers[0], fs)
	appendBatches(t, s, 0, 2, 3<<10)
	mustClose(t, s)
	for _, name := range []string{"data/000007" + valuesSuffix, "data/000001" + valuesTemp} {
		f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = io.WriteString(f, "left")
		}
		if err != nil {
			t.Fatal(err)
		}
		mustClose(t, f)
	}
	s = mustOpen(t, openers[0], fs)
	defer mustClose(t, s)
	if got := valueFiles(t, fs); len(got) != 1 {
		t.Errorf("files %v", got)
	}
	appendBatches(t, s, 2, 20, 3<<10)
	wantBatches(t, s, 0, 20, 3<<10)
}

// TestAbandonedValues: batches that are prepared and never committed leave nothing behind that counts.
func TestAbandonedValues(t *testing.T) {
	fs := vfs.NewMem()
	s := openSweeping(t, fs)
	defer mustClose(t, s)
	b := s.NewBatch()
	for i := range 20 {
		v := batchValue(i, 3<<10)
		b.SetParts(batchKey(i), v[:3], v[3:])
		if i%2 == 0 {
			if err := s.Prepare(b); err != nil {
				t.Fatal(err)
			}
		}
		b.Reset()
	}
	b.Close()
	appendBatches(t, s, 0, 10, 3<<10)
	wantBatches(t, s, 0, 10, 3<<10)
	deleteBatches(t, s, 0, 5)
	waitFor(t, func() bool { return len(valueFiles(t, fs)) <= 3+minSpares })
	wantBatches(t, s, 5, 10, 3<<10)
}

// TestBatchesSideBySide: batches that are written at once have files of their own, which are filled by later ones, also after a restart.
func TestBatchesSideBySide(t *testing.T) {
	fs := vfs.NewMem()
	const size, atOnce, rounds = 3 << 10, 3, 12
	n := 0
	for round := range rounds {
		s := mustOpen(t, openers[0], fs)
		batches := make([]*Batch, atOnce)
		for i := range batches {
			b := s.NewBatch()
			v := batchValue(n+i, size)
			b.SetParts(batchKey(n+i), v[:3], v[3:])
			batches[i] = b
		}
		var wg sync.WaitGroup
		for _, b := range batches {
			wg.Go(func() {
				if err := s.Prepare(b); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		for i := range batches { // the last one first
			b := batches[atOnce-1-i]
			for _, o := range batches {
				if o != b && len(o.large) > 0 && o.large[0].file == b.large[0].file {
					t.Errorf("round %d: two batches write to file %d", round, b.large[0].file.number)
				}
			}
			if err := s.Commit(b, true); err != nil {
				t.Fatal(err)
			}
			b.Close()
		}
		n += atOnce
		wantBatches(t, s, 0, n, size)
		mustClose(t, s)
	}
	o := small(fs)
	if full := int64(n*size) / (o.valueFileSize() - size); int64(len(valueFiles(t, fs))) > full+atOnce {
		t.Errorf("%d bytes are in the files %v", n*size, valueFiles(t, fs))
	}
}

// TestManyValueFiles reads from more files than are kept open.
func TestManyValueFiles(t *testing.T) {
	s := mustOpen(t, openers[0], vfs.NewMem())
	defer mustClose(t, s)
	const batches = 2 * maxValueReaders * 5
	appendBatches(t, s, 0, batches, 3<<10)
	wantBatches(t, s, 0, batches, 3<<10)
	if s.values.open > maxValueReaders {
		t.Errorf("%d files are open", s.values.open)
	}
}

// TestOlderLog: batches that an older version has written, values and all into Pebble, are read and replaced.
func TestOlderLog(t *testing.T) {
	fs := vfs.NewMem()
	o := small(fs)
	o.LargeValueBytes = 1 << 30 // as when there were no value files
	s, err := OpenLog("data", o)
	if err != nil {
		t.Fatal(err)
	}
	appendBatches(t, s, 0, 100, 3<<10)
	mustClose(t, s)
	if got := valueFiles(t, fs); len(got) > 0 {
		t.Fatalf("files %v", got)
	}
	if err := diskio.ReplaceFile(fs, "data", formatTemp, formatFile, "millrace log 2\n"); err != nil {
		t.Fatal(err)
	}
	s = openSweeping(t, fs)
	defer mustClose(t, s)
	wantBatches(t, s, 0, 100, 3<<10)
	appendBatches(t, s, 100, 120, 3<<10)
	deleteBatches(t, s, 0, 50)
	wantBatches(t, s, 50, 120, 3<<10)
}

// TestReadsWhileFilesGo: readers find all that was there when they began, whole, while logs grow, are cut at their old end, and lose batches in between.
func TestReadsWhileFilesGo(t *testing.T) {
	rng := seeded(t)
	s := openSweeping(t, vfs.NewMem())
	defer mustClose(t, s)
	const batches, kept = 1500, 60
	first := 0           // of what isn't deleted, but for what is kept
	var end atomic.Int64 // of what is there
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for end.Load() < batches && !t.Failed() {
				to := int(end.Load())
				snap := s.Snapshot()
				for range 2 {
					it, err := snap.Iter(LogRange(1, 1))
					if err != nil {
						t.Error(err)
						return
					}
					last, found := -1, 0
					for ok := it.First(); ok; ok = it.Next() {
						_, _, at, _ := ParseLogKey(it.Key())
						if v := it.Value(); !bytes.Equal(v, batchValue(int(at), 3<<10)) {
							t.Errorf("batch %d: %.20x, %v", at, v, it.Error())
							break
						}
						last = int(at)
						found++
					}
					if last < to-1 || found < min(to, kept) {
						t.Errorf("%d batches, the last is %d of %d", found, last, to)
					}
					if err := it.Close(); err != nil {
						t.Error(err)
					}
				}
				if err := snap.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range batches {
		appendBatches(t, s, i, i+1, 3<<10)
		end.Store(int64(i + 1))
		if i-first > kept+rng.IntN(kept) {
			for ; first < i-kept; first++ {
				if first%50 != 0 {
					deleteBatches(t, s, first, first+1)
				}
			}
		}
	}
	wg.Wait()
	waitFor(t, func() bool { return s.Metrics().BlobBytes < 3*(kept*2+batches/50)*(3<<10) })
}

// TestHoles: on a real disk what was garbage takes no space.
func TestHoles(t *testing.T) {
	dir := t.TempDir()
	o := small(vfs.Default)
	o.valueFileBytes, o.reclaimAfter = 1<<20, time.Millisecond
	const size, batches = 32 << 10, 62 // two files
	s, err := OpenLog(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	appendBatches(t, s, 0, batches, size)
	for i := range batches {
		if i%8 != 0 {
			deleteBatches(t, s, i, i+1)
		}
	}
	waitFor(t, func() bool { return s.Metrics().BlobBytes < (batches/2+batches/8+2)*size }) // the one that is still written to is left as it is
	mustClose(t, s)
	info, err := vfs.Default.Stat(dir + "/000001" + valuesSuffix)
	if err != nil {
		t.Fatal(err)
	}
	if got := bytesOnDisk(info); got > info.Size()/2 {
		t.Errorf("%d of %d bytes are on the disk", got, info.Size())
	}
	if s, err = OpenLog(dir, o); err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, s)
	for i := 0; i < batches; i += 8 {
		v, c, err := s.Get(batchKey(i))
		if err != nil || string(v) != string(batchValue(i, size)) {
			t.Fatalf("batch %d: %.20x, %v", i, v, err)
		}
		mustClose(t, c)
	}
}

// TestSpares: as many files are kept to be written anew as are needed until the next sweep, within a share of the disk's room, and fewer once less is written.
func TestSpares(t *testing.T) {
	const size = 1 << 20
	o := small(vfs.NewMem())
	o.valueFileBytes = size
	v := newValues(newDisk(o.FS, "data"), &o)
	sweep := func(all bool, free uint64) int {
		for len(v.spares) < 100 {
			v.spares = append(v.spares, &valueFile{})
		}
		surplus := v.surplus(all, free)
		if len(surplus)+len(v.spares) != 100 || len(v.spares) != v.enough {
			t.Errorf("%d spares go and %d stay, of 100; enough are %d", len(surplus), len(v.spares), v.enough)
		}
		return v.enough
	}
	const much = 1 << 40
	for range 40 {
		v.next()
	}
	for i, want := range []int{40, 20, 10, 5, minSpares, minSpares} {
		if got := sweep(false, much); got != want {
			t.Errorf("%d spares after %d sweeps, not %d", got, i, want)
		}
	}
	for range 40 {
		v.next()
	}
	if got := sweep(false, 7*spareShare*size); got != 7 {
		t.Errorf("%d spares where the disk has room for 7", got)
	}
	if got := sweep(true, much); got != 0 {
		t.Errorf("%d spares on a full disk", got)
	}
}
