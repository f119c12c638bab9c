package datafile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// Lines reads lines of bounded length, numbered from 1. A line ends with \n, \r\n or \r. A record may go on over several of them: see more.
type Lines struct {
	// Strict makes a line that is too long an error of the file instead of the line.
	Strict bool

	src   io.Reader
	limit int // bytes of a record

	buf        []byte
	start, end int   // what is read and not taken: buf[start:end]
	size       int   // of the current record, with its line end; it begins at start
	taken      int   // lines in the current record
	line       int64 // that were taken before it
	eof        bool

	lf, lfSeen int // the next \n, or -1, in what was searched for one: so that text without any is searched once
}

// chunk is how much is read at once, and more than any sample of a file that is looked at before its records are read.
const chunk = 256 << 10

// NewLines returns a reader of src, which is text as Text makes it. A record has limit bytes at most.
func NewLines(src io.Reader, limit int) *Lines {
	return NewLinesSize(src, limit, chunk)
}

// NewLinesSize is NewLines for a text of at most size bytes. It saves most of the buffer for a small file.
func NewLinesSize(src io.Reader, limit int, size int64) *Lines {
	return &Lines{src: src, limit: limit, buf: make([]byte, min(size+1, chunk)), lf: -1}
}

// linesOf reads a text that is in memory, without copying it.
func linesOf(text []byte, limit int) *Lines {
	return &Lines{limit: limit, buf: text, end: len(text), eof: true, lf: -1}
}

// Limit returns how many bytes a record may have.
func (l *Lines) Limit() int { return l.limit }

var errTooLong = errors.New("line too long")

// next returns the next line without its end, valid until the next call. errTooLong: the line was skipped; io.EOF: there is none.
func (l *Lines) next() (line []byte, number int64, err error) {
	l.finish()
	number = l.line + 1
	text, size, err := l.find(0)
	if errors.Is(err, errTooLong) {
		err = l.skip()
	}
	if err != nil {
		return nil, number, err
	}
	if size == 0 {
		return nil, number, io.EOF
	}
	l.size, l.taken = size, 1
	return l.buf[l.start : l.start+text], number, nil
}

// finish leaves the current record behind.
func (l *Lines) finish() {
	l.start += l.size
	l.line += int64(l.taken)
	l.size, l.taken = 0, 0
}

// more adds the next line to the current record and returns the whole, valid until the next call. io.EOF or errTooLong: there is none, or
// the record would be too long; the record is left as it was.
func (l *Lines) more() ([]byte, error) {
	text, size, err := l.find(l.size)
	if err != nil {
		return nil, err
	}
	if size == l.size {
		return nil, io.EOF
	}
	l.size = size
	l.taken++
	return l.buf[l.start : l.start+text], nil
}

// back takes the record back to its first line.
func (l *Lines) back() {
	if l.taken > 1 {
		l.lf, l.lfSeen = -1, l.start
		_, l.size, _ = l.find(0) // which is in memory
		l.taken = 1
	}
}

// unread gives the current record back: what comes next begins where it began.
func (l *Lines) unread() {
	l.size, l.taken, l.lf, l.lfSeen = 0, 0, -1, l.start
}

// find returns where the line that begins `from` bytes after start ends, without and with its line end. At the end of the input it is all
// that is left.
func (l *Lines) find(from int) (text, size int, err error) {
	for scanned := from; ; {
		at := l.lineEnd(l.start + scanned)
		if at >= 0 && l.buf[at] == '\r' && at+1 == l.end && !l.eof { // is a \n next?
			scanned = at - l.start
		} else if at >= 0 {
			if text = at - l.start; text > l.limit {
				return 0, 0, errTooLong
			}
			if l.buf[at] == '\r' && at+1 < l.end && l.buf[at+1] == '\n' {
				return text, text + 2, nil
			}
			return text, text + 1, nil
		} else {
			scanned = l.end - l.start
		}
		if scanned > l.limit {
			return 0, 0, errTooLong
		}
		if l.eof {
			return scanned, scanned, nil
		}
		if err := l.fill(); err != nil {
			return 0, 0, err
		}
	}
}

