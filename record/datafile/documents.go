package datafile

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/record/jsonscan"
)

// Documents reads the JSON objects of a file: one a line, indented over several lines, one after the other, the elements of an array, or those
// of the list that an object holds around them, as the answers of many services do.
type Documents struct {
	in    *Lines
	enc   charset.Encoding
	names *ColumnNames
	check func(value []byte) error
	scan  jsonscan.ValueScanner
	fixed []byte // a value with NaN in quotes

	inline   bool  // something may follow in the line
	array    int64 // line in which the array begins that is being read; 0: none
	wrapped  bool  // an object is around it
	wrappers bool  // all objects so far were around lists
	list     []byte
	listLine int64

	// After a value that went wrong over several lines: what begins before the line `tried` and doesn't end in its own line has no end, and
	// the next lines that are indented deeper than `indent` are of that value.
	tried  int64
	indent int
	broken bool
}

// NewDocuments returns a reader of in. names are those of the columns, by which it tells a record from an object around a list of records; if it is nil, every object is a record.
// check returns an error for what isn't well-formed JSON, and is called once for each value that is returned without an error, just before.
func NewDocuments(in *Lines, names *ColumnNames, enc charset.Encoding, check func(value []byte) error) *Documents {
	return &Documents{in: in, names: names, enc: enc, check: check, wrappers: names != nil}
}

// Preview calls f with the well-formed values that are in memory already. It must precede Next, which still returns them.
func (d *Documents) Preview(f func(value []byte, line int64)) error {
	text, _, err := d.in.sample(false)
	if err != nil {
		return err
	}
	if len(text) == 0 { // one long line, such as an array
		text = d.in.buf[d.in.start:min(d.in.end, d.in.start+chunk)]
	}
	twin := NewDocuments(NewLines(bytes.NewReader(text), d.in.limit), d.names, d.enc, d.check)
	for {
		value, line, err := twin.Next()
		if _, bad := errors.AsType[*LineError](err); err != nil && !bad {
			return nil // the sample may end inside a value
		} else if err == nil {
			f(value, line)
		}
	}
}

// Next returns the next object, and the line in which it begins. It is valid until the next call. A value of another kind that has a line for
// itself is returned as well. A *LineError tells of a value that isn't well-formed; io.EOF ends.
func (d *Documents) Next() (value []byte, line int64, err error) {
	if d.list == nil && d.array == 0 && !d.inline && !d.broken && !d.wrappers {
		// The usual line is exactly one object.
		in := d.in
		in.finish()
		if at := in.lineEnd(in.start); at > in.start && at-in.start <= in.limit && in.buf[at] == '\n' {
			if text := in.buf[in.start:at]; text[0] == '{' && text[len(text)-1] == '}' && d.check(text) == nil {
				in.size, in.taken = len(text)+1, 1
				return text, in.line + 1, nil
			}
		}
	}
	for value == nil && err == nil {
		switch {
		case d.list != nil:
			value, line, err = d.listed()
		case d.array > 0 || d.inline:
			value, line, err = d.element()
		default:
			value, line, err = d.fromLine()
		}
	}
	return value, line, err
}

// fromLine reads what begins in the next line. Mostly the line is one object.
func (d *Documents) fromLine() ([]byte, int64, error) {
	if err := d.skipBroken(); err != nil {
		return nil, 0, err
	}
	in := d.in
	in.finish()
	text, size, err := in.find(0)
	if errors.Is(err, errTooLong) {
		d.inline = true
		return nil, 0, nil
	}
	if err != nil || size == 0 {
		return nil, in.line + 1, orEOF(err)
	}
	number := in.line + 1
	in.size, in.taken = size, 1
	line := bytes.TrimSpace(in.buf[in.start : in.start+text])
	if len(line) == 0 {
		return nil, 0, nil
	}
	if line[0] == '[' {
		if rest := bytes.TrimSpace(line[1:]); len(rest) == 0 || rest[0] == '{' || rest[0] == ']' {
			in.unread()
			d.inline = true
			return nil, 0, nil
		}
	}
	err = d.check(line)
	if err == nil {
		return d.record(line, number)
	}
	if line[0] == '{' && number >= d.tried { // it may go on in the next line, or several stand in this one
		in.unread()
		d.inline = true
		return nil, 0, nil
	}
	return nil, number, d.malformed(line, err)
}

