package autoschema

import (
	"bytes"
	"encoding/json/jsontext"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/infer"
)

// Rejection is a record of a request that did not become a row.
type Rejection struct {
	At         int // the record's line or item, as in Row; 0 if the error includes it
	Err        error
	DeadLetter bool // the record was stored nevertheless
}

// Cell is a named value of a row. Its type is Text, BigInt, Double, Numeric, Boolean, TimestampTZ or JSONB.
type Cell struct {
	Name string
	typ  record.Type
	JSON []byte // the value in JSON; never null

	sent       []byte // the number that the sender wrote, if JSON is its conversion to a timestamp
	undeclared bool   // its type is inferred from JSON, and not given by the protocol
	Implied    bool   // it describes the request rather than the record, so a stream need not have a column for it
}

// original returns the value as the sender wrote it.
func (c *Cell) original() []byte {
	if c.sent != nil {
		return c.sent
	}
	return c.JSON
}

// Row is the content of one record.
type Row struct {
	To    string // the name of its stream; empty if all rows of the request go to one
	cells []Cell
	At    int // its line or item in the request, from 1
}

const (
	// MaxRows bounds the rows of a request, and maxCells their cells. A few bytes of a request can become a cell that needs a hundred times as
	// much memory.
	MaxRows  = 250_000
	maxCells = 2_000_000
)

// ErrTooManyRows is the error of a request that has too many rows.
var ErrTooManyRows = fault.New(fault.TooLarge, "the request has more than %d records or %d values; send smaller requests", MaxRows, maxCells)

// Writer builds rows. Their values share one buffer.
type Writer struct {
	Rows     []Row
	Rejected []Rejection
	all      int // cells
	Buf      []byte
	Cells    []Cell // of the current row
	JSON     jsontext.Decoder

	notNumbers bool // the strings "NaN" and "Infinity" stand for numbers
}

// Cell adds a cell whose value was appended to Buf, starting at from.
func (w *Writer) Cell(name string, typ record.Type, from int) {
	w.Cells = append(w.Cells, Cell{Name: name, typ: typ, JSON: w.Buf[from:len(w.Buf):len(w.Buf)]})
}

// Value adds a cell with the JSON form of v.
func (w *Writer) Value(name string, v record.Value) {
	from := len(w.Buf)
	w.Buf = record.AppendJSONValue(w.Buf, v)
	w.Cell(name, v.Type, from)
}

// Text adds a text, unless it is empty.
func (w *Writer) Text(name, s string) {
	if s != "" {
		w.Value(name, TextValue(s))
	}
}

// Integer adds a BIGINT.
func (w *Writer) Integer(name string, i int64) {
	w.Value(name, record.Value{Type: record.BigInt, Int: i})
}

// Double adds a DOUBLE PRECISION.
func (w *Writer) Double(name string, f float64) {
	w.Value(name, record.Value{Type: record.Double, Float: f})
}

// Micros adds a time in microseconds since 1970.
func (w *Writer) Micros(name string, micros int64) {
	w.Value(name, record.Value{Type: record.TimestampTZ, Int: micros})
}

// Implied adds a text that describes the request, unless it is empty.
func (w *Writer) Implied(name, s string) {
	if s != "" {
		w.Text(name, s)
		w.Last().Implied = true
	}
}

// Last returns the cell that was added last.
func (w *Writer) Last() *Cell { return &w.Cells[len(w.Cells)-1] }

// Reject discards the row that has been started, and records why.
func (w *Writer) Reject(at int, err error) {
	w.Cells = w.Cells[:0]
	if len(w.Rejected) > MaxReported {
		err = w.Rejected[0].Err // only the first errors are reported, and a request can have millions
	}
	if len(w.Rejected) <= MaxRows {
		w.Rejected = append(w.Rejected, Rejection{At: at, Err: err})
	}
}

// Raw adds a value that is JSON already.
func (w *Writer) Raw(name string, typ record.Type, json []byte) {
	w.Cells = append(w.Cells, Cell{Name: name, typ: typ, JSON: json})
}

// Row ends the row whose cells were added since the last one.
func (w *Writer) Row(to string, at int) error {
	w.Rows = append(w.Rows, Row{to, w.Cells, at})
	w.all += len(w.Cells)
	w.Cells = make([]Cell, 0, len(w.Cells))
	if w.Full() {
		return ErrTooManyRows
	}
	return nil
}

