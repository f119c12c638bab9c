package columnar

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/millrace/millrace/internal/buffer"
)

// Integers are reduced to small unsigned numbers, whose bytes are then stored by significance. Each such plane is compressed alone:
// the high ones are mostly zero, and the low ones are often not worth compressing.
//
//	transform, base, divisor, number of planes, planes

// The transforms. Arithmetic wraps around, so every value survives them.
const (
	fromMinimum  = iota // (value - base) / divisor
	fromPrevious        // zigzag((value - previous value) / divisor), beginning with base
	transforms
)

// intWriter encodes arrays of integers.
type intWriter struct {
	pages   pageWriter
	reduced []uint64
	plane   []byte
}

// append encodes values, whose number the reader must know.
func (w *intWriter) append(dst []byte, values []int64) []byte {
	if len(values) == 0 {
		return dst
	}
	transform, base, divisor := chooseTransform(values, w.pages.fast)
	w.reduced = buffer.Resize(w.reduced, len(values))
	planes := (bits.Len64(reduce(w.reduced, values, transform, base, newExactDivisor(divisor))) + 7) / 8
	dst = binary.AppendVarint(binary.AppendVarint(appendCount(dst, transform), base), divisor)
	dst = appendCount(dst, planes)
	w.plane = buffer.Resize(w.plane, len(values))
	for p := range planes {
		plane, shift := w.plane[:len(w.reduced)], uint(8*p)&63
		for i, u := range w.reduced {
			plane[i] = byte(u >> shift)
		}
		dst = w.pages.append(dst, plane)
	}
	return dst
}

// reduce applies a transform, and returns the union of the results' bits.
func reduce(out []uint64, values []int64, transform int, base int64, divisor exactDivisor) (all uint64) {
	out = out[:len(values)]
	if transform == fromMinimum {
		for i, v := range values {
			u := uint64(divisor.divide(v - base))
			out[i], all = u, all|u
		}
		return all
	}
	for i, v := range values {
		u := zigzag(divisor.divide(v - base))
		out[i], all, base = u, all|u, v
	}
	return all
}

// exactDivisor divides its multiples with a shift and a multiplication (Granlund and Montgomery, 1994, section 9).
type exactDivisor struct {
	shift   uint
	inverse uint64 // of the odd part, modulo 2^64
	limit   uint64 // the greatest quotient
}

func newExactDivisor(d int64) exactDivisor {
	shift := uint(bits.TrailingZeros64(uint64(d)))
	odd := uint64(d) >> shift
	inverse := odd
	for range 5 { // each of Newton's steps doubles the correct bits, of which there are 3 at first
		inverse *= 2 - odd*inverse
	}
	return exactDivisor{shift, inverse, math.MaxUint64 / uint64(d)}
}

func (d exactDivisor) divide(multiple int64) int64 {
	return multiple >> (d.shift & 63) * int64(d.inverse)
}

func (d exactDivisor) divides(n uint64) bool {
	return bits.RotateLeft64(n*d.inverse, -int(d.shift)) <= d.limit
}

// commonDivisor returns the greatest one of the values' differences from the least, which must not overflow or all be 0.
func commonDivisor(values []int64, least, greatest int64) int64 {
	divisor := greatest - least
	exact := newExactDivisor(divisor)
	for i := 0; i < len(values) && divisor > 1; i++ {
		if d := values[i] - least; !exact.divides(uint64(d)) {
			for d != 0 {
				divisor, d = d, divisor%d
			}
			exact = newExactDivisor(divisor)
		}
	}
	return divisor
}

// fastRange is the range up to which a fast writer spends planes on fromMinimum, whose values can be decoded in any order.
const fastRange = 1 << 24

// chooseTransform picks the transform that leaves fewer significant bits.
func chooseTransform(values []int64, fast bool) (transform int, base, divisor int64) {
	least, greatest := bounds(values)
	if greatest-least <= 0 { // all are equal, or the differences overflow and could not be divided
		return fromMinimum, least, 1
	}
	if divisor = commonDivisor(values, least, greatest); fast && (greatest-least)/divisor < fastRange {
		return fromMinimum, least, divisor
	}
	var bitsFromMinimum, bitsFromPrevious int
	previous := values[0]
	for _, v := range values {
		bitsFromMinimum += bits.Len64(uint64(v - least))
		bitsFromPrevious += bits.Len64(zigzag(v - previous))
		previous = v
	}
	if bitsFromPrevious+len(values) < bitsFromMinimum {
		return fromPrevious, values[0], divisor
	}
	return fromMinimum, least, divisor
}

// bounds returns the least and the greatest of some values. Without any, the least is above the greatest.
func bounds(values []int64) (least, greatest int64) {
	least, greatest = math.MaxInt64, math.MinInt64
	for _, v := range values {
		least, greatest = min(least, v), max(greatest, v)
	}
	return least, greatest
}

// intReader decodes what an intWriter wrote.
type intReader struct {
	pages  pageReader
	planes []byte
}

// readInts fills out. Values that do not fit T are truncated.
func readInts[T int32 | int64](r *intReader, in *input, out []T) {
	n := len(out)
	if n == 0 {
		return
	}
	transform, base, divisor, planes := in.count(transforms-1), T(in.varint()), T(in.varint()), in.count(8)
	r.planes = buffer.Resize(r.planes, planes*n)
	all := r.planes
	if planes == 1 {
		all = r.pages.view(in, all)
	} else {
		for p := range planes {
			r.pages.read(in, all[p*n:][:n], nil)
		}
	}
	if in.bad {
		return
	}
	if transform == fromMinimum {
		joinPlanes(out, all, base, divisor)
		return
	}
	joinPlanes(out, all, 0, 1)
	for i, u := range out {
		base += T(unzigzag(uint64(u))) * divisor
		out[i] = base
	}
}

// readSomeInts is readInts, except that it may set only the given rows of out, which must be distinct.
func readSomeInts[T int32 | int64](r *intReader, in *input, rows []int32, out []T) {
	if peek := *in; len(out) == 0 || peek.count(transforms-1) != fromMinimum {
		readInts(r, in, out)
		return
	}
	_, base, factor, planes := in.count(transforms-1), T(in.varint()), T(in.varint()), in.count(8)
	for _, row := range rows {
		out[row] = base
	}
	for r.planes = buffer.Resize(r.planes, len(out)); planes > 0; planes, factor = planes-1, factor<<8 {
		plane := r.pages.view(in, r.planes)
		for _, row := range rows {
			out[row] += factor * T(plane[row])
		}
	}
}

// joinPlanes sets each element of out to base plus factor times the number that the planes spell.
func joinPlanes[T int32 | int64](out []T, planes []byte, base, factor T) {
	n := len(out)
	if len(planes) == 0 {
		buffer.Fill(out, base)
		return
	}
	done := joinVectors(out, planes, base, factor)
	out = out[done:]
	for i, b := range planes[done:n] {
		out[i] = base + factor*T(b)
	}
	for factor, planes = factor<<8, planes[n:]; len(planes) > 0; factor, planes = factor<<8, planes[n:] {
		for i, b := range planes[done:n] {
			out[i] += factor * T(b)
		}
	}
}

// highestCode returns the greatest of some codes, as unsigned numbers.
func highestCode(codes []int32) uint32 {
	highest, done := highestOfVectors(codes)
	for _, code := range codes[done:] {
		highest = max(highest, uint32(code))
	}
	return highest
}
