package sources

import (
	"io"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
)

// spoolMemory is the number of bytes that a spool keeps in memory. It exceeds pendingBytes, so that only unusually large units reach the disk.
const spoolMemory = 12 << 20

// spool is a temporary sequence of bytes whose beginning moves to a file when it grows large.
type spool struct {
	dir    string
	file   *tempfile.File // nil until it is needed
	stored int64          // bytes in the file
	tail   []byte         // the bytes after those
}

func (s *spool) size() int64 { return s.stored + int64(len(s.tail)) }

// spill moves the tail to the file if it exceeds limit. Callers append to the tail directly, and then call spill.
func (s *spool) spill(limit int) (err error) {
	if len(s.tail) <= limit {
		return nil
	}
	if s.file == nil {
		s.file, err = tempfile.New(s.dir)
	}
	if err == nil {
		_, err = s.file.WriteAt(s.tail, s.stored)
	}
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "could not write a temporary file in %s", s.dir)
	}
	s.stored, s.tail = s.size(), s.tail[:0]
	return nil
}

// truncate discards the bytes from an offset on.
func (s *spool) truncate(size int64) {
	s.stored = min(s.stored, size)
	s.tail = s.tail[:size-s.stored]
}

// ReadAt implements io.ReaderAt.
func (s *spool) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset < s.stored {
		if n, err = s.file.ReadAt(p[:min(int64(len(p)), s.stored-offset)], offset); err != nil {
			return n, fault.Wrap(fault.Unavailable, err, "could not read a temporary file in %s", s.dir)
		}
	}
	if at := offset + int64(n) - s.stored; at >= 0 && at < int64(len(s.tail)) {
		n += copy(p[n:], s.tail[at:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// reset empties the spool and releases its file. The spool remains usable.
func (s *spool) reset() {
	if s.file != nil {
		s.file.Close()
	}
	s.file, s.stored, s.tail = nil, 0, s.tail[:0]
}
