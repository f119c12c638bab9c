package geofn

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// distanceImpls are pgvector's distances. Each product is converted before it is added, so that no processor fuses the two operations.
var distanceImpls = map[string]kernel.Impl{
	"l2_distance(double precision[], double precision[])": ofVectors(func(a, b []float64) float64 {
		sum := 0.0
		for i := range a {
			sum += float64((a[i] - b[i]) * (a[i] - b[i]))
		}
		return math.Sqrt(sum)
	}),
	"cosine_distance(double precision[], double precision[])": ofVectors(func(a, b []float64) float64 {
		norms := math.Sqrt(innerProduct(a, a) * innerProduct(b, b))
		if norms == 0 {
			return math.NaN()
		}
		return 1 - max(-1, min(innerProduct(a, b)/norms, 1))
	}),
	"inner_product(double precision[], double precision[])": ofVectors(innerProduct),
}

func innerProduct(a, b []float64) (sum float64) {
	for i := range a {
		sum += float64(a[i] * b[i])
	}
	return sum
}

// ofVectors implements a function of two vectors of the same length.
func ofVectors(f func(a, b []float64) float64) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		x, y := record.NewColumn(record.Double, 0), record.NewColumn(record.Double, 0)
		return kernel.BinaryFunc(kernel.GetBytes, kernel.GetBytes, kernel.SetFloat, func(a, b []byte) (float64, error) {
			if err := decodeVector(a, &x); err != nil {
				return 0, err
			}
			if err := decodeVector(b, &y); err != nil {
				return 0, err
			}
			if x.N != y.N {
				return 0, fault.SQL(fault.Invalid, "22000", "different vector dimensions %d and %d", x.N, y.N)
			}
			return f(x.Floats[:x.N], y.Floats[:y.N]), nil
		})
	}}
}

// decodeVector replaces the values of elems with those of an array. It accepts the arrays that pgvector can cast to a vector, whose range also rules out overflow.
func decodeVector(array []byte, elems *record.Column) error {
	elems.Reset()
	if err := record.DecodeArray(array, elems); err != nil {
		return err
	}
	if dims, err := record.ArrayDims(array); err != nil || len(dims) > 1 || elems.N == 0 {
		return fault.SQL(fault.Invalid, "22000", "a vector must be a one-dimensional array with at least one element")
	}
	for i, v := range elems.Floats[:elems.N] {
		if elems.Null(i) {
			return fault.SQL(fault.Invalid, "22004", "a vector cannot contain NULL")
		}
		if !(math.Abs(v) <= math.MaxFloat32) {
			return fault.SQL(fault.Invalid, "22000", "the elements of a vector must be finite numbers in the range of type real")
		}
	}
	return nil
}
