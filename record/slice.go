package record

import (
	"slices"

	"github.com/millrace/millrace/internal/buffer"
)

// Slice returns rows [lo, hi) of c without copying them; lo is a multiple of 8, as bitmaps are cut between whole bytes. A column that
// wasn't filled since nobody reads it stays empty.
func (c *Column) Slice(lo, hi int) (out Column) {
	c.sliceTo(&out, lo, hi)
	return out
}

// sliceTo is Slice without copies of the Column itself, which cost more than all else for a few rows. out isn't c.
func (c *Column) sliceTo(out *Column, lo, hi int) {
	*out = Column{Type: c.Type, Scale: c.Scale}
	if c.N < hi {
		return
	}
	out.N = hi - lo
	if c.Validity != nil {
		out.Validity = c.Validity[lo>>3 : (hi+7)>>3]
	}
	switch c.Type.Layout() {
	case LayoutBools:
		out.Bools = c.Bools[lo:hi:hi]
	case LayoutInts:
		out.Ints = c.Ints[lo:hi:hi]
	case LayoutFloats:
		out.Floats = c.Floats[lo:hi:hi]
	case LayoutIntervals:
		out.Intervals = c.Intervals[lo:hi:hi]
	case LayoutBytes:
		out.Offsets, out.Bytes = c.Offsets[lo:hi+1:hi+1], c.Bytes
	}
}

// Slice sets d to rows [lo, hi) of src without copying them; lo is a multiple of 8.
func (d *Delta) Slice(src *Delta, lo, hi int) {
	d.N, d.Weights = hi-lo, nil
	if src.Weights != nil {
		d.Weights = src.Weights[lo:hi:hi]
	}
	d.Cols = slices.Grow(d.Cols[:0], len(src.Cols))[:len(src.Cols)]
	for i := range src.Cols {
		src.Cols[i].sliceTo(&d.Cols[i], lo, hi)
	}
}

// Gather sets c to the values of src at rows. It uses c's memory again; a new column gets as much as it needs.
func (c *Column) Gather(src *Column, rows []int32) {
	c.Type = src.Type
	c.Reset()
	if src.Validity != nil {
		c.Validity = make(Bitmap, (len(rows)+7)>>3)
		for j, i := range rows {
			if src.Validity.Valid(int(i)) {
				c.Validity[j>>3] |= 1 << (j & 7)
			}
		}
	}
	c.N, c.Scale = len(rows), src.Scale
	switch src.Type.Layout() {
	case LayoutBools:
		c.Bools = GatherSlice(c.Bools, src.Bools, rows)
	case LayoutInts:
		c.Ints = GatherSlice(c.Ints, src.Ints, rows)
	case LayoutFloats:
		c.Floats = GatherSlice(c.Floats, src.Floats, rows)
	case LayoutIntervals:
		c.Intervals = GatherSlice(c.Intervals, src.Intervals, rows)
	case LayoutBytes:
		c.gatherBytes(src, rows)
	}
}

func (c *Column) gatherBytes(src *Column, rows []int32) {
	if cap(c.Offsets) < len(rows)+1 {
		spare := 0
		if cap(c.Offsets) > 1 { // it is used again
			spare = len(rows) / 4
		}
		c.Offsets = append(make([]int32, 0, len(rows)+1+spare), 0)
	}
	if c.Bytes == nil {
		c.Bytes = make([]byte, 0, src.BytesOf(rows))
	}
	c.Offsets = c.Offsets[:len(rows)+1]
	out, ends, in, offsets := c.Bytes, c.Offsets[1:], src.Bytes, src.Offsets
	for j, i := range rows {
		from, to, at := int(offsets[i]), int(offsets[i+1]), len(out)
		if to-from <= shortValue && from+shortValue <= len(in) && at+shortValue <= cap(out) {
			value := [shortValue]byte(in[from:])
			*(*[shortValue]byte)(out[at : at+shortValue]) = value
			out = out[:at+to-from]
		} else {
			out = append(out, in[from:to]...)
		}
		ends[j] = int32(len(out))
	}
	c.Bytes = out
}

// shortValue is the size of the fixed copy that replaces a call of memmove, in bytes. It may write beyond the value.
const shortValue = 32

// BytesOf is how many bytes the values of a varlen column have at rows.
func (c *Column) BytesOf(rows []int32) (n int) {
	for _, i := range rows {
		n += int(c.Offsets[i+1] - c.Offsets[i])
	}
	return n
}

