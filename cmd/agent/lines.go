package agent

import (
	"bytes"
	"regexp"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/charset"
)

// text is one that was cut out of a file: a line, or several that belong together.
type text struct {
	bytes []byte
	begin int64 // the offset of its first line
	end   int64 // the offset after its last line

	at     time.Time // when a container's runtime got it; zero: it is none's
	stream string    // of the container: stdout or stderr
}

// cutter makes texts of a file's bytes.
type cutter struct {
	encoding   charset.Encoding
	lineFeed   []byte // in that encoding
	invalid    error  // of the first line that is not valid in that encoding
	joining    joining
	containers *containerTexts // takes the lines where they are those of a container's log; nil: they aren't

	offset int64 // of rest
	rest   []byte
	group  text // lines that the next one may belong to
	trace  bool // group is a trace of Python, whose last line isn't indented
}

// newCutter returns one that begins at an offset of a file whose first bytes are head.
func newCutter(head []byte, offset int64, stated charset.Encoding, multiline string, begins *regexp.Regexp) *cutter {
	e, _ := charset.Of(head, stated)
	c := &cutter{offset: offset, encoding: e, lineFeed: e.Newline(), joining: joining{begins: begins, single: multiline == "off"}}
	c.group.end = offset
	return c
}

// newline returns how many bytes of rest the first line has, with its end; 0: it has none yet.
func (c *cutter) newline() int {
	width := len(c.lineFeed)
	if width == 1 {
		return bytes.IndexByte(c.rest, c.lineFeed[0]) + 1
	}
	for end := width; end <= len(c.rest); end += width {
		if bytes.Equal(c.rest[end-width:end], c.lineFeed) {
			return end
		}
	}
	return 0
}

// add takes what was read next and gives take the texts that are complete. What is longer than a record may be is cut.
func (c *cutter) add(data []byte, take func(text)) {
	c.rest = append(c.rest, data...)
	for {
		n := c.newline()
		if n == 0 && len(c.rest) > maxRecord {
			n = maxRecord
			for c.encoding.IsUTF8() && n > maxRecord-utf8.UTFMax && !utf8.RuneStart(c.rest[n]) {
				n--
			}
		}
		if n == 0 {
			return
		}
		c.line(c.rest[:n], take)
		c.rest = c.rest[n:]
	}
}

// line takes a line with its end.
func (c *cutter) line(raw []byte, take func(text)) {
	begin := c.offset
	c.offset += int64(len(raw))
	line := c.encoding.Decode(raw)
	if c.invalid == nil {
		c.invalid = c.encoding.Check(line)
	}
	line = bytes.TrimPrefix(bytes.TrimRight(line, "\r\n"), []byte("\ufeff"))
	if c.containers != nil {
		c.containers.line(line, begin, c.offset, take)
		return
	}
	if len(c.group.bytes) > 0 && len(c.group.bytes)+len(line) < maxRecord && c.joining.continues(&c.trace, line) {
		c.group.bytes = append(append(c.group.bytes, '\n'), line...)
		c.group.end = c.offset
		return
	}
	c.flush(take)
	c.group = text{bytes: bytes.Clone(line), begin: begin, end: c.offset}
	c.trace = bytes.HasPrefix(line, []byte(traceback))
	if c.joining.single {
		c.flush(take)
	}
}

// emitted returns the offset before which all texts have been emitted.
func (c *cutter) emitted() int64 {
	switch {
	case c.containers != nil && len(c.containers.held) > 0:
		return c.containers.held[0].begin
	case len(c.group.bytes) > 0:
		return c.group.begin
	}
	return c.offset
}

// flush gives take the lines that wait for more, if there are any.
func (c *cutter) flush(take func(text)) {
	if c.containers != nil {
		c.containers.flush(take)
	}
	if len(bytes.TrimSpace(c.group.bytes)) > 0 {
		take(c.group)
	}
	c.group.bytes = nil
}

// finish is flush for a file that gets no more: its last line may have no end.
func (c *cutter) finish(take func(text)) {
	if len(c.rest) > 0 {
		c.line(c.rest, take)
		c.rest = nil
	}
	c.flush(take)
}

// joining says which lines belong together.
type joining struct {
	begins *regexp.Regexp // what the first line of a text looks like; nil: told by continues
	single bool           // each line is a text
}

// traceback is how a stack trace of Python begins.
const traceback = "Traceback ("

// continues tells whether a line belongs to those before it. Without a pattern stack traces are kept together: lines that are indented, what has caused an
// exception of Java, and the exception at the end of a trace of Python. trace: the lines before are such a trace, whose last line isn't indented.
func (j joining) continues(trace *bool, line []byte) bool {
	switch {
	case j.single:
		return false
	case j.begins != nil:
		return !j.begins.Match(line)
	case len(line) == 0:
		return false
	case line[0] == ' ' || line[0] == '\t' || bytes.HasPrefix(line, []byte("Caused by: ")):
		return true
	case *trace:
		*trace = false
		return true
	}
	return false
}
