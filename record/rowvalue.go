package record

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/fault"
)

// A row value's bytes are the number of its fields as a varint, a byte for the type of each, a bit for each, least significant first, set for
// NULL, and then the fields that aren't NULL as AppendRow encodes them. The names of the fields aren't in it: a column's Declared has them.

// Bounds of row values. MaxRowFields is PostgreSQL's.
const (
	MaxRowFields = 1664
	MaxRowDepth  = 16 // rows in rows
)

// AppendRowValue appends the bytes of a row of these fields.
func AppendRowValue(dst []byte, fields []Value) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(fields)))
	for _, f := range fields {
		dst = append(dst, byte(f.Type))
	}
	nulls := len(dst)
	for range (len(fields) + 7) >> 3 {
		dst = append(dst, 0)
	}
	for k, f := range fields {
		if f.Null {
			dst[nulls+k>>3] |= 1 << (k & 7)
			continue
		}
		dst = appendStoredValue(dst, f)
	}
	return dst
}

// RowFields appends the fields of the row that src is to dst. What they have of Bytes belongs to src. Bytes that are no row are
// fault.Corrupted.
func RowFields(dst []Value, src []byte) ([]Value, error) {
	v, size := binary.Uvarint(src)
	if size <= 0 || v > MaxRowFields {
		return dst, errBadRowValue
	}
	n, rest := int(v), src[size:]
	if len(rest) < n+(n+7)>>3 {
		return dst, errBadRowValue
	}
	types, nulls, rest := rest[:n], rest[n:], rest[n+(n+7)>>3:]
	start := len(dst)
	for k, t := range types {
		f := Value{Type: Type(t)}
		if f.Type.Layout() == LayoutNone {
			return dst[:start], errBadRowValue
		}
		if f.Null = nulls[k>>3]&(1<<(k&7)) != 0; !f.Null {
			size := f.takeStored(rest)
			if size < 0 {
				return dst[:start], errBadRowValue
			}
			rest = rest[size:]
		}
		dst = append(dst, f)
	}
	if len(rest) > 0 {
		return dst[:start], errBadRowValue
	}
	return dst, nil
}

var errBadRowValue = fault.New(fault.Corrupted, "stored row value cannot be decoded")

// appendStoredValue is appendStored of a value outside a column.
func appendStoredValue(dst []byte, v Value) []byte {
	switch v.Type.Layout() {
	case LayoutBools:
		return appendOrderedBool(dst, v.Int != 0)
	case LayoutInts:
		return binary.AppendVarint(dst, v.Int)
	case LayoutFloats:
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(v.Float))
	case LayoutIntervals:
		dst = binary.AppendVarint(dst, int64(v.Interval.Months))
		dst = binary.AppendVarint(dst, int64(v.Interval.Days))
		return binary.AppendVarint(dst, v.Interval.Micros)
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.Bytes)))
	return append(dst, v.Bytes...)
}

// takeStored sets v, whose type is set, to the value at the beginning of src and returns its size, or -1.
func (v *Value) takeStored(src []byte) int {
	if v.Type.Varlen() {
		size, n := binary.Uvarint(src)
		if n <= 0 || size > uint64(len(src)-n) {
			return -1
		}
		end := n + int(size)
		v.Bytes = src[n:end:end]
		return end
	}
	c := Column{Type: v.Type}
	size := c.appendStored(src)
	if size >= 0 {
		*v = c.Value(0)
	}
	return size
}

// FieldsOf returns the fields of a row, or none if its bytes are damaged. RowFields reports the damage.
func FieldsOf(src []byte) []Value {
	fields, _ := RowFields(nil, src)
	return fields
}

// compareRows compares as PostgreSQL compares records: field by field, NULL last and equal to NULL. Rows of one column have fields of the
// same types; others are in the order of those.
func compareRows(a, b []byte) int {
	x, y := FieldsOf(a), FieldsOf(b)
	for i := range min(len(x), len(y)) {
		f, g := x[i], y[i]
		switch {
		case f.Type != g.Type:
			return cmp.Compare(f.Type, g.Type)
		case f.Null && g.Null:
			continue
		case f.Null:
			return 1
		case g.Null:
			return -1
		}
		if c := Compare(f, g); c != 0 {
			return c
		}
	}
	return cmp.Compare(len(x), len(y))
}

// orderedRowEnd sorts below the type that a field begins with.
const orderedRowEnd byte = 0x00

// appendOrderedRow appends each field's type and its ordered encoding, then the end.
func appendOrderedRow(dst, src []byte) []byte {
	for _, f := range FieldsOf(src) {
		dst = AppendOrderedValue(append(dst, byte(f.Type)), f)
	}
	return append(dst, orderedRowEnd)
}

// decodeOrderedRow appends the bytes of the row that src begins with.
func decodeOrderedRow(dst, src []byte) (out, rest []byte, ok bool) {
	var fields []Value
	for len(src) > 0 && src[0] != orderedRowEnd {
		c := NewColumn(Type(src[0]), 1)
		if c.Type.Layout() == LayoutNone || len(fields) >= MaxRowFields {
			return dst, nil, false
		}
		var err error
		if src, err = DecodeOrdered(src[1:], &c); err != nil {
			return dst, nil, false
		}
		fields = append(fields, c.Value(0))
	}
	if len(src) == 0 {
		return dst, nil, false
	}
	return AppendRowValue(dst, fields), src[1:], true
}