// AppendRows appends the values of src, a column of the same type, at rows.
func (c *Column) AppendRows(src *Column, rows []int32) {
	if src.Validity != nil || c.Validity != nil {
		for _, i := range rows {
			c.AppendFrom(src, int(i))
		}
		return
	}
	switch c.Type.Layout() {
	case LayoutBools:
		c.Bools = appendSlice(c.Bools, src.Bools, rows)
	case LayoutInts:
		c.Ints = appendSlice(c.Ints, src.Ints, rows)
	case LayoutFloats:
		c.Floats = appendSlice(c.Floats, src.Floats, rows)
	case LayoutIntervals:
		c.Intervals = appendSlice(c.Intervals, src.Intervals, rows)
	case LayoutBytes:
		for _, i := range rows {
			c.Bytes = append(c.Bytes, src.Bytes[src.Offsets[i]:src.Offsets[i+1]]...)
			c.Offsets = append(c.Offsets, int32(len(c.Bytes)))
		}
	}
	c.N += len(rows)
}

func appendSlice[T any](dst, src []T, rows []int32) []T {
	for _, i := range rows {
		dst = append(dst, src[i])
	}
	return dst
}

// GatherSlice returns the elements of src at rows, in dst's memory if that is large enough.
func GatherSlice[T any](dst, src []T, rows []int32) []T {
	if dst == nil {
		dst = make([]T, len(rows))
	} else {
		dst = buffer.Resize(dst, len(rows))
	}
	for j, i := range rows {
		dst[j] = src[i]
	}
	return dst
}

// Gather sets d to rows of src; columns for which need is false stay empty. Without need all are there.
func (d *Delta) Gather(src *Delta, rows []int32, need []bool) {
	if len(d.Cols) != len(src.Cols) {
		d.Cols = make([]Column, len(src.Cols))
	}
	for c := range src.Cols {
		if need == nil || need[c] {
			d.Cols[c].Gather(&src.Cols[c], rows)
		} else {
			d.Cols[c].Type = src.Cols[c].Type
		}
	}
	d.N = len(rows)
	if src.Weights == nil {
		d.Weights = nil
	} else {
		d.Weights = GatherSlice(d.Weights, src.Weights, rows)
	}
}

// Gathered returns the given rows of d in memory of their own.
func (d *Delta) Gathered(rows []int32) *Delta {
	out := &Delta{}
	out.Gather(d, rows, nil)
	return out
}

// Clone returns d in memory of its own.
func (d *Delta) Clone() *Delta {
	out := &Delta{N: d.N, Cols: make([]Column, len(d.Cols))}
	for i := range d.Cols {
		c := d.Cols[i]
		c.Validity = append(Bitmap(nil), c.Validity...)
		c.Bools = append([]bool(nil), c.Bools...)
		c.Ints = append([]int64(nil), c.Ints...)
		c.Floats = append([]float64(nil), c.Floats...)
		c.Intervals = append([]Interval(nil), c.Intervals...)
		c.Offsets = append([]int32(nil), c.Offsets...)
		c.Bytes = append([]byte(nil), c.Bytes...)
		out.Cols[i] = c
	}
	if d.Weights != nil {
		out.Weights = append([]int64{}, d.Weights...)
	}
	return out
}

// Only returns the rows with some of their columns, in d's memory.
func (d *Delta) Only(cols []int) *Delta {
	out := &Delta{N: d.N, Weights: d.Weights, Cols: make([]Column, len(cols))}
	for i, c := range cols {
		out.Cols[i] = d.Cols[c]
	}
	return out
}

// touchedBytes is how much of a text Touch reads at most: behind that the processor reads ahead by itself.
const touchedBytes = 256

// Touch reads something of columns cols of rows that lie anywhere in a large delta. None of these reads depends on another one, so that their waits for memory
// overlap; whoever copies or encodes the rows next, one after the other, finds them in the cache. The sum only keeps the compiler from leaving the reads out.
func (d *Delta) Touch(rows []int32, cols []int) (sum uint64) {
	for _, k := range cols {
		c := &d.Cols[k]
		switch c.Type.Layout() {
		case LayoutInts:
			for _, i := range rows {
				sum += uint64(c.Ints[i])
			}
		case LayoutBytes:
			for _, i := range rows {
				at, to := c.Offsets[i], c.Offsets[i+1]
				for to = min(to, at+touchedBytes); at < to; at += 64 {
					sum += uint64(c.Bytes[at])
				}
			}
		}
	}
	return sum
}
