package dense

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// hasBitmap is the first byte of a row that has a bitmap of NULLs.
const hasBitmap = 0xff

// AppendRow appends some columns of row i, and keeps every value exactly. The values are those of record.AppendRow, except that numerics are binary.
// hasBitmap and the bitmap precede them only if a value is NULL, or if they would begin with that byte themselves.
func AppendRow(dst []byte, d *record.Delta, cols []int, i int) []byte {
	start, nulls := len(dst), false
	for _, col := range cols {
		if c := &d.Cols[col]; c.Null(i) {
			nulls = true
		} else {
			dst = appendValue(dst, c, i)
		}
	}
	if !nulls && (len(dst) == start || dst[start] != hasBitmap) {
		return dst
	}
	size, end := 1+bitmapBytes(cols), len(dst)
	dst = slices.Grow(dst, size)[:end+size]
	copy(dst[start+size:], dst[start:end])
	clear(dst[start : start+size])
	dst[start] = hasBitmap
	for k, col := range cols {
		if d.Cols[col].Null(i) {
			dst[start+1+k>>3] |= 1 << (k & 7)
		}
	}
	return dst
}

func bitmapBytes(cols []int) int { return (len(cols) + 7) >> 3 }

func appendValue(dst []byte, c *record.Column, i int) []byte {
	switch c.Type.Layout() {
	case record.LayoutInts:
		return binary.AppendVarint(dst, c.Ints[i])
	case record.LayoutBools:
		if c.Bools[i] {
			return append(dst, 1)
		}
		return append(dst, 0)
	case record.LayoutFloats:
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(c.Floats[i]))
	case record.LayoutIntervals:
		v := c.Intervals[i]
		return binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(dst, int64(v.Months)), int64(v.Days)), v.Micros)
	}
	v := c.At(i)
	if c.Type == record.Numeric {
		return appendNumeric(dst, v)
	}
	return buffer.Append(binary.AppendUvarint(dst, uint64(len(v))), v)
}

// DecodeRow is record.DecodeRow for the bytes of AppendRow.
func DecodeRow(src []byte, d *record.Delta, cols []int) error {
	var bitmap []byte
	if len(src) > 0 && src[0] == hasBitmap {
		end := 1 + bitmapBytes(cols)
		if len(src) < end {
			return badRow(d, nil)
		}
		bitmap, src = src[1:end], src[end:]
	}
	for k, col := range cols {
		c := &d.Cols[col]
		if bitmap != nil && bitmap[k>>3]&(1<<(k&7)) != 0 {
			c.AppendNull()
			continue
		}
		n := decodeValue(src, c)
		if n < 0 {
			return badRow(d, cols[:k])
		}
		src = src[n:]
	}
	if len(src) > 0 {
		return badRow(d, cols)
	}
	return nil
}

// badRow removes the values that some columns have got from an invalid row.
func badRow(d *record.Delta, decoded []int) error {
	for _, col := range decoded {
		d.Cols[col].Truncate(d.Cols[col].N - 1)
	}
	return fault.New(fault.Corrupted, "stored row cannot be decoded after %d values", len(decoded))
}

// decodeValue appends the value at the beginning of src to c, and returns its size, or -1.
func decodeValue(src []byte, c *record.Column) int {
	switch c.Type.Layout() {
	case record.LayoutInts:
		v, n := binary.Varint(src)
		if n <= 0 {
			return -1
		}
		c.AppendInt(v)
		return n
	case record.LayoutBools:
		if len(src) == 0 || src[0] > 1 {
			return -1
		}
		c.AppendBool(src[0] == 1)
		return 1
	case record.LayoutFloats:
		if len(src) < 8 {
			return -1
		}
		c.AppendFloat(math.Float64frombits(binary.LittleEndian.Uint64(src)))
		return 8
	case record.LayoutIntervals:
		return decodeInterval(src, c)
	}
	if c.Type == record.Numeric {
		return decodeNumeric(src, c)
	}
	size, n := binary.Uvarint(src)
	if n <= 0 {
		return -1
	}
	return decodeBytes(src, n, size, c)
}

// decodeBytes appends size bytes from an offset in src to c, and returns their end, or -1.
func decodeBytes(src []byte, at int, size uint64, c *record.Column) int {
	if size > uint64(len(src)-at) {
		return -1
	}
	c.AppendBytes(src[at : at+int(size)])
	return at + int(size)
}

func decodeInterval(src []byte, c *record.Column) (size int) {
	var parts [3]int64
	for k := range parts {
		v, n := binary.Varint(src[size:])
		if n <= 0 || k < 2 && int64(int32(v)) != v {
			return -1
		}
		parts[k], size = v, size+n
	}
	c.AppendInterval(record.Interval{Months: int32(parts[0]), Days: int32(parts[1]), Micros: parts[2]})
	return size
}
