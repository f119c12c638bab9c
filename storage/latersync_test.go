package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/internal/fault"
)

// deltaKey and deltaBlock are of a block of output deltas, of an earlier stage every third time.
func deltaKey(i int) []byte {
	prefix := StateKey(1, 1, SpaceDeltas, nil)
	if i%3 == 0 {
		prefix = StagePrefix(1, 1, 2, SpaceDeltas)
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(prefix, uint64(i)), 0)
}

func deltaBlock(i, size int) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(i)), bytes.Repeat([]byte{byte(i)}, size)...)
}

func openState(t testing.TB, fs vfs.FS, change func(o *Options)) *Store {
	t.Helper()
	o := small(fs)
	o.reclaimAfter = time.Millisecond
	if change != nil {
		change(&o)
	}
	s, err := OpenState("data", o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func putBlocks(t testing.TB, s *Store, from, to, size int) {
	t.Helper()
	for i := from; i < to; i++ {
		b := s.NewBatch()
		v, block := b.SetLong(deltaKey(i), 8+size), deltaBlock(i, size)
		v.Add(block[:8])
		copy(v.Room(size), block[8:])
		v.End()
		if err := s.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		b.Close()
	}
}

func wantBlocks(t testing.TB, r Reader, from, to, size int) {
	t.Helper()
	it, err := r.Iter(StatePartitionRange(1, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, it)
	n := 0
	for ok := it.First(); ok; ok = it.Next() {
		i := int(binary.BigEndian.Uint64(it.Key()[len(it.Key())-16:]))
		if n++; i < from || i >= to || it.ValueLen() != 8+size || !bytes.Equal(it.Value(), deltaBlock(i, size)) {
			t.Fatalf("block %d: %d bytes, %.20x, %v", i, it.ValueLen(), it.Value(), it.Error())
		}
	}
	if err := it.Error(); err != nil || n != to-from {
		t.Fatalf("%d blocks of %d to %d: %v", n, from, to, err)
	}
	for i := from; i < to; i++ {
		v, c, err := r.Get(deltaKey(i))
		if err != nil || !bytes.Equal(v, deltaBlock(i, size)) {
			t.Fatalf("block %d: %.20x, %v", i, v, err)
		}
		mustClose(t, c)
	}
}

func dropBlocks(t testing.TB, s *Store, upto int) {
	t.Helper()
	b := s.NewBatch()
	defer b.Close()
	for _, lo := range [][]byte{StateKey(1, 1, SpaceDeltas, nil), StagePrefix(1, 1, 2, SpaceDeltas)} {
		b.DeleteRange(lo, binary.BigEndian.AppendUint64(bytes.Clone(lo), uint64(upto)))
	}
	if err := s.Commit(b, false); err != nil {
		t.Fatal(err)
	}
}

// TestLargeDeltas: blocks of output deltas lie in value files, which go with them: those of a busy view stay bounded, with few deletions that wait for long.
func TestLargeDeltas(t *testing.T) {
	fs := vfs.NewMem()
	s := openState(t, fs, func(o *Options) { o.reclaimAfter = time.Hour })
	const size, kept, all = 3 << 10, 20, 600
	for i := 0; i < all; i += 10 {
		putBlocks(t, s, i, i+10, size)
		if i >= kept {
			dropBlocks(t, s, i+10-kept)
		}
		if i%100 == 0 {
			waitFor(t, func() bool { return s.Metrics().BlobBytes < (2*kept+10)*size+2*muchFiles*(16<<10) })
		}
	}
	wantBlocks(t, s, all-kept, all, size)
	if m := s.Metrics(); m.BytesWritten > all*size/2 {
		t.Errorf("Pebble has written %d bytes, of blocks with %d", m.BytesWritten, all*size)
	}
	mustClose(t, s)
	s = openState(t, fs, nil)
	defer mustClose(t, s)
	wantBlocks(t, s, all-kept, all, size)
	putBlocks(t, s, all, all+kept, size)
	wantBlocks(t, s, all-kept, all+kept, size)
	dropBlocks(t, s, all+kept)
	waitFor(t, func() bool { return len(valueFiles(t, fs)) == 0 })
}

// TestOlderState: a state store of an older version has its output deltas in Pebble. They are read beside new ones, and the older version can have the store back
// until the first of those that it wouldn't know.
func TestOlderState(t *testing.T) {
	fs := vfs.NewMem()
	const size = 3 << 10
	s := openState(t, fs, func(o *Options) { o.LargeValueBytes = 1 << 30 }) // as when there were no value files
	putBlocks(t, s, 0, 10, size)
	mustClose(t, s)
	format := func() string {
		line, err := readLine(fs, "data/"+formatFile)
		if err != nil {
			t.Fatal(err)
		}
		return line
	}
	if got := format(); got != "millrace state 3" || len(valueFiles(t, fs)) > 0 {
		t.Fatalf("%q, with %v", got, valueFiles(t, fs))
	}
	s = openState(t, fs, nil)
	set(t, s, false, "a", "1")
	putBlocks(t, s, 10, 11, 100)
	if got := format(); got != "millrace state 3" {
		t.Errorf("without value files the store is %q", got)
	}
	dropBlocks(t, s, 11)
	putBlocks(t, s, 0, 20, size)
	if got := format(); got != "millrace state 4" {
		t.Errorf("with value files the store is %q", got)
	}
	mustClose(t, s)
	s = openState(t, fs, func(o *Options) { o.LargeValueBytes = 1 << 30 })
	putBlocks(t, s, 20, 30, size)
	wantBlocks(t, s, 0, 30, size)
	mustClose(t, s)
	if got := format(); got != "millrace state 4" {
		t.Errorf("opened again the store is %q", got)
	}
}

// TestLargeChanges: what is shipped to another node has the values themselves, wherever they lie at either.
func TestLargeChanges(t *testing.T) {
	const size = 3 << 10
	lo, hi := StatePartitionRange(1, 1)
	for _, apart := range []bool{false, true} {
		from, to := openState(t, vfs.NewMem(), nil), openState(t, vfs.NewMem(), func(o *Options) {
			if !apart {
				o.LargeValueBytes = 1 << 30 // as an older version
			}
		})
		b := from.NewBatch()
		for i := range 10 {
			b.Set(deltaKey(i), deltaBlock(i, size))
			b.Set(StateKey(1, 1, SpaceRows, []byte{byte(i)}), []byte("row"))
		}
		b.DeleteRange(StateKey(1, 1, SpaceRows, nil), StateKey(1, 1, SpaceRows+1, nil))
		changes := b.Changes()
		if err := from.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		b.Close()
		b = to.NewBatch()
		if err := b.AddChanges(changes, nil, nil, [2][]byte{lo, hi}); err != nil {
			t.Fatal(err)
		}
		if err := to.Commit(b, false); err != nil {
			t.Fatal(err)
		}
		b.Close()
		wantBlocks(t, from, 0, 10, size)
		wantBlocks(t, to, 0, 10, size)
		if got := to.values.any(); got != apart {
			t.Errorf("the other store has value files: %v", got)
		}
		copied := openState(t, vfs.NewMem(), nil)
		if err := Export(from, lo, hi, 10<<10, func(chunk []byte) error { return Import(copied, chunk) }); err != nil {
			t.Fatal(err)
		}
		wantBlocks(t, copied, 0, 10, size)
		for _, s := range []*Store{from, to, copied} {
			mustClose(t, s)
		}
	}
}

// TestDamagedDeltas: a damaged value file of a state store is an error only for its readers.
func TestDamagedDeltas(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, fs *vfs.MemFS, file string){
		"gone": func(t *testing.T, fs *vfs.MemFS, file string) {
			if err := fs.Remove(file); err != nil {
				t.Fatal(err)
			}
		},
		"short": func(t *testing.T, fs *vfs.MemFS, file string) {
			rewrite(t, fs, file, func(b []byte) []byte { return b[:len(b)-1] })
		},
		"changed": func(t *testing.T, fs *vfs.MemFS, file string) {
			rewrite(t, fs, file, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := openState(t, fs, nil)
			putBlocks(t, s, 0, 20, 3<<10)
			mustClose(t, s)
			spoil(t, fs, "data/"+valueFiles(t, fs)[0])
			s, err := OpenState("data", small(fs))
			if err == nil {
				defer s.Close()
				for i := range 20 {
					if _, c, gerr := s.Get(deltaKey(i)); gerr != nil {
						err = gerr
					} else {
						mustClose(t, c)
					}
				}
				if s.Healthy() != nil {
					t.Errorf("the store's health: %v", s.Healthy())
				}
			}
			wantFault(t, err, fault.Corrupted, ReasonCorrupted)
		})
	}
}

// BenchmarkDeltas: commits of blocks of output deltas that lie in value files, or in Pebble. Options.LargeValueBytes is from it, too.
func BenchmarkDeltas(b *testing.B) {
	for _, size := range []int{8 << 10, 16 << 10, 32 << 10, 64 << 10, 256 << 10, 2 << 20} {
		for _, apart := range []bool{false, true} {
			b.Run(fmt.Sprintf("%dK/apart=%v", size>>10, apart), func(b *testing.B) {
				o := DefaultOptions()
				if o.LargeValueBytes = size; !apart {
					o.LargeValueBytes = 1 << 30
				}
				s, err := OpenState(b.TempDir(), o)
				if err != nil {
					b.Fatal(err)
				}
				b.SetBytes(int64(size))
				block := deltaBlock(1, size)
				for i := range block[8:] {
					block[8+i] = byte(i * i >> 7)
				}
				for i := 0; b.Loop(); i++ {
					batch := s.NewBatchOf(1 << 10)
					v := batch.SetLong(deltaKey(i), len(block))
					v.Add(block)
					v.End()
					if err := s.Commit(batch, false); err != nil {
						b.Fatal(err)
					}
					batch.Close()
				}
				mustClose(b, s)
			})
		}
	}
}
