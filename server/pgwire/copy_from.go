package pgwire

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/jsonscan"
	"github.com/millrace/millrace/sql/syntax"
)

// copyRows and copyBytes bound what COPY FROM collects before it is appended.
const (
	copyRows  = 4096
	copyBytes = 1 << 20
)

// copyFrom runs COPY FROM STDIN.
func (c *conn) copyFrom(ctx context.Context, st *syntax.Copy) (_ string, err error) {
	c.changes++
	target, err := c.sess.Into(ctx, st.Relation, st.Columns)
	if err != nil {
		return "", cause(ctx, err)
	}
	defer func() { err = cmp.Or(err, target.Close()) }()
	cols := target.Columns()
	in := &copyInput{st: st, cols: cols, locale: c.sess.Locale(), rows: record.NewDelta(cols, copyRows), max: c.srv.cfg.MaxMessageBytes}
	if err := in.begin(); err != nil {
		return "", err
	}
	format := byte(textFormat)
	if st.Format == syntax.CopyBinary {
		format = binaryFormat
	}
	codes := make([]uint16, len(cols))
	for i := range codes {
		codes[i] = uint16(format)
	}
	c.send(&pgproto3.CopyInResponse{OverallFormat: format, ColumnFormatCodes: codes})
	if c.flush(); c.outErr != nil {
		return "", errGone
	}
	in.append = func() error { return target.Append(ctx, in.rows) }
	if err := c.copyData(ctx, in); err != nil {
		return "", cause(ctx, err)
	}
	if err := target.Commit(ctx); err != nil {
		return "", cause(ctx, err)
	}
	return fmt.Sprintf("COPY %d", in.total), nil
}

// copyData reads COPY's data up to its end.
func (c *conn) copyData(ctx context.Context, in *copyInput) error {
	forget := context.AfterFunc(ctx, c.wake)
	defer func() {
		if !forget() && c.ctx.Err() == nil {
			if err := c.net.SetReadDeadline(time.Time{}); err != nil {
				c.outErr = errors.Join(c.outErr, err)
			}
		}
	}()
	for {
		msg, err := c.receive()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, errWoken) {
			continue
		}
		if err != nil {
			c.end(err) // the connection is lost, or can't be understood any more
			return err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyData:
			if err := in.write(msg.Data); err != nil {
				return err
			}
		case *pgproto3.CopyDone:
			return in.end()
		case *pgproto3.CopyFail:
			return fault.SQL(fault.Canceled, "57014", "COPY from stdin failed: %s", msg.Message)
		case *tooLong:
			return msg.err()
		case *pgproto3.Flush, *pgproto3.Sync: // as PostgreSQL does: drivers send them along
		default:
			return protocolError("unexpected message %T during COPY from stdin", msg)
		}
	}
}

// copyInput turns COPY's data into rows.
type copyInput struct {
	st     *syntax.Copy
	cols   record.Schema
	locale *record.Locale
	rows   *record.Delta
	max    int // bytes of a row
	append func() error
	code   *charset.Decoder // nil for UTF-8

	forceNull, forceNotNull []bool // of the columns; nil: none

	rest    []byte // of a row that is incomplete
	field   []byte // csv: the buffer for one field without its quotes
	scanned int    // bytes of rest that hold no end of the row
	quoted  bool   // csv: rest[:scanned] ends within quotes
	escaped bool   // csv: and after an escape
	lineEnd string // of the first row, which all others must have; "": not known yet
	line    int64
	total   int64
	bytes   int
	over    bool // the end of the data was seen
	begun   bool // binary: the signature was read; header: it was skipped
	looked  bool // at how the data begins
	header  []copyField

	validText bool // the fields of the current row are valid text, because the row is and they were cut from it at ASCII characters
	values    copyValues
}

// begin finds out what the options name.
func (in *copyInput) begin() error {
	e, err := charset.FindPostgreSQL(in.st.Encoding)
	if err != nil {
		return err
	}
	if in.st.Format != syntax.CopyBinary {
		in.code = e.NewDecoder()
	}
	if in.forceNull, err = in.columns("FORCE_NULL", in.st.ForceNull); err != nil {
		return err
	}
	in.forceNotNull, err = in.columns("FORCE_NOT_NULL", in.st.ForceNotNull)
	return err
}

func (in *copyInput) columns(option string, names []string) ([]bool, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out := make([]bool, len(in.cols))
	for _, name := range names {
		i := in.cols.Index(name)
		if i < 0 {
			return nil, fault.SQL(fault.Invalid, "42703", "column %q of relation %q does not exist (%s)", name, in.st.Relation, option)
		}
		out[i] = true
	}
	return out, nil
}

func (in *copyInput) write(data []byte) (err error) {
	if in.over {
		return nil
	}
	if in.code == nil {
		in.rest = append(in.rest, data...)
	} else if in.rest, err = in.code.Append(in.rest, data, false); err != nil {
		return in.inData(err)
	}
	return in.take(false)
}

