package columnar

import (
	"encoding/binary"
	"math/bits"
	"slices"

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
	transform, base, divisor := chooseTransform(values)
	w.reduced = buffer.Resize(w.reduced, len(values))
	all, previous := uint64(0), base
	for i, v := range values {
		difference := v - previous
		if divisor > 1 {
			difference /= divisor
		}
		u := uint64(difference)
		if transform == fromPrevious {
			u, previous = zigzag(difference), v
		}
		w.reduced[i] = u
		all |= u
	}
	planes := (bits.Len64(all) + 7) / 8
	dst = binary.AppendVarint(binary.AppendVarint(appendCount(dst, transform), base), divisor)
	dst = appendCount(dst, planes)
	w.plane = buffer.Resize(w.plane, len(values))
	for p := range planes {
		for i, u := range w.reduced {
			w.plane[i] = byte(u >> (8 * p))
		}
		dst = w.pages.append(dst, w.plane)
	}
	return dst
}

// chooseTransform picks the transform that leaves fewer significant bits.
func chooseTransform(values []int64) (transform int, base, divisor int64) {
	least, greatest := slices.Min(values), slices.Max(values)
	if greatest-least < 0 { // the differences overflow, and could not be divided
		return fromMinimum, least, 1
	}
	var bitsFromMinimum, bitsFromPrevious int
	previous := values[0]
	for _, v := range values {
		bitsFromMinimum += bits.Len64(uint64(v - least))
		bitsFromPrevious += bits.Len64(zigzag(v - previous))
		previous = v
		for d := v - least; divisor != 1 && d != 0; {
			divisor, d = d, divisor%d
		}
	}
	if divisor = max(divisor, 1); bitsFromPrevious+len(values) < bitsFromMinimum {
		return fromPrevious, values[0], divisor
	}
	return fromMinimum, least, divisor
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
	for p := range planes {
		r.pages.read(in, r.planes[p*n:][:n], nil)
	}
	if in.bad {
		return
	}
	if transform == fromMinimum {
		joinPlanes(out, r.planes, base, divisor)
		return
	}
	joinPlanes(out, r.planes, 0, 1)
	for i, u := range out {
		base += T(unzigzag(uint64(u))) * divisor
		out[i] = base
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