func orEOF(err error) error {
	if err == nil {
		return io.EOF
	}
	return err
}

// malformed is the error of a value that doesn't pass the check.
func (d *Documents) malformed(value []byte, err error) error {
	if why := d.enc.Check(value); why != nil {
		err = why
	}
	return &LineError{err}
}

// record returns a value that is well-formed, unless it is an object around a list: then its elements follow.
func (d *Documents) record(value []byte, line int64) ([]byte, int64, error) {
	if d.wrappers && value[0] == '{' {
		at, ok := d.names.listIn(value, true)
		if ok {
			d.list, d.listLine = value[at:], line+countLineEnds(value[:at], false)
			return nil, 0, nil
		}
		d.wrappers = false
	}
	return value, line, nil
}

// listed returns the next element of the list that is in memory.
func (d *Documents) listed() ([]byte, int64, error) {
	i := skipBlanks(d.list, 0, ',')
	line := d.listLine + countLineEnds(d.list[:i], false)
	rest := d.list[i:]
	n := 0
	if len(rest) > 0 && rest[0] != ']' {
		n = valueLen(&d.scan, rest)
	}
	if n == 0 {
		d.list = nil
		return nil, 0, nil
	}
	d.list, d.listLine = rest[n:], line+countLineEnds(rest[:n], false)
	if rest[0] != '{' {
		return nil, line, badLine("an element of the list is not an object: %q", clip(rest[:n]))
	}
	if err := d.check(rest[:n]); err != nil {
		return nil, line, d.malformed(rest[:n], err)
	}
	return rest[:n], line, nil
}

// element reads what comes next within a line or an array.
func (d *Documents) element() ([]byte, int64, error) {
	if d.array > 0 {
		if err := d.skipBroken(); err != nil {
			return nil, 0, err
		}
	}
	c, err := d.peek()
	if err != nil {
		return nil, d.in.line + 1, err
	}
	line := d.in.line + 1
	switch {
	case c == 0 && d.array > 0:
		return nil, line, fmt.Errorf("the array that begins in line %d is not closed; the file may be truncated", d.array)
	case c == 0 || c == '\n':
		d.inline = false
		return nil, 0, nil
	case c == '[' && d.array == 0:
		d.array = line
		d.in.advance(1)
		return nil, 0, nil
	case c == ']' && d.array > 0:
		d.in.advance(1)
		d.array, d.inline = 0, true
		return nil, 0, d.closeWrapper()
	case c == '{':
		return d.object()
	}
	if d.array > 0 {
		return nil, line, d.otherElement(line)
	}
	d.scan.Reset()
	return nil, line, d.fail(fmt.Errorf("unexpected text after the value: %q", clip(firstLine(d.in.buf[d.in.start:d.in.end]))))
}

// otherElement skips an element of the array that isn't an object, and returns that as the error.
func (d *Documents) otherElement(line int64) error {
	in, n := d.in, 0
	d.scan.Reset()
	for line >= d.tried {
		rest := in.buf[in.start:in.end]
		if n = valueLen(&d.scan, rest); n > 0 || in.eof || len(rest) > in.limit {
			break
		}
		if err := in.fill(); err != nil {
			return err
		}
	}
	if n == 0 {
		return d.fail(errors.New("an element of the array is not terminated"))
	}
	err := badLine("an element of the array is not an object: %q", clip(in.buf[in.start:in.start+n]))
	in.advance(n)
	return err
}

// peek returns the first byte that is neither a blank nor a comma, without taking it; \n: the line ends first, and no array is open; 0: there
// is none.
func (d *Documents) peek() (byte, error) {
	in := d.in
	for in.finish(); ; {
		window := in.buf[in.start:in.end]
		for i, c := range window {
			if c == ',' || isBlank(c) && (d.array > 0 || c == ' ' || c == '\t') {
				continue
			}
			if in.advance(i); isBlank(c) {
				c = '\n'
			} else if c == 0 { // it is invalid, and must not be taken for the end
				c = '?'
			}
			return c, nil
		}
		if n := len(window); n > 0 && window[n-1] == '\r' { // a \n may follow
			in.advance(n - 1)
		} else {
			in.advance(n)
		}
		if in.eof {
			return 0, nil
		}
		if err := in.fill(); err != nil {
			return 0, err
		}
	}
}

