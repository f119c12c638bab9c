package columnar

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/record"
)

// Ordered reports whether columns of a type have a minimum and a maximum.
func Ordered(t record.Type) bool {
	return t.Layout() == record.LayoutInts || t == record.Double || t == record.Text || t == record.Bytea || t == record.UUID
}

// OrderKey maps a value of an Ordered type, which must not be NULL, to an integer. A greater value never has a lower key, but
// different values may have the same one.
func OrderKey(v record.Value) int64 {
	switch {
	case v.Type.Varlen():
		return prefixKey(v.Bytes)
	case v.Type != record.Double:
		return v.Int
	case math.IsNaN(v.Float):
		return math.MaxInt64
	case v.Float < 0:
		return -int64(math.Float64bits(-v.Float))
	}
	return int64(math.Float64bits(math.Abs(v.Float))) // -0 equals 0
}

func prefixKey(b []byte) int64 {
	if len(b) < 8 {
		var prefix [8]byte
		copy(prefix[:], b)
		b = prefix[:]
	}
	return int64(binary.BigEndian.Uint64(b) ^ 1<<63)
}

// keyRange returns the least and the greatest OrderKey of a column. Without values, the least is above the greatest.
func keyRange(c *record.Column) (least, greatest int64) {
	if c.Type.Layout() == record.LayoutInts && c.Validity == nil {
		return bounds(c.Ints[:c.N])
	}
	least, greatest = math.MaxInt64, math.MinInt64
	for i := range c.N {
		var key int64
		switch {
		case c.Null(i):
			continue
		case c.Type.Layout() == record.LayoutInts:
			key = c.Ints[i]
		case c.Type.Varlen():
			key = prefixKey(c.At(i))
		default:
			key = OrderKey(c.Value(i))
		}
		least, greatest = min(least, key), max(greatest, key)
	}
	return least, greatest
}
