package record

import (
	"github.com/millrace/millrace/internal/buffer"
)

// Bitmap is Arrow's validity bitmap: bit i%8 of byte i/8, least significant first; set means not NULL.
// A nil Bitmap means that no value is NULL.
type Bitmap []byte

// Valid tells whether value i is not NULL.
func (b Bitmap) Valid(i int) bool { return b == nil || b[i>>3]&(1<<(i&7)) != 0 }

// Column is the values of one column in Arrow's memory layout (booleans are a byte each, as Go has them).
// Only the slice that the type uses is set. The slot of a NULL holds the zero value; readers must not rely on more.
type Column struct {
	Type Type
	// Scale is 0, unless a BigInt column has the coefficients of NUMERIC values in their place: value i is then Ints[i] / 10^Scale.
	// Only Slice and Gather preserve it, so such a column must go only to a reader that has asked for it.
	Scale     uint8
	N         int    // number of values
	Validity  Bitmap // nil: no NULLs
	Bools     []bool
	Ints      []int64
	Floats    []float64
	Intervals []Interval
	Offsets   []int32 // N+1 positions in Bytes, for varlen types
	Bytes     []byte

	spare  Bitmap // memory of a Validity that Reset took away
	coding *Coding
}

// Null tells whether value i is NULL.
func (c *Column) Null(i int) bool { return !c.Validity.Valid(i) }

// At returns the bytes of value i of a varlen column; they belong to the column.
func (c *Column) At(i int) []byte { return c.Bytes[c.Offsets[i]:c.Offsets[i+1]] }

// Value returns value i; its Bytes belong to the column.
func (c *Column) Value(i int) Value {
	v := Value{Type: c.Type}
	if c.Null(i) {
		v.Null = true
		return v
	}
	switch c.Type.Layout() {
	case LayoutBools:
		if c.Bools[i] {
			v.Int = 1
		}
	case LayoutInts:
		v.Int = c.Ints[i]
	case LayoutFloats:
		v.Float = c.Floats[i]
	case LayoutIntervals:
		v.Interval = c.Intervals[i]
	case LayoutBytes:
		v.Bytes = c.At(i)
	}
	return v
}

// NewColumn returns an empty column of type t with room for n values.
func NewColumn(t Type, n int) Column {
	c := Column{Type: t}
	switch t.Layout() {
	case LayoutBools:
		c.Bools = make([]bool, 0, n)
	case LayoutInts:
		c.Ints = make([]int64, 0, n)
	case LayoutFloats:
		c.Floats = make([]float64, 0, n)
	case LayoutIntervals:
		c.Intervals = make([]Interval, 0, n)
	case LayoutBytes:
		c.Offsets = make([]int32, 1, n+1)
	}
	return c
}

// Reset empties the column and keeps its memory.
func (c *Column) Reset() {
	if c.Validity != nil {
		c.spare, c.Validity = c.Validity[:0], nil
	}
	c.N, c.Scale, c.coding = 0, 0, nil
	c.Bools, c.Ints, c.Floats, c.Intervals, c.Bytes = c.Bools[:0], c.Ints[:0], c.Floats[:0], c.Intervals[:0], c.Bytes[:0]
	if c.Type.Varlen() {
		c.Offsets = append(c.Offsets[:0], 0)
	}
}

// grow counts one more value, not NULL.
func (c *Column) grow() {
	if c.Validity != nil {
		if c.N&7 == 0 {
			c.Validity = append(c.Validity, 0)
		}
		c.Validity[c.N>>3] |= 1 << (c.N & 7)
	}
	c.N++
}

// AppendBool appends to a Boolean column.
func (c *Column) AppendBool(v bool) { c.Bools = append(c.Bools, v); c.grow() }

// AppendInt appends to a BigInt or TimestampTZ column.
func (c *Column) AppendInt(v int64) { c.Ints = append(c.Ints, v); c.grow() }

// AppendFloat appends to a Double column.
func (c *Column) AppendFloat(v float64) { c.Floats = append(c.Floats, v); c.grow() }

// AppendInterval appends to an IntervalT column.
func (c *Column) AppendInterval(v Interval) { c.Intervals = append(c.Intervals, v); c.grow() }

// AppendBytes copies v to a varlen column.
func (c *Column) AppendBytes(v []byte) {
	if len(v) <= min(cap(c.Bytes)-len(c.Bytes), 1<<10) { // saves a call for most values
		c.Bytes = append(c.Bytes, v...)
	} else {
		c.Bytes = buffer.Append(c.Bytes, v)
	}
	c.Offsets = append(c.Offsets, int32(len(c.Bytes)))
	c.grow()
}

