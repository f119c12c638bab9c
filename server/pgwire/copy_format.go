package pgwire

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"unicode/utf8"

	"github.com/millrace/millrace/sql/syntax"
)

// endOfRow returns how long the first row of b is, without and with its line end; 0 when it isn't complete. It goes on where it stopped. The
// first row tells how all lines end, as in PostgreSQL. last: nothing follows b.
func (in *copyInput) endOfRow(b []byte, last bool) (end, size int, err error) {
	csv := in.st.Format == syntax.CopyCSV
	for i := in.scanned; i < len(b); i++ {
		c := b[i]
		switch {
		case csv && in.quoted && c == in.st.Escape && c != in.st.Quote:
			in.escaped = !in.escaped
			continue
		case csv && c == in.st.Quote && !in.escaped:
			in.quoted = !in.quoted // a doubled quote is left and entered again
		case !csv && c == '\\':
			if i+1 == len(b) {
				in.scanned = i
				return 0, 0, nil
			}
			i++
		case c != '\n' && c != '\r' || in.quoted:
		case c == '\r' && i+1 == len(b) && !last: // is a \n next?
			in.scanned = i
			return 0, 0, nil
		default:
			n := 1
			if c == '\r' && i+1 < len(b) && b[i+1] == '\n' && in.lineEnd != "\r" {
				n = 2
			}
			if in.lineEnd == "" {
				in.lineEnd = string(b[i : i+n])
			}
			// PostgreSQL refuses lines that end otherwise than the first one. What ends in \n, with \r or without, can't be misread.
			if end := string(b[i : i+n]); end != in.lineEnd && (end == "\r" || in.lineEnd == "\r") {
				return 0, 0, in.otherLineEnd(c)
			}
			return i, i + n, nil
		}
		in.escaped = false
	}
	in.scanned = len(b)
	return 0, 0, nil
}

// endOfLine is endOfRow for the usual row, which ends at the first newline. It searches many bytes at a time, and returns 0 if it is in doubt.
func (in *copyInput) endOfLine(b []byte) (end, size int) {
	if in.scanned > 0 || in.lineEnd == "" || in.lineEnd == "\r" {
		return 0, 0
	}
	size = bytes.IndexByte(b, '\n') + 1
	if size < 3 {
		return 0, 0
	}
	if end = size - 1; b[end-1] == '\r' {
		end--
	}
	st := in.st
	switch {
	case bytes.IndexByte(b[:end], '\r') >= 0:
		return 0, 0
	case st.Format != syntax.CopyCSV:
		if b[end-1] == '\\' {
			return 0, 0
		}
	case st.Quote == '\n' || st.Quote == '\r' || bytes.Count(b[:end], []byte{st.Quote})%2 != 0,
		st.Escape != st.Quote && bytes.IndexByte(b[:end], st.Escape) >= 0:
		return 0, 0
	}
	return end, size
}

// otherLineEnd is the error of a line that ends otherwise than the first one.
func (in *copyInput) otherLineEnd(c byte) error {
	in.line++
	name, escape := "newline", `\n`
	if c == '\r' {
		name, escape = "carriage return", `\r`
	}
	if in.st.Format == syntax.CopyCSV {
		return in.wrong("22P04", "unquoted %s found in data; the first line has a different line ending: use a quoted CSV field for a %s", name, name)
	}
	return in.wrong("22P04", "literal %s found in data; the first line has a different line ending: use %q for a %s", name, escape, name)
}

// plainRow reads a row of the text format.
func (in *copyInput) plainRow(row []byte) error {
	col, escaped := 0, bytes.IndexByte(row, '\\') >= 0
	in.validText = !escaped && in.st.Delimiter < utf8.RuneSelf
	for {
		end := 0
		if !escaped {
			end = indexOrEnd(row, 0, in.st.Delimiter)
		}
		for end < len(row) && row[end] != in.st.Delimiter {
			if row[end] == '\\' {
				end++
			}
			end++
		}
		end = min(end, len(row))
		field := row[:end]
		null := string(field) == in.st.Null
		if escaped {
			field = unescape(field)
		}
		if err := in.add(col, null, field); err != nil {
			return err
		}
		col++
		if end == len(row) {
			return in.complete(col)
		}
		row = row[end+1:]
	}
}

// indexOrEnd returns the position of the first c in b from position i on, or the length of b.
func indexOrEnd(b []byte, i int, c byte) int {
	// Most fields end within a word or two, which takes less time to search here than a call does.
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for stop := min(i+32, len(b)) - 8; i <= stop; i += 8 {
		w := binary.LittleEndian.Uint64(b[i:]) ^ ones*uint64(c)
		if zeros := (w - ones) &^ w & highs; zeros != 0 {
			return i + bits.TrailingZeros64(zeros)/8
		}
	}
	if n := bytes.IndexByte(b[i:], c); n >= 0 {
		return i + n
	}
	return len(b)
}

var escapes = map[byte]byte{'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t', 'v': '\v'}

// unescape resolves the backslashes of the text format.
func unescape(field []byte) []byte {
	if bytes.IndexByte(field, '\\') < 0 {
		return field
	}
	out := make([]byte, 0, len(field))
	for i := 0; i < len(field); i++ {
		b := field[i]
		if b != '\\' || i+1 == len(field) {
			out = append(out, b)
			continue
		}
		i++
		b = field[i]
		switch {
		case escapes[b] != 0:
			out = append(out, escapes[b])
		case b >= '0' && b <= '7':
			v := 0
			for k := 0; k < 3 && i < len(field) && field[i] >= '0' && field[i] <= '7'; k++ {
				v = v*8 + int(field[i]-'0')
				i++
			}
			i--
			out = append(out, byte(v))
		case b == 'x' && i+1 < len(field) && hexDigit(field[i+1]) >= 0:
			v := 0
			for k := 0; k < 2 && i+1 < len(field) && hexDigit(field[i+1]) >= 0; k++ {
				i++
				v = v*16 + hexDigit(field[i])
			}
			out = append(out, byte(v))
		default:
			out = append(out, b)
		}
	}
	return out
}

