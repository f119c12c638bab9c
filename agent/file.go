package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"

	"github.com/millrace/millrace/record"
)

const (
	// readBytes is how much of a file is read at once.
	readBytes = 256 << 10
	// markBytes is how much of a file's beginning, and of what stands before the position, tells that it is still the same.
	markBytes = 256
	// quiet is how long lines wait for others that belong to them.
	quiet = time.Second
	// goneFor is how long a file that was renamed or deleted is followed: its writer may still have it.
	goneFor = 5 * time.Second
)

// filePosition is how far a file was read, and what tells it from others.
type filePosition struct {
	Path   string `json:"path"`
	Offset int64  `json:"offset"`
	Head   mark   `json:"head"`           // its first bytes
	Tail   mark   `json:"tail"`           // the bytes before the offset
	Since  int64  `json:"since"`          // when it was first followed, nanoseconds since 1970
	Done   bool   `json:"done,omitempty"` // it was renamed, and read to its end
}

// mark is a checksum of some bytes.
type mark struct {
	Size int    `json:"size"`
	Sum  uint32 `json:"sum"`
}

func markOf(b []byte) mark { return mark{len(b), record.Checksum(b)} }

// at tells whether the bytes before an offset of a file have the mark.
func (m mark) at(f io.ReaderAt, end int64) bool {
	b := make([]byte, m.Size)
	n, _ := f.ReadAt(b, end-int64(m.Size))
	return end >= int64(m.Size) && markOf(b[:n]) == m
}

// matches tells whether a file is still the one of the position, or a copy of it.
func (p *filePosition) matches(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Size() >= p.Offset && p.Head.at(f, int64(p.Head.Size)) && p.Tail.at(f, p.Offset)
}

// followed is a file that is read to its end, and on.
type followed struct {
	in     *files
	id     string // of the file, whatever it is called
	path   string
	f      *os.File
	cut    *cutter
	before []byte    // the last bytes that were read
	sent   int64     // offset behind the last text that was given on
	heard  time.Time // when it last had something
	since  int64     // as in its position
	gone   time.Time // since when its path has meant another file, or none; zero: it doesn't
	done   bool
	of     container // whose log it is
}

// open begins at an offset.
func (x *followed) open(offset int64) error {
	head := make([]byte, 2)
	n, err := x.f.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	x.before = make([]byte, min(offset, markBytes))
	if _, err := x.f.ReadAt(x.before, offset-int64(len(x.before))); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	x.sent = offset
	x.cutFrom(head[:n])
	return nil
}

// cutFrom begins a text behind what was given on, in the encoding of a file with these first bytes.
func (x *followed) cutFrom(head []byte) {
	x.cut = newCutter(head, x.sent, x.in.encoding, x.in.Multiline, x.in.begins)
	if x.in.Format == formatContainer {
		x.cut.containers = &containerTexts{joining: x.cut.joining}
	}
}

// read is how far the file was read.
func (x *followed) read() int64 { return x.cut.offset + int64(len(x.cut.rest)) }

// follow reads on, and tells whether there was anything.
func (x *followed) follow(ctx context.Context, buf []byte) (bool, error) {
	info, err := x.f.Stat()
	if err != nil {
		return false, err
	}
	at := x.read()
	if info.Size() < at || info.Size() > at && !markOf(x.before).at(x.f, at) {
		return true, x.restart(ctx) // it was emptied, and may have grown since
	}
	var texts []text
	take := func(t text) { texts = append(texts, t) }
	n, err := x.f.ReadAt(buf, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if n == 0 {
		if time.Since(x.heard) > quiet {
			x.cut.flush(take)
		}
		return false, x.give(ctx, texts)
	}
	if x.heard = time.Now(); at == 0 { // it may have been empty when it was opened
		x.cutFrom(buf[:min(n, 2)])
	}
	x.before = append(x.before, buf[max(0, n-markBytes):n]...)
	x.before = bytes.Clone(x.before[max(0, len(x.before)-markBytes):])
	x.cut.add(buf[:n], take)
	return true, x.give(ctx, texts)
}

// restart reads a file that was truncated from its beginning. What it had before and wasn't given on is read from the copy that rotation has made. Without one
// the lines at its end come as they are: what they were waiting for won't.
func (x *followed) restart(ctx context.Context) error {
	in, cut := x.in, x.cut
	in.log.Info("a file was truncated; it is read from its beginning", "path", x.path)
	before := &emptied{path: x.path, read: x.read(), before: markOf(x.before), sent: x.sent}
	in.emptied = append(in.emptied[max(0, len(in.emptied)-maxEmptied):], before)
	if err := x.open(0); err != nil {
		return err
	}
	if err := in.rotated(ctx); err != nil {
		return err
	}
	if before.copied {
		return nil
	}
	var texts []text
	cut.finish(func(t text) { texts = append(texts, t) })
	if len(texts) == 0 {
		return nil
	}
	return x.note(ctx, x.records(texts))
}

// give puts texts into the queue, with the position behind the last one.
func (x *followed) give(ctx context.Context, texts []text) error {
	if len(texts) == 0 {
		return nil
	}
	x.sent = texts[len(texts)-1].end
	return x.note(ctx, x.records(texts))
}

func (x *followed) records(texts []text) [][]byte {
	from := source{format: x.in.Format, host: x.in.agent.Host, attributes: []string{"log.file.path", x.path}}
	if x.in.Format == formatContainer {
		if x.of.path != x.path {
			x.of = containerOf(x.path)
		}
		from.service, from.attributes = x.of.name, append(x.of.attributes, from.attributes...)
	}
	records, now := make([][]byte, len(texts)), time.Now()
	for i, t := range texts {
		if t.stream == "" {
			records[i] = from.record(t.bytes, now)
			continue
		}
		one := from
		one.attributes = append([]string{"log.iostream", t.stream}, from.attributes...)
		records[i] = one.rowOf(t.bytes, t.at)
	}
	return records
}

// note puts records into the queue with the position.
func (x *followed) note(ctx context.Context, records [][]byte) error {
	b := make([]byte, markBytes)
	n, _ := x.f.ReadAt(b[:min(x.sent, markBytes)], 0)
	p := filePosition{Path: x.path, Offset: x.sent, Head: markOf(b[:n]), Since: x.since, Done: x.done}
	size := min(x.sent, markBytes)
	n, _ = x.f.ReadAt(b[:size], x.sent-size)
	p.Tail = markOf(b[:n])
	where, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return x.in.queue.put(ctx, records, positions{x.id: where}, true, nil)
}

// finish gives on what is left of a file that is gone. Its position stays, so that it isn't taken for a new one.
func (x *followed) finish(ctx context.Context) error {
	var texts []text
	x.cut.finish(func(t text) { texts = append(texts, t) })
	x.done = true
	if err := x.give(ctx, texts); err != nil {
		return err
	}
	return errors.Join(x.note(ctx, nil), x.f.Close())
}