// object reads the object that begins here.
func (d *Documents) object() ([]byte, int64, error) {
	in, line := d.in, d.in.line+1
	d.scan.Reset()
	for {
		window := in.buf[in.start:in.end]
		n, err := d.scan.Scan(window)
		switch {
		case err != nil:
			return nil, line, d.fail(err)
		case n > 0:
			return d.whole(window, n, line)
		case len(window) > in.limit:
			if at, ok := d.names.listIn(window, false); ok && d.wrappers && d.array == 0 {
				in.advance(at)
				d.array, d.wrapped = in.line+1, true
				return nil, 0, nil
			}
			return nil, line, d.fail(fmt.Errorf("exceeds the record size limit of %d bytes", in.limit))
		case in.eof:
			return nil, line, d.fail(errors.New("the object is not closed"))
		}
		if err := in.fill(); err != nil {
			return nil, line, err
		}
	}
}

// whole returns the object of n bytes that window begins with, if it is well-formed.
func (d *Documents) whole(window []byte, n int, line int64) ([]byte, int64, error) {
	i := n
	for i < len(window) && (window[i] == ' ' || window[i] == '\t') {
		i++
	}
	if i < len(window) && bytes.IndexByte([]byte("\r\n,{[]"), window[i]) < 0 {
		return nil, line, d.fail(fmt.Errorf("unexpected text after the object: %q", clip(firstLine(window[i:]))))
	}
	value := window[:n]
	d.in.size, d.in.taken = n, int(countLineEnds(value, false))
	d.inline = true
	err := d.check(value)
	if err != nil {
		if fixed, ok := jsonscan.AppendQuotedNaN(d.fixed[:0], value); ok && d.check(fixed) == nil {
			d.fixed, value, err = fixed, fixed, nil
		}
	}
	if err != nil {
		return nil, line, d.malformed(value, err)
	}
	if d.array > 0 {
		return value, line, nil
	}
	return d.record(value, line)
}

func firstLine(b []byte) []byte {
	if n := bytes.IndexAny(b, "\r\n"); n >= 0 {
		return b[:n]
	}
	return b
}

// closeWrapper takes what follows a list in the object around it.
func (d *Documents) closeWrapper() error {
	if !d.wrapped {
		return nil
	}
	d.wrapped = false
	d.scan.ResetInObject()
	for {
		n, err := d.scan.Scan(d.in.buf[d.in.start:d.in.end])
		if n > 0 {
			d.in.advance(n)
			return nil
		}
		if err != nil || d.in.eof || d.in.end-d.in.start > d.in.limit {
			return fmt.Errorf("line %d: the object that encloses the records is not closed", d.in.line+1)
		}
		if err := d.in.fill(); err != nil {
			return err
		}
	}
}

// fail gives the value up that begins here, with the rest of its line.
func (d *Documents) fail(err error) error {
	in := d.in
	stopped := min(d.scan.Offset(), in.end-in.start)
	at := in.line + 1 + countLineEnds(in.buf[in.start:in.start+stopped], false)
	d.tried = max(d.tried, at)
	if d.broken = at > in.line+1; d.broken {
		err = fmt.Errorf("%w in line %d", err, at)
	}
	err = fmt.Errorf("malformed JSON: %w", err)
	text, _, readErr := in.next()
	if readErr != nil && !errors.Is(readErr, errTooLong) && !isEOF(readErr) {
		return readErr
	}
	if why := d.enc.Check(text); why != nil {
		err = why
	}
	d.indent, d.inline = indentation(text), false
	return &LineError{err}
}

func indentation(line []byte) int { return len(line) - len(bytes.TrimLeft(line, " \t")) }

// skipBroken skips the other lines of a value that was given up: those that are indented deeper, and its end.
func (d *Documents) skipBroken() error {
	in := d.in
	for in.finish(); d.broken; in.finish() {
		text, size, err := in.find(0)
		if errors.Is(err, errTooLong) {
			d.broken = false
			return nil
		}
		if err != nil || size == 0 {
			return err
		}
		line := in.buf[in.start : in.start+text]
		depth := indentation(line)
		ends := depth == d.indent && depth < len(line) && line[depth] == '}'
		if d.broken = depth > d.indent; !d.broken && !ends {
			return nil
		}
		in.size, in.taken = size, 1
	}
	return nil
}
