package agent

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"

	"github.com/klauspost/compress/gzip"
)

// content is an open log file. A gzip file is read as the bytes that it decompresses to.
type content struct {
	f    *os.File
	gzip *gzipReader // nil for an uncompressed file
}

// errReplaced means that a path referred to another file by the time it was opened.
var errReplaced = errors.New("the file was renamed while it was being opened")

// openContent opens the file with an ID at a path.
func openContent(path, id string) (*content, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && fileID(path, info) != id {
		err = errReplaced
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	c := &content{f: f}
	if isGzip(path) {
		c.gzip = &gzipReader{f: f, size: -1}
	}
	return c, nil
}

func (c *content) close() { c.f.Close() }

// readAt fills b as far as the content reaches. The end of the content is not an error.
func (c *content) readAt(b []byte, offset int64) ([]byte, error) {
	var from io.ReaderAt = c.f
	if c.gzip != nil {
		from = c.gzip
	}
	n, err := from.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], err
}

// before returns the markBytes bytes that precede an offset. It returns fewer if the content ends earlier.
func (c *content) before(offset int64) ([]byte, error) {
	n := min(offset, markBytes)
	return c.readAt(make([]byte, n), offset-n)
}

func (c *content) size() (int64, error) {
	if c.gzip != nil {
		return c.gzip.length()
	}
	info, err := c.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// firstBytes returns up to markBytes bytes from the start of the data, and their offset. The data starts after any NUL bytes: a writer without O_APPEND
// keeps its offset when its file is truncated, which leaves a hole.
func (c *content) firstBytes() (start int64, prefix []byte, err error) {
	if c.gzip == nil {
		start = skipHole(c.f)
	}
	buf := make([]byte, 32<<10)
	for {
		data, err := c.readAt(buf, start)
		if err != nil || len(data) == 0 {
			return 0, nil, err
		}
		zeros := len(data) - len(bytes.TrimLeft(data, "\x00"))
		if zeros == 0 {
			return start, bytes.Clone(data[:min(len(data), markBytes)]), nil
		}
		start += int64(zeros)
	}
}

// gzipReader gives random access to a gzip file. Reading forward is cheap, even with an overlap of markBytes; reading further back decompresses the file again.
type gzipReader struct {
	f      *os.File
	stream *gzip.Reader
	offset int64  // of the next byte of stream
	recent []byte // the bytes before offset
	size   int64  // -1 until the end has been reached
}

// ReadAt implements io.ReaderAt.
func (g *gzipReader) ReadAt(b []byte, offset int64) (int, error) {
	if g.stream == nil || offset < g.offset-int64(len(g.recent)) {
		stream, err := gzip.NewReader(io.NewSectionReader(g.f, 0, math.MaxInt64))
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF // an empty file is still being written
		}
		if err != nil {
			return 0, err
		}
		g.stream, g.offset, g.recent = stream, 0, nil
	}
	if _, err := io.CopyN(io.Discard, g, max(0, offset-g.offset)); err != nil {
		return 0, err
	}
	n := copy(b, g.recent[len(g.recent)-int(g.offset-offset):])
	for n < len(b) {
		more, err := g.Read(b[n:])
		if n += more; err != nil {
			return n, err
		}
	}
	return n, nil
}

// Read implements io.Reader.
func (g *gzipReader) Read(b []byte) (int, error) {
	n, err := g.stream.Read(b)
	g.offset += int64(n)
	g.recent = append(g.recent, b[max(0, n-markBytes):n]...)
	g.recent = g.recent[max(0, len(g.recent)-markBytes):]
	if errors.Is(err, io.EOF) {
		g.size = g.offset
	}
	return n, err
}

// length returns the decompressed size. It fails for an incomplete file.
func (g *gzipReader) length() (int64, error) {
	if g.size < 0 {
		if _, err := g.ReadAt(nil, math.MaxInt64); !errors.Is(err, io.EOF) {
			return 0, err
		}
	}
	return g.size, nil
}