// AppendString copies v to a varlen column.
func (c *Column) AppendString(v string) {
	c.Bytes = append(c.Bytes, v...)
	c.Offsets = append(c.Offsets, int32(len(c.Bytes)))
	c.grow()
}

// AppendNull appends a NULL.
func (c *Column) AppendNull() {
	if c.Validity == nil {
		c.startValidity()
	} else if c.N&7 == 0 {
		c.Validity = append(c.Validity, 0)
	}
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools = append(c.Bools, false)
	case LayoutInts:
		c.Ints = append(c.Ints, 0)
	case LayoutFloats:
		c.Floats = append(c.Floats, 0)
	case LayoutIntervals:
		c.Intervals = append(c.Intervals, Interval{})
	case LayoutBytes:
		c.Offsets = append(c.Offsets, int32(len(c.Bytes)))
	}
	c.N++
}

// startValidity makes the bitmap at the first NULL: all N values are valid, and the slot of one more isn't.
func (c *Column) startValidity() {
	c.Validity = append(c.spare[:0], make(Bitmap, (c.N+8)>>3)...)
	c.spare = nil
	for i := range c.N >> 3 {
		c.Validity[i] = 0xff
	}
	c.Validity[c.N>>3] = 1<<(c.N&7) - 1
}

// Truncate takes back all values from value n on.
func (c *Column) Truncate(n int) {
	if n >= c.N {
		return
	}
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools = c.Bools[:n]
	case LayoutInts:
		c.Ints = c.Ints[:n]
	case LayoutFloats:
		c.Floats = c.Floats[:n]
	case LayoutIntervals:
		c.Intervals = c.Intervals[:n]
	case LayoutBytes:
		c.Offsets = c.Offsets[:n+1]
		c.Bytes = c.Bytes[:c.Offsets[n]]
	}
	c.N = n
	if c.Validity != nil {
		c.Validity = c.Validity[:(n+7)>>3]
		if n&7 != 0 { // appending sets bits and never clears them
			c.Validity[n>>3] &= 1<<(n&7) - 1
		}
	}
}

// AppendValue appends v, which is of the column's type or NULL.
func (c *Column) AppendValue(v Value) {
	if v.Null {
		c.AppendNull()
		return
	}
	switch c.Type.Layout() {
	case LayoutBools:
		c.AppendBool(v.Int != 0)
	case LayoutInts:
		c.AppendInt(v.Int)
	case LayoutFloats:
		c.AppendFloat(v.Float)
	case LayoutIntervals:
		c.AppendInterval(v.Interval)
	case LayoutBytes:
		c.AppendBytes(v.Bytes)
	}
}

// AppendFrom appends value i of src, a column of the same type.
func (c *Column) AppendFrom(src *Column, i int) {
	if src.Null(i) {
		c.AppendNull()
		return
	}
	switch c.Type.Layout() {
	case LayoutBools:
		c.AppendBool(src.Bools[i])
	case LayoutInts:
		c.AppendInt(src.Ints[i])
	case LayoutFloats:
		c.AppendFloat(src.Floats[i])
	case LayoutIntervals:
		c.AppendInterval(src.Intervals[i])
	case LayoutBytes:
		c.AppendBytes(src.At(i))
	}
}

// AppendAll appends all values of src, a column of the same type.
func (c *Column) AppendAll(src *Column) {
	n := src.N
	c.appendValidity(src.Validity, n)
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools = append(c.Bools, src.Bools[:n]...)
	case LayoutInts:
		c.Ints = append(c.Ints, src.Ints[:n]...)
	case LayoutFloats:
		c.Floats = append(c.Floats, src.Floats[:n]...)
	case LayoutIntervals:
		c.Intervals = append(c.Intervals, src.Intervals[:n]...)
	case LayoutBytes:
		shift := int32(len(c.Bytes)) - src.Offsets[0]
		c.Bytes = buffer.Append(c.Bytes, src.Bytes[src.Offsets[0]:src.Offsets[n]])
		for _, o := range src.Offsets[1 : n+1] {
			c.Offsets = append(c.Offsets, o+shift)
		}
	}
	c.N += n
}

// appendValidity appends the bits of n values; nil: all are valid.
func (c *Column) appendValidity(src Bitmap, n int) {
	if src == nil && c.Validity == nil {
		return
	}
	if c.Validity == nil {
		c.Validity = make(Bitmap, (c.N+7)>>3, (c.N+n+7)>>3)
		for i := range c.N {
			c.Validity[i>>3] |= 1 << (i & 7)
		}
	}
	c.Validity = buffer.Extend(c.Validity, (c.N+n+7)>>3)
	for i := range n {
		if src.Valid(i) {
			j := c.N + i
			c.Validity[j>>3] |= 1 << (j & 7)
		}
	}
}

