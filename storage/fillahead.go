package storage

import "github.com/cockroachdb/pebble/v2/vfs"

// fillAhead keeps zeros in front of what is written to a file of the write-ahead log. An fsync after a write into blocks that hold
// something already waits for the disk alone. Where the file grows, or gets to blocks that are only allocated, it also waits
// for the file system's own journal, which is written for all files at once: behind whatever else is being flushed, for some
// milliseconds now and then. So that happens once for each piece of zeros, not each time. A file that is used again is full of
// an old log and needs none; Pebble finds the end of its log before zeros as it does before what is left of an old one.
type fillAhead struct {
	end    int64 // of what holds something
	synced int64 // where the last fsync was
	group  int64 // bytes between two, moving average
}

const (
	mostZeros = 1 << 20 // at once; less in a store with small tables in memory, whose files are small too
	// smallSync is how many bytes there are to an fsync, at most, for zeros to pay: beyond, the disk would be busy with them.
	smallSync = 64 << 10
)

var zeros [mostZeros]byte

// zerosFor returns what is written ahead in a store whose tables in memory have so many bytes.
func zerosFor(memTableBytes int) []byte { return zeros[:min(memTableBytes/16, mostZeros)] }

// reused notes that f has the size of the log that it was before.
func (a *fillAhead) reused(f vfs.File) {
	if st, err := f.Stat(); err == nil {
		a.end = st.Size()
	}
}

// sync notes an fsync after the first `at` bytes.
func (a *fillAhead) sync(at int64) {
	if a.synced == 0 {
		a.group = at
	}
	a.group += (at - a.synced - a.group) / 8
	a.synced = at
}

// fill is called before n bytes are written at an offset. It only helps: what is wrong with the disk shows when they are.
func (a *fillAhead) fill(f vfs.File, at int64, n int, zeros []byte) {
	if at+int64(n) <= a.end {
		return
	}
	a.end = at + int64(n)
	if a.synced == 0 || a.group > smallSync {
		return
	}
	f, offset := unencrypted(f, at) // encrypted zeros would reveal the key stream
	if _, err := f.WriteAt(zeros, offset); err == nil {
		a.end = max(a.end, at+int64(len(zeros)))
	}
}
