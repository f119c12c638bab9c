package pebblefile

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/storage/diskio"
)

// store is a Pebble store in memory, without any of Millrace's layers. It records how Pebble uses its files.
type store struct {
	*vfs.MemFS
	t  *testing.T
	db *pebble.DB // nil while the store is closed

	mu          sync.Mutex
	created     map[string]vfs.DiskWriteCategory // by name, including the files that have since been removed
	opened      []string                         // the names of the files that were opened for reading
	blobReads   []blobRead
	openWALs    int
	maxOpenWALs int
	reusedWALs  int
}

type blobRead struct {
	data         []byte
	offset, size int64
}

// separatedBytes is the size from which a value is stored in a blob file.
const separatedBytes = 1000

func newStore(t *testing.T, adjust ...func(*pebble.Options)) *store {
	s := &store{MemFS: vfs.NewCrashableMem(), t: t, created: map[string]vfs.DiskWriteCategory{}}
	s.check(s.open(adjust...))
	t.Cleanup(s.close)
	return s
}

func (s *store) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any)  {}
func (quietLogger) Errorf(string, ...any) {}

func (s *store) open(adjust ...func(*pebble.Options)) (err error) {
	o := &pebble.Options{
		FS: s, FormatMajorVersion: Format, Logger: quietLogger{pebble.DefaultLogger}, DisableAutomaticCompactions: true,
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	}
	o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{
			Enabled: true, MinimumSize: separatedBytes, MaxBlobReferenceDepth: 100, RewriteMinimumAge: time.Nanosecond, TargetGarbageRatio: 0.1,
		}
	}
	for _, f := range adjust {
		f(o)
	}
	s.db, err = pebble.Open("", o)
	return err
}

func (s *store) close() {
	if s.db != nil {
		s.check(s.db.Close())
		s.db = nil
	}
}

func key(i int) []byte { return fmt.Appendf(nil, "key%06d", i) }

// value returns incompressible bytes that depend only on the arguments.
func value(i, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(b)
	return b
}

// commit writes and syncs one batch for each key in [from, to), and returns the batches as Pebble has committed them.
func (s *store) commit(from, to, size int) (batches [][]byte) {
	for i := from; i < to; i++ {
		b := s.db.NewBatch()
		s.check(b.Set(key(i), value(i, size), nil))
		AppendDigest(b)
		s.check(b.Commit(pebble.Sync))
		batches = append(batches, bytes.Clone(b.Repr()))
		s.check(b.Close())
	}
	return batches
}

// flush writes the keys in [from, to) to one table.
func (s *store) flush(from, to, size int) {
	s.commit(from, to, size)
	s.check(s.db.Flush())
}

// count reads all values, and returns their number.
func (s *store) count() (n int, err error) {
	it, err := s.db.NewIter(nil)
	s.check(err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if _, err := it.ValueAndErr(); err != nil {
			return n, err
		}
		n++
	}
	return n, it.Error()
}

func (s *store) wantCount(want int) {
	s.t.Helper()
	if n, err := s.count(); n != want || err != nil {
		s.t.Fatalf("read %d keys instead of %d: %v", n, want, err)
	}
}

func (s *store) names(match func(string) bool) []string {
	names, err := s.List("")
	s.check(err)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return !match(name) })
}

// newest returns the name of the last matching file.
func (s *store) newest(match func(string) bool) string {
	s.t.Helper()
	names := s.names(match)
	if len(names) == 0 {
		s.t.Fatalf("none of these files matches: %v", s.names(func(string) bool { return true }))
	}
	return names[len(names)-1]
}

func (s *store) read(name string) []byte {
	b, err := diskio.ReadFile(s.MemFS, name, math.MaxInt64)
	s.check(err)
	return b
}

func (s *store) write(name string, content []byte) {
	s.check(diskio.WriteFile(s.MemFS, name, bytes.Clone(content)))
}

func (s *store) flip(name string, offset int) {
	b := s.read(name)
	b[offset] ^= 1
	s.write(name, b)
}

func (s *store) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.MemFS.Create(name, category)
	return s.noteCreated(f, name, category), err
}

func (s *store) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.MemFS.ReuseForWrite(oldname, newname, category)
	s.mu.Lock()
	s.reusedWALs++
	s.mu.Unlock()
	return s.noteCreated(f, newname, category), err
}

func (s *store) noteCreated(f vfs.File, name string, category vfs.DiskWriteCategory) vfs.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.created[name] = category; f == nil || !IsWAL(name) {
		return f
	}
	s.openWALs++
	s.maxOpenWALs = max(s.maxOpenWALs, s.openWALs)
	return walFile{f, s}
}

type walFile struct {
	vfs.File
	s *store
}

func (f walFile) Close() error {
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	f.s.openWALs--
	return f.File.Close()
}

func (s *store) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened = append(s.opened, name)
	f, err := s.MemFS.Open(name, opts...)
	if err == nil && IsBlob(name) {
		f = blobFile{f, s}
	}
	return f, err
}

type blobFile struct {
	vfs.File
	s *store
}

func (f blobFile) ReadAt(p []byte, offset int64) (int, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(p, offset)
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	f.s.blobReads = append(f.s.blobReads, blobRead{bytes.Clone(p[:n]), offset, info.Size()})
	return n, err
}
