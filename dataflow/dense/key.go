package dense

import (
	"math/bits"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// An integer in a key is its significant bytes, big endian, after a byte with their number. That byte is keyZero plus the number, or for a negative
// integer keyZero-1 minus the number.
const (
	keyZero = 0x80
	keyNull = 0xff // as in record.AppendOrdered
)

// AppendKey is record.AppendOrdered with integers, dates and times of variable length. It has the same order, and no key is a prefix of another.
func AppendKey(dst []byte, c *record.Column, i int) []byte {
	if c.Type.Layout() != record.LayoutInts || c.Null(i) {
		return record.AppendOrdered(dst, c, i)
	}
	return appendKeyInt(dst, c.Ints[i])
}

// AppendKeyValue is AppendKey for a value outside a column.
func AppendKeyValue(dst []byte, v record.Value) []byte {
	if v.Null || v.Type.Layout() != record.LayoutInts {
		return record.AppendOrderedValue(dst, v)
	}
	return appendKeyInt(dst, v.Int)
}

func appendKeyInt(dst []byte, v int64) []byte {
	sign := v >> 63
	n := (bits.Len64(uint64(v^sign)) + 7) / 8
	dst = append(dst, byte(keyZero+n)^byte(sign))
	for n--; n >= 0; n-- {
		dst = append(dst, byte(v>>(8*n)))
	}
	return dst
}

// DecodeKey appends the value at the beginning of src to c, and returns the bytes after it. Invalid bytes are fault.Corrupted.
func DecodeKey(src []byte, c *record.Column) (rest []byte, err error) {
	if c.Type.Layout() != record.LayoutInts || len(src) == 0 || src[0] == keyNull {
		return record.DecodeOrdered(src, c)
	}
	n, v := int(src[0])-keyZero, int64(0)
	if n < 0 {
		n, v = ^n, -1
	}
	if n > 8 || n >= len(src) {
		return nil, fault.New(fault.Corrupted, "stored key cannot be decoded as %s", c.Type)
	}
	for _, b := range src[1 : 1+n] {
		v = v<<8 | int64(b)
	}
	c.AppendInt(v)
	return src[1+n:], nil
}