// lineEnd returns the position in buf of the first \n or \r from pos on, or -1.
func (l *Lines) lineEnd(pos int) int {
	if l.lf < pos && l.lfSeen < l.end {
		from := max(pos, l.lfSeen)
		l.lf, l.lfSeen = -1, l.end
		if n := bytes.IndexByte(l.buf[from:l.end], '\n'); n >= 0 {
			l.lf, l.lfSeen = from+n, from+n+1
		}
	}
	end := l.end
	if l.lf >= pos {
		end = l.lf
	}
	if n := bytes.IndexByte(l.buf[pos:end], '\r'); n >= 0 {
		return pos + n
	}
	if l.lf >= pos {
		return l.lf
	}
	return -1
}

// fill reads more, after what is there.
func (l *Lines) fill() error {
	if l.end == len(l.buf) {
		if l.start > 0 {
			copy(l.buf, l.buf[l.start:l.end])
			l.lf, l.lfSeen = max(l.lf-l.start, -1), max(l.lfSeen-l.start, 0)
			l.start, l.end = 0, l.end-l.start
		}
		if l.end > len(l.buf)/2 {
			l.buf = append(l.buf, make([]byte, len(l.buf))...)
		}
	}
	n, err := l.src.Read(l.buf[l.end:])
	l.end += n
	if isEOF(err) {
		l.eof = true
		return nil
	}
	return err
}

// maxSkipped bounds how much of one line is skipped in search of its end, in bytes.
const maxSkipped = 256 << 20

// skip drops a line that is too long.
func (l *Lines) skip() error {
	if l.Strict {
		return l.tooLong()
	}
	for skipped := 0; ; {
		if skipped += l.end - l.start; skipped > maxSkipped+l.limit {
			return l.tooLong()
		}
		if at := l.lineEnd(l.start); at >= 0 && (l.buf[at] == '\n' || at+1 < l.end || l.eof) {
			l.size, l.taken = at+1-l.start, 1
			if l.buf[at] == '\r' && at+1 < l.end && l.buf[at+1] == '\n' {
				l.size++
			}
			return errTooLong
		} else if at >= 0 {
			l.start = at
		} else {
			l.start = l.end
		}
		if l.eof {
			l.taken = 1
			return errTooLong
		}
		if err := l.fill(); err != nil {
			return err
		}
	}
}

// tooLong is the error of a line that ends the reading.
func (l *Lines) tooLong() error {
	return fmt.Errorf("line %d exceeds the record size limit of %d bytes", l.line+1, l.limit)
}

// advance takes n bytes of what is in memory, and counts the line ends in them.
func (l *Lines) advance(n int) {
	l.line += countLineEnds(l.buf[l.start:l.start+n], l.start+n < l.end && l.buf[l.start+n] == '\n')
	l.start += n
}

// countLineEnds counts the line ends in b; lf: what follows it is a \n, which makes one line end with a \r before it.
func countLineEnds(b []byte, lf bool) int64 {
	n := bytes.Count(b, []byte{'\n'})
	if cr := bytes.Count(b, []byte{'\r'}); cr > 0 {
		n += cr - bytes.Count(b, []byte("\r\n"))
		if lf && b[len(b)-1] == '\r' {
			n--
		}
	}
	return int64(n)
}

// sample returns whole lines of what wasn't read yet, without taking them: what is there at once, or as much of a file as fits into memory
// that is there anyway. all: that is everything.
func (l *Lines) sample(file bool) (text []byte, all bool, err error) {
	l.finish()
	for {
		text = l.buf[l.start:l.end]
		if l.eof {
			return text, true, nil
		}
		end := max(bytes.LastIndexByte(text, '\n'), bytes.LastIndexByte(text, '\r')) + 1
		if end > 0 && (!file || l.end == len(l.buf)) || len(text) > l.limit {
			return text[:end], false, nil
		}
		if err := l.fill(); err != nil {
			return nil, false, err
		}
	}
}

// NextLine returns the next line as it is, without its end, valid until the next call, and its number. A *LineError: it is too long; io.EOF: there is none.
func (l *Lines) NextLine() ([]byte, int64, error) {
	line, number, err := l.next()
	if errors.Is(err, errTooLong) {
		err = badLine("exceeds the record size limit of %d bytes", l.limit)
	}
	return line, number, err
}
