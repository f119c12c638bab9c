package pgwire

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// column is one of a result.
type column struct {
	name string
	oid  uint32
	mod  int32 // the type's modifier; -1: none
	// The relation that it is a column of, and its number there; 0: none.
	table uint32
	at    uint16

	style *record.TextStyle // nil: as its type is printed
}

// columnsOf describes the columns of a result for a client that has set what l says about times.
func columnsOf(s record.Schema, l *record.Locale) []column {
	out := make([]column, len(s))
	for i, f := range s {
		out[i].name = f.Name
		out[i].oid, out[i].mod = pgcatalog.TypeOf(f)
		if style := (record.TextStyle{Declared: f.Declared, Locale: l}); style.Matters(f.Type) {
			out[i].style = new(style)
		}
	}
	return out
}

// setOrigins says which columns of which relations those of a result are.
func setOrigins(cols []column, origins []plan.Origin) {
	for i, o := range origins {
		if o.Object != 0 && i < len(cols) {
			cols[i].table, cols[i].at = uint32(pgcatalog.OID(o.Object)), uint16(o.Column)
		}
	}
}

// sameColumns tells whether a client that was told of some columns reads the others rightly.
func sameColumns(a, b []column) bool {
	return (a == nil) == (b == nil) && slices.EqualFunc(a, b, func(a, b column) bool { return a.name == b.name && a.oid == b.oid && a.mod == b.mod })
}

// asTold gives a result's columns the types that the client was told, if it was told any. The catalog may have changed since the statement was
// checked.
func asTold(told, cols []column) ([]column, error) {
	if told == nil {
		return cols, nil
	}
	if !slices.EqualFunc(told, cols, func(a, b column) bool { return a.name == b.name && typeOf(a.oid) == typeOf(b.oid) }) {
		return nil, errOtherColumns
	}
	for i := range cols {
		cols[i].oid, cols[i].mod = told[i].oid, told[i].mod
	}
	return cols, nil
}

// formats is the format of each result column.
type formats []int16

// of returns column i's format: one code is for all.
func (f formats) of(i int) int16 {
	switch {
	case len(f) == 0:
		return textFormat
	case len(f) == 1:
		return f[0]
	case i < len(f):
		return f[i]
	}
	return textFormat
}

func (f formats) check(columns int) error {
	if len(f) > 1 && len(f) != columns {
		return protocolError("bind message has %d result formats but query has %d columns", len(f), columns)
	}
	for _, c := range f {
		if c != textFormat && c != binaryFormat {
			return protocolError("unknown format %d of a result", c)
		}
	}
	return nil
}

func rowDescription(cols []column, f formats) *pgproto3.RowDescription {
	out := &pgproto3.RowDescription{Fields: make([]pgproto3.FieldDescription, len(cols))}
	for i, c := range cols {
		out.Fields[i] = pgproto3.FieldDescription{
			Name: []byte(oneLine(c.name)), TableOID: c.table, TableAttributeNumber: c.at, DataTypeOID: c.oid, DataTypeSize: sizeOf(c.oid), TypeModifier: c.mod, Format: f.of(i),
		}
	}
	return out
}

// appendRow appends row i of d as a DataRow message.
func appendRow(dst []byte, cols []column, d *record.Delta, i int, f formats) ([]byte, error) {
	start := len(dst)
	dst = append(dst, 'D', 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(d.Cols)))
	for k := range d.Cols {
		var err error
		if dst, err = appendField(dst, &d.Cols[k], i, f.of(k), &cols[k]); err != nil {
			return dst[:start], err
		}
	}
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-1))
	return dst, nil
}

// appendField appends a value with its length, as a value of the type that the client was told.
func appendField(dst []byte, c *record.Column, i int, format int16, as *column) ([]byte, error) {
	if c.Null(i) {
		return append(dst, 0xff, 0xff, 0xff, 0xff), nil
	}
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	var err error
	if format == binaryFormat {
		dst, err = appendBinary(dst, c, i, as.oid)
	} else if err = inRange(c, i, as.oid); err == nil {
		dst = as.appendText(dst, c, i)
	}
	binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst, err
}

// inRange rejects a number that does not fit the type that the client was told: it was computed in 64 bits.
func inRange(c *record.Column, i int, oid uint32) error {
	switch {
	case oid == pgtype.Int8OID && c.Type == record.Numeric:
		_, err := wholeNumber(c, i)
		return err
	case oid == pgtype.Int4OID && c.Ints[i] != int64(int32(c.Ints[i])):
		return fault.SQL(fault.Invalid, "22003", "integer out of range: %d; cast the operands to BIGINT", c.Ints[i])
	case oid == pgtype.Int2OID && c.Ints[i] != int64(int16(c.Ints[i])):
		return fault.SQL(fault.Invalid, "22003", "smallint out of range: %d; cast the operands to INTEGER or BIGINT", c.Ints[i])
	case oid == pgtype.Float4OID && math.IsInf(float64(float32(c.Floats[i])), 0) && !math.IsInf(c.Floats[i], 0):
		return fault.SQL(fault.Invalid, "22003", "real out of range: %g; cast the operands to DOUBLE PRECISION", c.Floats[i])
	}
	return nil
}

// wholeNumber is a sum of integers, which is computed as NUMERIC, as the BIGINT that the client was told.
func wholeNumber(c *record.Column, i int) (int64, error) {
	text := record.AppendText(nil, c, i)
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, fault.SQL(fault.Invalid, "22003", "bigint out of range: %s; cast the values to NUMERIC before summing them", text)
	}
	return n, nil
}

// appendText appends a value that isn't NULL as the client wants it printed.
func (c *column) appendText(dst []byte, from *record.Column, i int) []byte {
	if c.style != nil {
		return c.style.Append(dst, from.Value(i))
	}
	return record.AppendText(dst, from, i)
}