// take takes the rows that are complete. last: no more data follows.
func (in *copyInput) take(last bool) error {
	if ready, err := in.look(last); !ready {
		return err
	}
	used := 0
	for !in.over {
		n, err := in.next(in.rest[used:], last)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		used += n
		if in.rows.N >= copyRows || in.bytes >= copyBytes {
			if err := in.flush(); err != nil {
				return err
			}
		}
	}
	if used > 0 {
		in.rest = append(in.rest[:0], in.rest[used:]...)
	}
	if in.over {
		in.rest = in.rest[:0]
	}
	if len(in.rest) > in.max {
		return in.wrong("54000", "a row is over the limit of %d bytes", in.max)
	}
	return nil
}

// lookedAt is how many bytes tell what isn't text.
const lookedAt = 16

// look finds out by the first bytes whether this is text at all: the rows of another kind of file would be taken for a header that is left out. It drops the mark with
// which programs on Windows begin UTF-8, which PostgreSQL takes for part of the first value. Not ready: there is too little yet, or the data is refused.
func (in *copyInput) look(last bool) (ready bool, err error) {
	if in.looked || in.st.Format == syntax.CopyBinary || in.code != nil {
		return true, nil
	}
	if len(in.rest) < lookedAt && bytes.IndexByte(in.rest, '\n') < 0 && !last {
		return false, nil
	}
	in.looked = true
	if what := datafile.NotText(in.rest); what != "" {
		in.line++
		return false, in.wrong("22P04", "the data is not text: %s", what)
	}
	in.rest = bytes.TrimPrefix(in.rest, []byte("\ufeff"))
	return true, nil
}

// next takes one row from b and returns its length, 0 when it isn't complete.
func (in *copyInput) next(b []byte, last bool) (int, error) {
	if in.st.Format == syntax.CopyBinary {
		return in.binaryRow(b)
	}
	if end, size := in.endOfLine(b); size > 0 {
		return size, in.textLine(b[:end])
	}
	end, size, err := in.endOfRow(b, last)
	if size == 0 || err != nil {
		return 0, err
	}
	in.scanned, in.quoted, in.escaped = 0, false, false
	return size, in.textRow(b[:end])
}

func (in *copyInput) textRow(row []byte) error {
	err := in.textLine(row)
	if in.st.Format == syntax.CopyCSV { // a row may have line ends in quotes
		in.line += int64(max(bytes.Count(row, []byte{'\n'}), bytes.Count(row, []byte{'\r'})))
	}
	return err
}

// textLine is textRow, but counts the row as one line.
func (in *copyInput) textLine(row []byte) error {
	in.line++
	if string(row) == `\.` {
		in.over = true
		return nil
	}
	if !utf8.Valid(row) || bytes.IndexByte(row, 0) >= 0 {
		return in.wrong("22021", "invalid byte sequence for encoding \"UTF8\": %s; if the data is in another encoding, specify the option ENCODING", invalidBytes(row))
	}
	return in.fields(row)
}

// fields takes the row's fields, or the header's.
func (in *copyInput) fields(row []byte) error {
	if in.st.Header && !in.begun {
		in.begun = true
		if jsonscan.IsValid(row, false) && bytes.ContainsAny(row[:1], "{[") {
			return in.wrong("22P04", "the first line is JSON, not a header; COPY does not read JSON, so use millrace send")
		}
		if !in.st.HeaderMatch {
			return nil
		}
		in.header = []copyField{}
	}
	read := in.plainRow
	if in.st.Format == syntax.CopyCSV {
		read = in.csvRow
	}
	err := read(row)
	if in.header != nil && err == nil {
		err = in.matchHeader()
		in.header = nil
	}
	return err
}

// copyField is a field of a header that has to match.
type copyField struct {
	null bool
	text string
}

func (in *copyInput) matchHeader() error {
	if len(in.header) != len(in.cols) {
		return in.wrong("22P04", "wrong number of fields in header line: field count is %d, expected %d", len(in.header), len(in.cols))
	}
	for i, f := range in.header {
		switch name := in.cols[i].Name; {
		case f.null:
			return in.wrong("22P04", "column name mismatch in header line field %d: got null value (%q), expected %q", i+1, in.st.Null, name)
		case f.text != name:
			return in.wrong("22P04", "column name mismatch in header line field %d: got %q, expected %q", i+1, f.text, name)
		}
	}
	return nil
}

// invalidBytes names the first bytes that are no text, as PostgreSQL does.
func invalidBytes(row []byte) string {
	for i := 0; i < len(row); {
		r, n := utf8.DecodeRune(row[i:])
		if r == utf8.RuneError && n == 1 || r == 0 {
			end := i + 1
			for end < len(row) && end < i+4 && row[i] >= 0xc0 && end < i+utf8Length(row[i]) {
				end++
			}
			text := make([]string, 0, 4)
			for _, b := range row[i:end] {
				text = append(text, fmt.Sprintf("0x%02x", b))
			}
			return strings.Join(text, " ")
		}
		i += n
	}
	return ""
}

