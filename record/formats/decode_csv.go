package formats

import (
	"bytes"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// csvFormat reads records that are one CSV record (RFC 4180), with the declared columns in order. An empty field
// without quotes is NULL, one in quotes an empty text; encoding/csv doesn't tell the two apart.
type csvFormat struct {
	cols    []declared
	reading *record.Reading // nil: numbers of a TIMESTAMPTZ are microseconds, and all other text is in PostgreSQL's syntax
	text    record.Converter
	scratch []byte
}

func (f *csvFormat) read(value []byte, out []record.Value) error {
	f.scratch = f.scratch[:0]
	f.text.Reset()
	rest, more := trimLineEnd(value), true
	for k := range f.cols {
		if !more && f.cols[k].fill != nil { // whoever made the record doesn't know the column yet
			out[k] = *f.cols[k].fill
			continue
		}
		if !more {
			return f.wrongCount(value)
		}
		field, quoted, tail, last, err := f.field(rest)
		if err != nil {
			return record.ColumnError(f.cols[k].Name, err)
		}
		rest, more = tail, !last
		c, v := &f.cols[k], &out[k]
		// Some programs quote every field, also one without a value.
		v.Null = len(field) == 0 && (!quoted || f.reading != nil && c.Type != record.Text && c.Type != record.Bytea && c.Type != record.TSVector && c.Type != record.TSQuery)
		if v.Null || c.need == needNothing {
			continue
		}
		if f.reading == nil {
			if n, ok := csvMicros(c.Type, field); ok {
				v.Int = n
				continue
			}
		}
		if err := f.text.FieldText(&c.Field, field, v); err != nil {
			return record.ColumnError(c.Name, err)
		}
	}
	if more {
		return f.wrongCount(value)
	}
	return nil
}

// csvMicros returns the time that a field is as a number: microseconds since the Unix epoch. Eight digits are a date,
// yyyymmdd, as in PostgreSQL.
func csvMicros(t record.Type, field []byte) (int64, bool) {
	if t != record.TimestampTZ || len(field) == 0 || len(field) == 8 || !jsonscan.IsInteger(field) || ((field[0] < '0' || field[0] > '9') && (field[0] != '-' || len(field) == 1)) {
		return 0, false
	}
	n, ok := record.IntegerOf(field)
	return n, ok && n >= record.MinTimestamp && n <= record.MaxTimestamp
}

// trimLineEnd takes off the one line end that a record may have.
func trimLineEnd(s []byte) []byte {
	if n := len(s); n > 0 && s[n-1] == '\n' {
		s = s[:n-1]
	}
	if n := len(s); n > 0 && s[n-1] == '\r' {
		s = s[:n-1]
	}
	return s
}

// field reads the first field of rest. last: no other follows, else tail begins with the next.
func (f *csvFormat) field(rest []byte) (field []byte, quoted bool, tail []byte, last bool, err error) {
	if len(rest) == 0 || rest[0] != '"' {
		n := bytes.IndexByte(rest, ',')
		if last = n < 0; last {
			n = len(rest)
		} else {
			tail = rest[n+1:]
		}
		for _, c := range rest[:n] {
			if c == '"' || c == '\n' || c == '\r' {
				return nil, false, nil, false, fault.SQL(fault.Invalid, "22P04", "malformed CSV: a field that contains a quote or a line break must be quoted")
			}
		}
		return rest[:n], false, tail, last, nil
	}
	start := len(f.scratch)
	for rest = rest[1:]; ; {
		n := bytes.IndexByte(rest, '"')
		if n < 0 {
			return nil, true, nil, false, fault.SQL(fault.Invalid, "22P04", "malformed CSV: unterminated quoted field")
		}
		part, after := rest[:n], rest[n+1:]
		if len(after) > 0 && after[0] == '"' { // a doubled quote is one
			f.scratch = append(f.scratch, rest[:n+1]...)
			rest = after[1:]
			continue
		}
		if len(f.scratch) > start {
			f.scratch = append(f.scratch, part...)
			part = f.scratch[start:len(f.scratch):len(f.scratch)]
		}
		switch {
		case len(after) == 0:
			return part, true, nil, true, nil
		case after[0] == ',':
			return part, true, after[1:], false, nil
		}
		return nil, true, nil, false, fault.SQL(fault.Invalid, "22P04", "malformed CSV: unexpected text after a closing quote")
	}
}

// wrongCount is the error for a record with too few or too many fields.
func (f *csvFormat) wrongCount(value []byte) error {
	have, rest := 0, trimLineEnd(value)
	for last := false; !last; have++ {
		var err error
		f.scratch = f.scratch[:0]
		if _, _, rest, last, err = f.field(rest); err != nil {
			return err
		}
	}
	return fault.SQL(fault.Invalid, "22P04", "the record has %d fields, but the stream has %d columns", have, len(f.cols))
}
