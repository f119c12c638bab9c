package storage

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
	"github.com/millrace/millrace/storage/pebblefile"
)

// holding returns the files that contain a text.
func holding(t *testing.T, s *Store, text string) []string {
	names, err := s.files(func(name string) bool {
		f, err := s.disk.fs.Open(s.disk.PathJoin(s.dir, name))
		if err != nil {
			return false
		}
		defer f.Close()
		content, _ := io.ReadAll(f)
		return bytes.Contains(content, []byte(text))
	})
	if err != nil {
		t.Fatal(err)
	}
	raw, inverted := s.disk.redundant.FS, []byte(text)
	for i := range inverted { // as sidecars store data
		inverted[i] ^= 0xff
	}
	for _, name := range pathsIn(t, raw, s.dir, pebblefile.IsTemp) {
		if content, _ := diskio.ReadFile(raw, name, 1<<30); bytes.Contains(content, inverted) {
			names = append(names, name)
		}
	}
	return names
}

func TestPurgeLeavesNothingDeleted(t *testing.T) {
	for _, o := range openers {
		t.Run(o.kind, func(t *testing.T) { testPurge(t, o, vfs.Default, t.TempDir()) })
		t.Run(o.kind+" without holes", func(t *testing.T) { testPurge(t, o, vfs.NewMem(), "store") })
		t.Run(o.kind+" encrypted", func(t *testing.T) { testPurge(t, encrypted(t, o), vfs.Default, t.TempDir()) })
	}
}

func testPurge(t *testing.T, o opener, fs vfs.FS, dir string) {
	const marker = "Jx8qW2vLp0Zk"
	rng, kept := seeded(t), map[string][]byte{}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := o.open(dir, small(fs))
	must(err)
	commit := func(fill func(*Batch)) {
		b := s.NewBatch()
		defer b.Close()
		fill(b)
		must(s.Commit(b, false))
	}
	// Values of these sizes go to tables, blob files and value files.
	put := func(key []byte, text string) []byte {
		value := make([]byte, []int{40, 1200, 5000}[rng.IntN(3)])
		for i := range value {
			value[i] = byte(rng.IntN(255))
		}
		copy(value[10:], text)
		commit(func(b *Batch) {
			if o.kind == kindLog {
				b.SetParts(key, value[:8], value[8:])
			} else {
				b.Set(key, value)
			}
		})
		return value
	}
	for round := range 3 {
		var doomed [][]byte
		for i := round; i < 900; i += 3 {
			key := batchKey(i)
			if o.kind == kindState {
				key = deltaKey(i)
			}
			if rng.IntN(5) > 0 {
				kept[string(key)] = put(key, "")
			} else {
				put(key, marker)
				doomed = append(doomed, key)
			}
		}
		last := StateKey(99, 0, SpaceRows, []byte(marker)) // a table's last key is also in the manifest
		if o.kind == kindState {
			put(last, "")
		}
		must(s.Flush())
		snapshot := s.Snapshot()
		for _, key := range doomed {
			switch rng.IntN(3) {
			case 0:
				commit(func(b *Batch) { b.Delete(key) })
			case 1:
				commit(func(b *Batch) { b.DeleteRange(key, append(slices.Clone(key), 0)) })
			default:
				kept[string(key)] = put(key, "")
			}
		}
		if o.kind == kindState {
			commit(func(b *Batch) { b.Delete(last) })
		}
		if round > 0 { // the snapshot carries the old values to the bottom level
			must(s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
		}
		if len(holding(t, s, marker)) < 3 {
			t.Fatal("the test does not find its marker")
		}
		done := make(chan error)
		go func() { done <- s.Purge(t.Context()) }()
		mustClose(t, snapshot)
		for i := range 100 {
			key := MetaKey(fmt.Sprint("during", i))
			kept[string(key)] = put(key, "")
		}
		must(<-done)
		if files := holding(t, s, marker); len(files) > 0 {
			t.Fatalf("round %d: the marker is still in %v", round, files)
		}
	}
	mustClose(t, s)
	s, err = o.open(dir, small(fs))
	must(err)
	defer mustClose(t, s)
	for key, want := range kept {
		if got, err := s.Load(nil, []byte(key)); !bytes.Equal(got, want) {
			t.Fatalf("key %x has lost its value: %v", key, err)
		}
	}
}