// utf8Length is how many bytes a character has that begins with b.
func utf8Length(b byte) int {
	switch {
	case b >= 0xf0 && b < 0xf8:
		return 4
	case b >= 0xe0 && b < 0xf0:
		return 3
	case b >= 0xc0 && b < 0xe0:
		return 2
	}
	return 1
}

// end takes what is left when the client has sent all.
func (in *copyInput) end() (err error) {
	if in.code != nil && !in.over {
		if in.rest, err = in.code.Append(in.rest, nil, true); err != nil {
			return in.inData(err)
		}
	}
	if len(in.rest) > 0 && !in.over {
		if err := in.take(true); err != nil {
			return err
		}
	}
	if len(in.rest) > 0 && !in.over {
		if in.quoted {
			in.line++
			return in.wrong("22P04", "unterminated CSV quoted field")
		}
		if in.st.Format == syntax.CopyBinary {
			return in.wrong("22P04", "unexpected EOF in COPY data")
		}
		if err := in.textRow(in.rest); err != nil {
			return err
		}
	}
	return in.flush()
}

func (in *copyInput) flush() error {
	if in.rows.N == 0 {
		return nil
	}
	if err := in.append(); err != nil {
		return err
	}
	in.total += int64(in.rows.N)
	in.rows.Reset()
	in.bytes = 0
	return nil
}

// add appends a field of the row that is being read.
func (in *copyInput) add(col int, null bool, text []byte) error {
	if in.header != nil {
		in.header = append(in.header, copyField{null, string(text)})
		return nil
	}
	if col >= len(in.cols) {
		return in.wrong("22P04", "extra data after last expected column")
	}
	switch {
	case null && in.forceNotNull != nil && in.forceNotNull[col]:
		null, text = false, []byte(in.st.Null)
	case !null && in.forceNull != nil && in.forceNull[col] && string(text) == in.st.Null:
		null = true
	}
	c := &in.rows.Cols[col]
	if null {
		c.AppendNull()
		return nil
	}
	in.bytes += len(text) + 8
	f := &in.cols[col]
	if in.validText && f.Type == record.Text && f.Declared.Kind == record.DeclaredNothing {
		c.AppendBytes(text)
		return nil
	}
	if appendPlain(c, &f.Declared, text) {
		return nil
	}
	if err := in.values.append(c, f, in.locale, text); err != nil {
		return in.at(col, err)
	}
	return nil
}

// appendPlain appends the most common values without the general parser. It reports false for all others, including invalid ones.
func appendPlain(c *record.Column, declared *record.Declared, text []byte) bool {
	switch kind := declared.Kind; {
	case c.Type == record.Text && kind == record.DeclaredNothing:
		if record.CheckText(text) != nil {
			return false
		}
		c.AppendBytes(text)
		return true
	case c.Type != record.BigInt || len(text) == 0:
		return false
	case kind == record.DeclaredNothing && len(text) <= 18, kind == record.DeclaredInteger && len(text) <= 9: // so few digits cannot overflow
		n := int64(0)
		for _, digit := range text {
			if digit < '0' || digit > '9' {
				return false
			}
			n = 10*n + int64(digit-'0')
		}
		c.AppendInt(n)
		return true
	}
	return false
}

// complete ends a row of n fields.
func (in *copyInput) complete(n int) error {
	if in.header != nil {
		return nil
	}
	if n < len(in.cols) {
		return in.wrong("22P04", "missing data for column %q", in.cols[n].Name)
	}
	in.rows.N++
	return nil
}

func (in *copyInput) wrong(state, format string, args ...any) error {
	return fault.SQL(fault.Invalid, state, "%s (COPY %s, line %d)", fmt.Sprintf(format, args...), in.st.Relation, in.line)
}

// inData says where an error of the data is.
func (in *copyInput) inData(err error) error {
	if errors.Is(err, charset.ErrInvalid) {
		err = fault.SQL(fault.Invalid, "22P05", "%v; check the option ENCODING", err)
	}
	var f *fault.Error
	if !errors.As(err, &f) {
		return err
	}
	return fault.SQL(f.Kind, f.GetSQLState(), "%s (COPY %s, line %d)", err.Error(), in.st.Relation, in.line+1)
}

// at says where an error of a value is.
func (in *copyInput) at(col int, err error) error {
	var f *fault.Error
	if !errors.As(err, &f) {
		return err
	}
	return fault.SQL(f.Kind, f.GetSQLState(), "%s (COPY %s, line %d, column %s)", err.Error(), in.st.Relation, in.line, in.cols[col].Name)
}