// Resize gives c n values, none of them NULL, whose contents are undefined; a varlen column has no bytes yet.
func (c *Column) Resize(n int) {
	c.N, c.Scale, c.Validity, c.coding = n, 0, nil, nil
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools = buffer.Resize(c.Bools, n)
	case LayoutInts:
		c.Ints = buffer.Resize(c.Ints, n)
	case LayoutFloats:
		c.Floats = buffer.Resize(c.Floats, n)
	case LayoutIntervals:
		c.Intervals = buffer.Resize(c.Intervals, n)
	case LayoutBytes:
		c.Offsets = buffer.Resize(c.Offsets, n+1)
		c.Offsets[0], c.Bytes = 0, c.Bytes[:0]
	}
}

// ZeroNulls gives the slots of NULLs the zero value that readers may expect.
func (c *Column) ZeroNulls() {
	if c.Validity == nil || c.Type.Varlen() {
		return
	}
	for b := range c.Validity {
		if c.Validity[b] == 0xff {
			continue
		}
		for i := b << 3; i < min(b<<3+8, c.N); i++ {
			if !c.Validity.Valid(i) {
				c.zeroSlot(i)
			}
		}
	}
}

func (c *Column) zeroSlot(i int) {
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools[i] = false
	case LayoutInts:
		c.Ints[i] = 0
	case LayoutFloats:
		c.Floats[i] = 0
	case LayoutIntervals:
		c.Intervals[i] = Interval{}
	}
}

// Trim drops the texts' memory of an empty or scratch column when it is unusually large.
func (c *Column) Trim() {
	if cap(c.Bytes) > buffer.KeptBytes {
		c.Bytes = nil
	}
}

// Delta is a batch of rows by column. Row i appears Weights[i] times more (fewer, when negative) than before.
type Delta struct {
	N       int      // rows
	Cols    []Column // each with N values
	Weights []int64  // nil: all +1
}

// NewDelta returns an empty delta with the schema's columns and room for n rows.
func NewDelta(s Schema, n int) *Delta {
	d := &Delta{Cols: make([]Column, len(s))}
	for i := range s {
		d.Cols[i] = NewColumn(s[i].Type, n)
	}
	return d
}

// Weight returns row i's weight.
func (d *Delta) Weight(i int) int64 {
	if d.Weights == nil {
		return 1
	}
	return d.Weights[i]
}

// Appears returns 1 for a row that appears, 0 for one that is taken back: faults are counted for the former alone.
func (d *Delta) Appears(i int) int64 {
	if d.Weights == nil || d.Weights[i] > 0 {
		return 1
	}
	return 0
}

// Bytes is about what the rows take in memory. Of a Slice, whose columns have all texts of the delta that it is cut from, only its own count.
func (d *Delta) Bytes() int64 {
	n := 8 * len(d.Weights)
	for i := range d.Cols {
		c := &d.Cols[i]
		n += len(c.Validity) + len(c.Bools) + 8*len(c.Ints) + 8*len(c.Floats) + 16*len(c.Intervals) + 4*len(c.Offsets)
		if last := len(c.Offsets) - 1; last > 0 {
			n += int(c.Offsets[last] - c.Offsets[0])
		}
	}
	return int64(n)
}

// Reset empties the delta and keeps its memory.
func (d *Delta) Reset() {
	d.N = 0
	if d.Weights != nil {
		d.Weights = d.Weights[:0]
	}
	for i := range d.Cols {
		d.Cols[i].Reset()
	}
}

// AppendRow appends row i of src with weight w. A delta uses weights from its first row on or never:
// the receiver must have Weights set, even if empty, unless w is 1 for all its rows.
func (d *Delta) AppendRow(src *Delta, i int, w int64) {
	for c := range d.Cols {
		d.Cols[c].AppendFrom(&src.Cols[c], i)
	}
	if d.Weights != nil {
		d.Weights = append(d.Weights, w)
	}
	d.N++
}

// AppendAll is AppendRow for all rows of src, with their weights.
func (d *Delta) AppendAll(src *Delta) {
	for c := range d.Cols {
		if from := &src.Cols[c]; from.N == src.N {
			d.Cols[c].AppendAll(from)
			continue
		}
		for i := range src.N {
			d.Cols[c].AppendFrom(&src.Cols[c], i)
		}
	}
	for i := 0; d.Weights != nil && i < src.N; i++ {
		d.Weights = append(d.Weights, src.Weight(i))
	}
	d.N += src.N
}