func hexDigit(b byte) int {
	switch {
	case b >= '0' && b <= '9':
		return int(b - '0')
	case b|0x20 >= 'a' && b|0x20 <= 'f':
		return int(b|0x20-'a') + 10
	}
	return -1
}

// csvRow reads a row of the csv format; an unquoted field that is the text of NULL is NULL.
func (in *copyInput) csvRow(row []byte) error {
	st := in.st
	in.validText = st.Delimiter|st.Quote|st.Escape < utf8.RuneSelf
	col, i, quote := 0, 0, -1
	for {
		if quote < i {
			quote = indexOrEnd(row, i, st.Quote)
		}
		end := indexOrEnd(row, i, st.Delimiter)
		field, quoted := row[i:end], quote < end
		if quoted {
			if field, end = in.quotedField(row, i); end < 0 {
				return in.wrong("22P04", "unterminated CSV quoted field")
			}
		}
		i = end
		if err := in.add(col, !quoted && string(field) == st.Null, field); err != nil {
			return err
		}
		col++
		if i >= len(row) {
			return in.complete(col)
		}
		i++
		if i == len(row) { // a delimiter at the end: one more field, which is empty
			if err := in.add(col, st.Null == "", nil); err != nil {
				return err
			}
			return in.complete(col + 1)
		}
	}
}

// quotedField returns the text of a CSV field that begins at position i and contains quotes. end is its end, or -1 if a quote is not closed.
func (in *copyInput) quotedField(row []byte, i int) (field []byte, end int) {
	st := in.st
	field = in.field[:0]
	for i < len(row) && row[i] != st.Delimiter {
		if row[i] != st.Quote {
			field = append(field, row[i])
			i++
			continue
		}
		for i++; ; i++ {
			if st.Escape == st.Quote {
				next := indexOrEnd(row, i, st.Quote)
				field, i = append(field, row[i:next]...), next
			}
			if i == len(row) {
				return nil, -1
			}
			if row[i] == st.Escape && i+1 < len(row) && (row[i+1] == st.Quote || row[i+1] == st.Escape) {
				i++
			} else if row[i] == st.Quote {
				break
			}
			field = append(field, row[i])
		}
		i++
	}
	in.field = field
	return field, i
}

// binaryRow reads a row of the binary format from the front of b and returns its length, 0 when it isn't complete.
func (in *copyInput) binaryRow(b []byte) (int, error) {
	used := 0
	if !in.begun {
		n, err := in.signature(b)
		if n == 0 || err != nil {
			return 0, err
		}
		in.begun = true
		used = n
	}
	if len(b) < used+2 {
		return used, nil
	}
	count := int(int16(binary.BigEndian.Uint16(b[used:])))
	at := used + 2
	if count == -1 {
		in.over = true
		return at, nil
	}
	if count != len(in.cols) {
		in.line++
		return 0, in.wrong("22P04", "row field count is %d, expected %d", count, len(in.cols))
	}
	fields := make([][]byte, count)
	for i := range fields {
		if len(b) < at+4 {
			return used, nil
		}
		n := int(int32(binary.BigEndian.Uint32(b[at:])))
		at += 4
		if n == -1 {
			continue
		}
		if n < 0 || n > in.max {
			return 0, in.wrong("22P03", "invalid field size")
		}
		if len(b) < at+n {
			return used, nil
		}
		fields[i] = b[at : at+n : at+n]
		at += n
	}
	in.line++
	return at, in.binaryFields(fields)
}

func (in *copyInput) binaryFields(fields [][]byte) error {
	for i, f := range fields {
		c := &in.rows.Cols[i]
		if f == nil {
			c.AppendNull()
			continue
		}
		in.bytes += len(f) + 8
		v, err := decodeBinaryAs(in.cols[i], f)
		if err != nil {
			return in.at(i, err)
		}
		if v.Type != in.cols[i].Type {
			if v, err = in.cols[i].Parse(string(v.Bytes)); err != nil {
				return in.at(i, err)
			}
		}
		if _, err = in.cols[i].Declared.Fit(nil, &v); err != nil {
			return in.at(i, err)
		}
		c.AppendValue(v)
	}
	return in.complete(len(fields))
}

// signature checks the header of the binary format and returns its length, 0 when it isn't complete.
func (in *copyInput) signature(b []byte) (int, error) {
	const fixed = 11
	if len(b) < len(copySignature) {
		return 0, nil
	}
	if string(b[:fixed]) != copySignature[:fixed] {
		return 0, in.wrong("22P04", "COPY file signature not recognized")
	}
	if binary.BigEndian.Uint32(b[fixed:])&0xffff0000 != 0 {
		return 0, in.wrong("22P04", "unrecognized critical flags in COPY file header")
	}
	extra := int(binary.BigEndian.Uint32(b[fixed+4:]))
	if extra > in.max {
		return 0, in.wrong("22P04", "invalid COPY file header")
	}
	if len(b) < len(copySignature)+extra {
		return 0, nil
	}
	return len(copySignature) + extra, nil
}
