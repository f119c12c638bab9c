package datafile

import (
	"bytes"
	"errors"
	"fmt"
)

// Field is one field of a row, as RFC 4180 has them. An empty one without quotes stands for nothing.
type Field struct {
	Text   []byte
	Quoted bool
}

// Empty tells whether the field stands for nothing.
func (f Field) Empty() bool { return len(f.Text) == 0 && !f.Quoted }

// fieldSpan is where a field stands in its row, whose memory may move while it is read.
type fieldSpan struct {
	from, to        int
	quoted, escaped bool
}

// NoQuote is the quote of a file whose fields are never quoted. It does not occur in UTF-8.
const NoQuote = 0xff

// dialect is the way in which a file writes its fields.
type dialect struct {
	separator, quote byte
	padded           bool // a blank after each separator belongs to no field
	backslash        bool // in a quoted field, a backslash escapes a quote or a backslash
}

// dialectsOf returns the dialects that a text may have, the most usual one first.
func dialectsOf(text []byte, separator, quote byte) []dialect {
	all := []dialect{{separator, quote, false, false}, {separator, quote, true, false}, {separator, quote, false, true}}
	if !hasEscapedQuote(text, quote) {
		return all[:2]
	}
	return all
}

func hasEscapedQuote(text []byte, quote byte) bool { return bytes.Contains(text, []byte{'\\', quote}) }

// escapes reports whether a quoted field's text starts with two bytes that stand for the second one.
func (d dialect) escapes(text []byte) bool {
	return len(text) > 1 && (text[0] == d.quote && text[1] == d.quote || d.backslash && text[0] == '\\' && (text[1] == d.quote || text[1] == '\\'))
}

// opensQuote reports whether the first quote in an unquoted field would open a field in another dialect. Any other quote is text, as in 5" disk.
func (d dialect) opensQuote(field []byte) bool {
	n := bytes.IndexByte(field, d.quote)
	if n < 0 || d.separator == '\t' {
		return false
	}
	before := bytes.TrimRight(field[:n], " ")
	return len(before) == 0 || bytes.ContainsAny(before[len(before)-1:], separators) || string(before) == "\ufeff"
}

// fieldReader splits rows into fields, without allocating once its memory has grown.
type fieldReader struct {
	dialect
	spans   []fieldSpan
	fields  []Field
	scratch []byte
}

// MaxFields bounds the fields of a row, each of which needs far more memory than its separator. It is the width of a spreadsheet.
const MaxFields = 16384

// ErrTooManyFields is the error of a row with more than MaxFields fields.
var ErrTooManyFields = fmt.Errorf("the row has more than %d fields", MaxFields)

// openQuote is the error of a quote that nothing closes. at is where it stands in the row.
type openQuote struct{ at int }

func (openQuote) Error() string { return "unterminated quoted field" }

// read returns the fields of a row, valid until the next call. more returns the row with the next line too, as a field in quotes may go on
// there; what was read of it isn't read again.
func (r *fieldReader) read(row []byte, more func() ([]byte, error)) ([]Field, error) {
	r.spans = r.spans[:0]
	for i := 0; ; {
		if len(r.spans) == MaxFields {
			return nil, ErrTooManyFields
		}
		if r.padded && i > 0 {
			for i < len(row) && row[i] == ' ' {
				i++
			}
		}
		if i == len(row) || row[i] != r.quote {
			end := len(row)
			if n := bytes.IndexByte(row[i:], r.separator); n >= 0 {
				end = i + n
			}
			if r.opensQuote(row[i:end]) {
				return nil, fmt.Errorf("field %d contains a quote, so the field must be quoted and the quote doubled", len(r.spans)+1)
			}
			r.spans = append(r.spans, fieldSpan{from: i, to: end})
			if end == len(row) {
				return r.resolve(row), nil
			}
			i = end + 1
			continue
		}
		var s fieldSpan
		var err error
		if row, s, err = r.quotedField(row, i, more); err != nil {
			return nil, err
		}
		r.spans = append(r.spans, s)
		i = s.to + 1
		for i < len(row) && row[i] == ' ' {
			i++
		}
		if i == len(row) {
			return r.resolve(row), nil
		}
		if row[i] != r.separator {
			return nil, fmt.Errorf("unexpected text after the closing quote of field %d; quotes inside a field must be doubled", len(r.spans))
		}
		i++
	}
}

// quotedField finds the end of the field whose quote opens at i.
func (d dialect) quotedField(row []byte, i int, more func() ([]byte, error)) ([]byte, fieldSpan, error) {
	s := fieldSpan{from: i + 1, quoted: true, escaped: d.backslash}
	for at := i + 1; ; {
		n := bytes.IndexByte(row[at:], d.quote)
		if n < 0 {
			seen := len(row)
			longer, err := more()
			if err != nil {
				if isEOF(err) || errors.Is(err, errTooLong) {
					err = openQuote{i}
				}
				return nil, s, err
			}
			row, at = longer, seen
			continue
		}
		if before := row[at : at+n]; d.backslash && (n-len(bytes.TrimRight(before, `\`)))%2 == 1 {
			at += n + 1
			continue
		}
		if at += n; !d.escapes(row[at:]) {
			s.to = at
			return row, s, nil
		}
		s.escaped = true
		at += 2
	}
}

// resolve makes the fields of what was found, with doubled quotes as they are meant.
func (r *fieldReader) resolve(row []byte) []Field {
	r.fields, r.scratch = r.fields[:0], r.scratch[:0]
	if cap(r.scratch) < len(row) { // fields must not move while it grows
		r.scratch = make([]byte, 0, len(row))
	}
	for _, s := range r.spans {
		text := row[s.from:s.to]
		if s.escaped {
			start := len(r.scratch)
			for i := 0; i < len(text); i++ {
				if r.escapes(text[i:]) {
					i++
				}
				r.scratch = append(r.scratch, text[i])
			}
			text = r.scratch[start:len(r.scratch):len(r.scratch)]
		}
		r.fields = append(r.fields, Field{text, s.quoted})
	}
	return r.fields
}
