package columnar

import (
	"math"

	"github.com/millrace/millrace/internal/buffer"
)

// Most doubles were written as short decimals. They are stored as integers that a power of ten divides, as in ALP (Afroozeh et al.,
// 2023). Values that do not survive this, such as NaN, are exceptions. If there are many, all values are stored as their bits.
//
//	scale, integers; with a scale other than asBits: number of exceptions, their rows, their bits

var powersOfTen = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12}

const (
	asBits = len(powersOfTen)
	// scaleSamples is how many values decide the scale.
	scaleSamples = 128
)

// scaled returns v as an integer of a scale, and whether that restores all its bits.
func scaled(v float64, scale int) (int64, bool) {
	rounded := math.Round(v * powersOfTen[scale])
	if !(math.Abs(rounded) < 1<<53) {
		return 0, false
	}
	i := int64(rounded)
	return i, math.Float64bits(float64(i)/powersOfTen[scale]) == math.Float64bits(v)
}

// chooseScale returns the lowest scale that fits nearly all of a sample, or asBits.
func chooseScale(values []float64) int {
	stride := len(values)/scaleSamples + 1
	for scale := range powersOfTen {
		samples, exceptions := 0, 0
		for i := 0; i < len(values); i += stride {
			samples++
			if _, ok := scaled(values[i], scale); !ok {
				exceptions++
			}
		}
		if exceptions <= samples/32 {
			return scale
		}
	}
	return asBits
}

func (w *valueWriter) appendFloats(dst []byte, values []float64) []byte {
	scale := chooseScale(values)
	w.numbers = buffer.Resize(w.numbers, len(values))
	var rows, exceptions []int64
	var previous int64
	for i, v := range values {
		if scale == asBits {
			previous = int64(math.Float64bits(v))
		} else if number, ok := scaled(v, scale); ok {
			previous = number
		} else {
			rows, exceptions = append(rows, int64(i)), append(exceptions, int64(math.Float64bits(v)))
		}
		w.numbers[i] = previous
	}
	if dst = w.ints.append(appendCount(dst, scale), w.numbers); scale == asBits {
		return dst
	}
	return w.ints.append(w.ints.append(appendCount(dst, len(rows)), rows), exceptions)
}

func (r *valueReader) readFloats(in *input, out []float64) {
	scale := in.count(asBits)
	numbers := r.readNumbers(in, len(out))
	if scale == asBits {
		for i, v := range numbers {
			out[i] = math.Float64frombits(uint64(v))
		}
		return
	}
	divisor := powersOfTen[scale]
	for i, v := range numbers {
		out[i] = float64(v) / divisor
	}
	rows := make([]int64, in.count(len(out)))
	readInts(&r.ints, in, rows)
	for i, v := range r.readNumbers(in, len(rows)) {
		if uint64(rows[i]) >= uint64(len(out)) {
			in.fail()
			return
		}
		out[rows[i]] = math.Float64frombits(uint64(v))
	}
}