// Full reports whether the rows or cells exceed the limits of a request.
func (w *Writer) Full() bool { return len(w.Rows) > MaxRows || w.all > maxCells }

// TextValue returns s as TEXT. It replaces NUL, which TEXT cannot contain.
func TextValue(s string) record.Value {
	if strings.IndexByte(s, 0) >= 0 {
		s = strings.ReplaceAll(s, "\x00", "\ufffd")
	}
	return record.Value{Type: record.Text, Bytes: []byte(s)}
}

// maxName bounds the name of a stream or column, in bytes, as SQL does.
const maxName = 63

// PlainName converts a name to one that needs no quotes in SQL: "@timestamp" becomes timestamp, and "host.name" becomes host_name. It
// removes leading underscores, which are reserved for a stream's metadata columns.
func PlainName(name string) string {
	out := strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return '_'
	}, strings.ToValidUTF8(name, "_"))
	out = strings.Trim(out, "_")
	for len(out) > maxName {
		_, n := utf8.DecodeLastRuneInString(out)
		out = out[:len(out)-n]
	}
	if out == "" {
		return "unnamed"
	}
	return out
}

// appendAs appends a cell's value for a column of type typ, and reports whether the column can hold it.
func appendAs(dst []byte, c *Cell, typ record.Type, order record.DateOrder) (out []byte, ok bool) {
	if c.sent != nil && (isNumber(typ) || typ == record.JSONB) { // the column shows that the number is not a time
		if c = (&Cell{typ: record.Numeric, JSON: c.sent}); c.JSON[0] == '"' {
			c.typ = record.Text
		}
	}
	switch {
	case typ == c.typ || typ == record.JSONB:
	case typ == record.Text && c.JSON[0] == '"': // a time
	case typ == record.Text:
		return record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: c.JSON}), true
	case typ == record.Double && (c.typ == record.BigInt || c.typ == record.Numeric), typ == record.Numeric && (c.typ == record.BigInt || c.typ == record.Double):
	case typ == record.BigInt && (c.typ == record.Numeric || c.typ == record.Double && c.undeclared):
		_, err := strconv.ParseInt(strings.TrimSuffix(string(c.JSON), ".0"), 10, 64)
		return append(dst, c.JSON...), err == nil
	case (typ == record.Date || typ == record.Timestamp || typ == record.Time) && c.undeclared && c.sent == nil:
		return append(dst, c.JSON...), fitsTime(typ, bytes.Trim(c.JSON, `"`), order)
	case typ == record.TimestampTZ && c.typ == record.Text:
		text := bytes.Trim(c.JSON, `"`)
		if order != record.OrderByValue && infer.NeedsOrder(text) {
			return append(dst, c.JSON...), fitsTime(typ, text, order)
		}
		_, err := record.ParseText(record.TimestampTZ, string(text))
		return append(dst, c.JSON...), err == nil
	case typ == record.TimestampTZ && (c.typ == record.BigInt || c.typ == record.Numeric || c.typ == record.Double):
		if at, ok := infer.Epoch(string(c.JSON)); ok {
			return record.AppendJSONValue(dst, record.Value{Type: record.TimestampTZ, Int: at}), true
		}
		return append(dst, c.JSON...), false
	case typ == record.Boolean, typ == record.BigInt, typ == record.Double, typ == record.Numeric, typ == record.TimestampTZ:
		return append(dst, c.JSON...), false
	}
	return append(dst, c.JSON...), true // other types occur only in declared streams, whose decoder validates them
}

// fitsTime reports whether a column of a date or time type reads a text without dropping its time of day or its offset.
func fitsTime(typ record.Type, text []byte, order record.DateOrder) bool {
	if _, isTime := infer.ParseTime(record.TimestampTZ, text, order); isTime {
		_, ok := infer.ParseTime(typ, text, order)
		return ok && typ != record.Time
	}
	_, err := record.Reading{Order: order}.Parse(record.Field{Type: typ}, string(text))
	return err == nil || typ != record.Time && len(bytes.Trim(text, "0123456789")) == 0 && len(text) > 0 // the stream may have a time_unit
}
