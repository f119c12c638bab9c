package agent

import (
	"bytes"
	"errors"
	"os"
	"time"
)

// tracked is one generation of a log. It stays the same while rotation renames, copies or compresses the file that holds it.
type tracked struct {
	filePosition
	key    string // in the queue
	legacy bool   // the position was migrated, and no scan has confirmed it; see legacy.go

	src    *content // nil while the file is closed
	cut    *cutter  // nil until reading starts
	window []byte   // the bytes from markBytes before Offset to the read offset

	active    time.Time // the last time that the file grew, or lost its name
	live      bool      // the file has the log's name, so its last line may be incomplete
	deleted   bool      // the file is open but has no name
	drained   bool      // the last read found nothing new
	stamp     stamp     // of a closed file that has been read to its end
	missing   time.Time // since when no file has held the content
	missed    int       // the number of scans since then
	container container
}

// stamp changes whenever a file is written.
type stamp struct{ size, modified int64 }

func stampOf(info os.FileInfo) stamp { return stamp{info.Size(), info.ModTime().UnixNano()} }

var (
	errTruncated  = errors.New("the file was truncated")
	errCompressed = errors.New("the file is compressed")
)

// orphaned reports whether no known file holds the content.
func (t *tracked) orphaned() bool { return t.Detached || t.missed > 0 }

// mayHaveUnread reports whether the file can have had lines that the agent has not read.
func (t *tracked) mayHaveUnread() bool {
	return !t.drained && t.stamp == (stamp{}) && !t.finished() && !t.Copy
}

// readOffset is how far the file has been read. The cutter holds the bytes between Offset and it.
func (t *tracked) readOffset() int64 {
	if t.cut == nil {
		return t.Offset
	}
	return t.cut.offset + int64(len(t.cut.rest))
}

func (t *tracked) overlap() []byte { return t.window[max(0, len(t.window)-markBytes):] }

// continuesIn reports whether c holds everything that has been read, and returns the number of prefix bytes that it shares.
func (t *tracked) continuesIn(c *content) (shared int, ok bool, err error) {
	if shared, err = t.sharedPrefix(c); err != nil || shared == 0 && t.identified() {
		return 0, false, err
	}
	offset, want := t.Offset, t.Tail
	if t.cut != nil {
		offset, want = t.readOffset(), markOf(t.overlap())
	}
	tail, err := c.before(offset)
	// A file that was unreadable at the first scan has an offset but no mark.
	return shared, int64(len(tail)) == min(offset, markBytes) && (want.Size == 0 || markOf(tail) == want), err
}

// intactIn reports whether the file that held the content still does.
func (t *tracked) intactIn(c *content) (bool, error) {
	shared, ok, err := t.continuesIn(c)
	return ok && shared >= len(t.Prefix), err
}

// identify records the first bytes of c and the bytes before Offset, unless c has no data yet.
func (t *tracked) identify(c *content) error {
	start, prefix, err := c.firstBytes()
	if err != nil || len(prefix) == 0 {
		return err
	}
	if start == 0 && hasCompressedMagic(prefix) {
		return errCompressed
	}
	if t.Offset <= start || t.Tail.Size == 0 {
		offset := max(t.Offset, start)
		tail, err := c.before(offset)
		if err != nil {
			return err
		}
		t.Offset, t.Tail = offset, markOf(tail)
	}
	t.Start, t.Prefix, t.Head = start, prefix, mark{}
	return nil
}

// read returns the next bytes of the file. The cutter must have been started.
func (t *tracked) read(buf []byte) ([]byte, error) {
	// One read covers old and new bytes. With a separate check, a truncation in between would splice two generations.
	offset, overlap := t.readOffset(), t.overlap()
	data, err := t.src.readAt(buf, offset-int64(len(overlap)))
	if err != nil {
		return nil, err
	}
	data, same := bytes.CutPrefix(data, overlap)
	if !same {
		return nil, errTruncated
	}
	if len(data) == 0 {
		return nil, nil
	}
	if t.src.gzip == nil {
		shared, err := t.sharedPrefix(t.src)
		if err != nil {
			return nil, err
		}
		if shared < len(t.Prefix) {
			return nil, errTruncated
		}
	}
	info, err := t.src.f.Stat()
	if err != nil {
		return nil, err
	}
	t.Modified = info.ModTime().UnixNano()
	if known := t.Start + int64(len(t.Prefix)) - offset; known >= 0 && known < int64(len(data)) {
		t.Prefix = append(t.Prefix, data[known:min(int(known)+markBytes-len(t.Prefix), len(data))]...)
	}
	t.window = append(t.window, data...)
	return data, nil
}

// advance moves Offset past the texts that the cutter has emitted, and reports whether it moved. The mark comes from memory because the file may have
// been truncated since it was read.
func (t *tracked) advance() bool {
	offset := t.cut.emitted()
	if offset == t.Offset {
		return false
	}
	end := len(t.window) - int(t.readOffset()-offset)
	from := max(0, end-markBytes)
	t.Offset, t.Tail = offset, markOf(t.window[from:end])
	t.window = bytes.Clone(t.window[from:])
	return true
}
