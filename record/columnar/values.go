package columnar

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// A list of values is all rows of a column, or its dictionary:
//
//	whether there are NULLs, their bitmap, the values
//
// Variable-length values are their lengths, followed by their concatenation.

// valueWriter encodes lists of values.
type valueWriter struct {
	ints    intWriter
	numbers []int64
}

func (w *valueWriter) append(dst []byte, c *record.Column) []byte {
	if c.Validity == nil {
		dst = append(dst, 0)
	} else {
		dst = w.ints.pages.append(append(dst, 1), c.Validity[:(c.N+7)/8])
	}
	switch c.Type.Layout() {
	case record.LayoutBools:
		return w.appendNumbers(dst, c, func(i int) int64 { return c.Value(i).Int })
	case record.LayoutInts:
		if c.Validity == nil {
			return w.ints.append(dst, c.Ints[:c.N])
		}
		return w.appendNumbers(dst, c, func(i int) int64 { return c.Ints[i] })
	case record.LayoutFloats:
		return w.appendFloats(dst, c.Floats[:c.N])
	case record.LayoutIntervals:
		dst = w.appendNumbers(dst, c, func(i int) int64 { return int64(c.Intervals[i].Months) })
		dst = w.appendNumbers(dst, c, func(i int) int64 { return int64(c.Intervals[i].Days) })
		return w.appendNumbers(dst, c, func(i int) int64 { return c.Intervals[i].Micros })
	}
	w.numbers = buffer.Resize(w.numbers, c.N)
	for i := range w.numbers {
		w.numbers[i] = int64(c.Offsets[i+1] - c.Offsets[i])
	}
	return w.ints.pages.append(w.ints.append(dst, w.numbers), c.Bytes[c.Offsets[0]:c.Offsets[c.N]])
}

// appendNumbers encodes one number for each value. A NULL repeats a neighbor, so that it widens neither the range nor the differences.
func (w *valueWriter) appendNumbers(dst []byte, c *record.Column, number func(i int) int64) []byte {
	w.numbers = buffer.Resize(w.numbers, c.N)
	var last int64
	for i := range c.N {
		if !c.Null(i) {
			last = number(i)
			break
		}
	}
	for i := range w.numbers {
		if !c.Null(i) {
			last = number(i)
		}
		w.numbers[i] = last
	}
	return w.ints.append(dst, w.numbers)
}

// valueReader decodes what a valueWriter wrote.
type valueReader struct {
	ints    intReader
	numbers []int64
	wanted  []bool // by page
}

// readNumbers returns n integers, which are valid until the next call.
func (r *valueReader) readNumbers(in *input, n int) []int64 {
	r.numbers = buffer.Resize(r.numbers, n)
	readInts(&r.ints, in, r.numbers)
	return r.numbers
}

// read sets out to n values of its type. If rows is not nil, the bytes of other variable-length values may be undefined, and with sparse
// also other integers.
func (r *valueReader) read(in *input, n int, rows []int32, sparse bool, out *record.Column) {
	out.Resize(n)
	if in.count(1) == 1 {
		out.Validity = make(record.Bitmap, (n+7)/8)
		r.ints.pages.read(in, out.Validity, nil)
	}
	switch out.Type.Layout() {
	case record.LayoutBools:
		for i, v := range r.readNumbers(in, n) {
			out.Bools[i] = v != 0
		}
	case record.LayoutInts:
		if sparse {
			readSomeInts(&r.ints, in, rows, out.Ints)
		} else {
			readInts(&r.ints, in, out.Ints)
		}
	case record.LayoutFloats:
		r.readFloats(in, out.Floats)
	case record.LayoutIntervals:
		for i, v := range r.readNumbers(in, n) {
			out.Intervals[i].Months = int32(v)
		}
		for i, v := range r.readNumbers(in, n) {
			out.Intervals[i].Days = int32(v)
		}
		for i, v := range r.readNumbers(in, n) {
			out.Intervals[i].Micros = v
		}
	case record.LayoutBytes:
		r.readBytes(in, rows, out)
	}
	out.ZeroNulls()
}

func (r *valueReader) readBytes(in *input, rows []int32, out *record.Column) {
	ends := out.Offsets[1:]
	readInts(&r.ints, in, ends)
	size := uint64(0)
	for i, length := range ends {
		size += uint64(uint32(length))
		ends[i] = int32(size)
	}
	if in.bad || size > MaxBytes {
		in.fail()
		return
	}
	out.Bytes = buffer.Resize(out.Bytes, int(size))
	var wanted []bool
	if rows != nil {
		r.wanted = buffer.Resize(r.wanted, int(size)/pageBytes+1)
		clear(r.wanted)
		for _, i := range rows {
			for page := out.Offsets[i] / pageBytes; page*pageBytes < out.Offsets[i+1]; page++ {
				r.wanted[page] = true
			}
		}
		wanted = r.wanted
	}
	r.ints.pages.read(in, out.Bytes, wanted)
}
