package storage

import (
	"bytes"
	"os"
	"testing"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// cachedBytes is how much of a file the operating system has in its cache.
func cachedBytes(t *testing.T, name string) (n int64) {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	m, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(m)
	page := os.Getpagesize()
	there := make([]byte, (len(m)+page-1)/page)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&m[0])), uintptr(len(m)), uintptr(unsafe.Pointer(&there[0]))); errno != 0 {
		t.Fatal(errno)
	}
	for _, b := range there {
		n += int64(b&1) * int64(page)
	}
	return n
}

// TestReplicasCache: what is written for other nodes' sake takes a bounded part of the operating system's cache, the newest of it, and is there when it
// is read. What is read here stays.
func TestReplicasCache(t *testing.T) {
	dir := t.TempDir()
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		t.Fatal(err)
	}
	if fs.Type == unix.TMPFS_MAGIC {
		t.Skip("files in memory have no other place")
	}
	o := small(vfs.Default)
	o.valueFileBytes, o.replicasCached = 8<<20, 4<<20
	s, err := OpenLog(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, s)
	cached := func() (n int64) {
		names, err := vfs.Default.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if _, ok := numberOf(name); ok {
				n += cachedBytes(t, vfs.Default.PathJoin(dir, name))
			}
		}
		return n
	}
	const size, batches = 256 << 10, 200
	b := s.NewBatch()
	defer b.Close()
	for i := range batches {
		v := batchValue(i, size)
		b.SetReplica(batchKey(i), v[:3], v[3:])
		if err := s.Commit(b, true); err != nil {
			t.Fatal(err)
		}
		b.Reset()
	}
	replicas := cached()
	if most := o.replicasCached + 2*cachedPiece; replicas < size || replicas > most {
		t.Errorf("%d of %d bytes are in the cache, more than %d or hardly any", replicas, batches*size, most)
	}
	const own = 40
	appendBatches(t, s, batches, batches+own, size)
	if got := cached(); got < replicas+own*size*9/10 {
		t.Errorf("%d bytes are in the cache, and %d before %d were written that are read here", got, replicas, own*size)
	}
	for i := range batches + own {
		v, c, err := s.Get(batchKey(i))
		if err != nil || !bytes.Equal(v, batchValue(i, size)) {
			t.Fatalf("batch %d: %.20x, %v", i, v, err)
		}
		mustClose(t, c)
	}
}

// TestDearMemory: where new pages are dear, also what is read here takes a bounded part of the cache, and is there when it is read.
func TestDearMemory(t *testing.T) {
	dir := t.TempDir()
	o := small(vfs.Default)
	o.valueFileBytes, o.ledCached = 8<<20, 4<<20
	s, err := OpenLog(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, s)
	s.values.price.dear = true
	const size, batches = 256 << 10, 60
	appendBatches(t, s, 0, batches, size)
	if got := s.values.led.bytes; got > o.ledCached || got < o.ledCached-cachedPiece-size {
		t.Errorf("%d bytes count as cached, of %d that may be", got, o.ledCached)
	}
	wantBatches(t, s, 0, batches, size)
}

// TestPagePrice: some slow writes don't make memory dear, most do, and for good.
func TestPagePrice(t *testing.T) {
	var p pagePrice
	write := func(n int, perPage time.Duration) {
		for range n {
			var one pagePrice
			one.note(64*4096, 64*perPage)
			p.add(one)
		}
	}
	write(pricedWrites/3, 10*dearPage)
	if write(pricedWrites, dearPage/4); p.dear {
		t.Error("memory is dear though most writes were quick")
	}
	if write(2*pricedWrites, 2*dearPage); !p.dear {
		t.Error("memory isn't dear though writes were slow")
	}
	if write(2*pricedWrites, dearPage/4); !p.dear {
		t.Error("memory is cheap again because less of it is used")
	}
}
