package series

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
)

// A sequence of integers is stored as the deviations of its steps from a typical step, in Rice codes. Regular times and steady values therefore
// take no space. Arithmetic wraps around, so every value survives.
//
//	first value; unless all are equal: typical step; unless all steps are equal: divisor, Rice parameter, codes

// A code whose quotient reaches longQuotient has the deviation's length and bits instead.
const longQuotient = 12

// appendInts encodes 1 to maxSamples values. The reader must know their number, and where the encoding ends.
func appendInts(dst []byte, values []int64) []byte {
	dst = binary.AppendVarint(dst, values[0])
	var space [maxSamples]int64
	steps := space[:len(values)-1]
	for i := range steps {
		steps[i] = values[i+1] - values[i]
	}
	typical, divisor := approximateMedian(steps), uint64(0)
	for i := range steps {
		steps[i] -= typical
		for size := uint64(max(steps[i], -steps[i])); divisor != 1 && size != 0; {
			divisor, size = size, divisor%size
		}
	}
	if typical != 0 || divisor != 0 {
		dst = binary.AppendVarint(dst, typical)
	}
	if divisor == 0 {
		return dst
	}
	length := len(steps) / 5 // rounds the mean length to the best parameter for a geometric distribution
	for i := range steps {
		if divisor > 1 {
			steps[i] /= int64(divisor)
		}
		length += bits.Len64(zigzag(steps[i]))
	}
	k := min(length/len(steps), 63)
	w := bitWriter{dst: appendCount(binary.AppendUvarint(dst, divisor), k)}
	for _, step := range steps {
		w.rice(zigzag(step), uint(k))
	}
	return w.finish()
}

func approximateMedian(values []int64) int64 {
	var space [15]int64
	some := space[:min(len(values), len(space))]
	for i := range some {
		some[i] = values[i*len(values)/len(some)]
	}
	slices.Sort(some)
	return space[len(some)/2]
}

// readInts decodes the first len(out) values.
func readInts(encoded []byte, out []int64) error {
	in := input{rest: encoded}
	value, typical := in.varint(), int64(0)
	if len(in.rest) > 0 {
		typical = in.varint()
	}
	if len(in.rest) == 0 || len(out) == 0 {
		for i := range out {
			out[i] = value + int64(i)*typical
		}
		return in.err()
	}
	divisor, k := int64(in.uvarint()), uint(in.count(63))
	r := bitReader{src: in.rest}
	out[0] = value
	for i := range out[1:] {
		value += typical + divisor*unzigzag(r.rice(k))
		out[i+1] = value
	}
	if r.at > 8*uint(len(r.src)) {
		return errDamaged
	}
	return in.err()
}

// bitWriter writes the low bits of each byte first.
type bitWriter struct {
	dst     []byte
	pending uint64
	n       uint
}

// write writes a value that has at most n bits.
func (w *bitWriter) write(v uint64, n uint) {
	if w.pending |= v << w.n; w.n+n >= 64 {
		w.dst, w.pending = binary.LittleEndian.AppendUint64(w.dst, w.pending), v>>(64-w.n)
	}
	w.n = (w.n + n) % 64
}

func (w *bitWriter) rice(u uint64, k uint) {
	if q := u >> k; q < longQuotient {
		w.write(1<<q, uint(q)+1)
		w.write(u&(1<<k-1), k)
		return
	}
	n := uint(bits.Len64(u))
	w.write(uint64(n-1)<<longQuotient, longQuotient+6)
	w.write(u, n)
}

func (w *bitWriter) finish() []byte {
	return binary.LittleEndian.AppendUint64(w.dst, w.pending)[:len(w.dst)+int(w.n+7)/8]
}

// bitReader reads zeros beyond the end.
type bitReader struct {
	src []byte
	at  uint
}

// peek returns the next 56 bits or more.
func (r *bitReader) peek() uint64 {
	if i := r.at / 8; i+8 <= uint(len(r.src)) {
		return binary.LittleEndian.Uint64(r.src[i:]) >> (r.at % 8)
	}
	var last [8]byte
	copy(last[:], r.src[min(r.at/8, uint(len(r.src))):])
	return binary.LittleEndian.Uint64(last[:]) >> (r.at % 8)
}

func (r *bitReader) read(n uint) uint64 {
	if n > 56 {
		return r.read(32) | r.read(n-32)<<32
	}
	v := r.peek() & (1<<n - 1)
	r.at += n
	return v
}

func (r *bitReader) rice(k uint) uint64 {
	next := r.peek()
	switch q := uint(bits.TrailingZeros64(next)); {
	case q >= longQuotient:
		r.at += longQuotient
		return r.read(uint(r.read(6)) + 1)
	case k > 56-longQuotient:
		r.at += q + 1
		return uint64(q)<<k | r.read(k)
	default:
		r.at += q + 1 + k
		return uint64(q)<<k | next>>(q+1)&(1<<k-1)
	}
}

// Most values are short decimals, and are stored as integers with a scale. Others, such as staleness markers, are exceptions. If there are many, all
// values are stored as their bits.
//
//	scale + scales × number of exceptions, the position and bits of each exception, integers

var powersOfTen = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

const (
	asBits = len(powersOfTen)
	scales = asBits + 1
)

// toDecimal returns the lowest scale from `least` on at which an integer restores all bits of a value, and that integer. The scale may be asBits.
func toDecimal(v float64, least int) (digits int64, scale int) {
	for scale = least; scale < asBits; scale++ {
		rounded := math.RoundToEven(v * powersOfTen[scale])
		if !(math.Abs(rounded) < 1<<53) {
			break
		}
		if digits = int64(rounded); math.Float64bits(fromDecimal(digits, scale)) == math.Float64bits(v) {
			return digits, scale
		}
	}
	return int64(math.Float64bits(v)), asBits
}

func fromDecimal(digits int64, scale int) float64 {
	if scale == asBits {
		return math.Float64frombits(uint64(digits))
	}
	return float64(digits) / powersOfTen[scale]
}

// appendFloats is like appendInts. scale is the one to try.
func appendFloats(dst []byte, values []float64, scale int) []byte {
	var space [maxSamples]int64
	var exceptions []byte
	count, previous := 0, int64(0)
	for i, v := range values {
		if digits, needed := toDecimal(v, scale); needed == scale {
			previous = digits
		} else if count++; count > len(values)/4 {
			return appendFloats(dst, values, asBits)
		} else {
			exceptions = binary.AppendUvarint(appendCount(exceptions, i), math.Float64bits(v))
		}
		space[i] = previous
	}
	return appendInts(append(appendCount(dst, scale+scales*count), exceptions...), space[:len(values)])
}

// readFloats is like readInts. space must be as long as out.
func readFloats(encoded []byte, out []float64, space []int64) error {
	in := input{rest: encoded}
	head := in.count(scales * maxSamples)
	exceptions := in
	for range 2 * (head / scales) {
		in.uvarint()
	}
	err := readInts(in.rest, space)
	for i, digits := range space {
		out[i] = fromDecimal(digits, head%scales)
	}
	for range head / scales {
		if i, v := exceptions.uvarint(), exceptions.uvarint(); i < uint64(len(out)) {
			out[i] = math.Float64frombits(v)
		}
	}
	return err
}
