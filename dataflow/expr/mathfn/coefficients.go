package mathfn

import (
	"math"
	"math/bits"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
)

// magnitudeBits returns a number n such that no value's magnitude exceeds 2^n.
func magnitudeBits(values []int64) int {
	all := int64(0)
	for _, v := range values {
		all |= v ^ v>>63
	}
	return bits.Len64(uint64(all))
}

// mulCoefficients is a*b.
func mulCoefficients() kernel.CoefficientFunc {
	return func(c *kernel.Call, out []int64) (scale int, ok bool) {
		x, y := kernel.NewNumerics(c.Args[0]), kernel.NewNumerics(c.Args[1])
		a, am := x.Coefficients()
		b, bm := y.Coefficients()
		if a == nil || b == nil || x.Scale()+y.Scale() > number.MaxSmallScale {
			return 0, false
		}
		if magnitudeBits(a)+magnitudeBits(b) < 63 {
			for i := range out {
				out[i] = a[i&am] * b[i&bm]
			}
			return x.Scale() + y.Scale(), true
		}
		over := int64(0) // not 0 if a product takes more than 64 bits
		for i := range out {
			p := number.Mul64(a[i&am], b[i&bm])
			out[i] = int64(p.Lo)
			over |= p.Hi ^ out[i]>>63
		}
		return x.Scale() + y.Scale(), over == 0
	}
}

// addCoefficients is a+b, or a-b if neg.
func addCoefficients(neg bool) func() kernel.CoefficientFunc {
	return func() kernel.CoefficientFunc {
		return func(c *kernel.Call, out []int64) (scale int, ok bool) {
			x, y := kernel.NewNumerics(c.Args[0]), kernel.NewNumerics(c.Args[1])
			a, am := x.Coefficients()
			b, bm := y.Coefficients()
			if a == nil || b == nil {
				return 0, false
			}
			scale = max(x.Scale(), y.Scale())
			timesA, timesB := int64(number.Pow10[scale-x.Scale()]), int64(number.Pow10[scale-y.Scale()])
			if neg {
				timesB = -timesB
			}
			if max(magnitudeBits(a)+magnitudeBits([]int64{timesA}), magnitudeBits(b)+magnitudeBits([]int64{timesB})) < 62 {
				for i := range out {
					out[i] = a[i&am]*timesA + b[i&bm]*timesB
				}
				return scale, true
			}
			over := int64(0)
			for i := range out {
				sum := number.Mul64(a[i&am], timesA).Add(number.Mul64(b[i&bm], timesB))
				out[i] = int64(sum.Lo)
				over |= sum.Hi ^ out[i]>>63
			}
			return scale, over == 0
		}
	}
}

// addNumerics is a+b, or a-b if neg.
func addNumerics(neg bool) kernel.Func {
	return func(c *kernel.Call) {
		x, y := kernel.NewNumerics(c.Args[0]), kernel.NewNumerics(c.Args[1])
		for i := range c.N {
			if c.Null(i) {
				c.Out.Offsets[i+1] = int32(len(c.Out.Bytes))
				continue
			}
			mark := len(c.Out.Bytes)
			if ac, as, ok := x.At(i); ok {
				if bc, bs, ok := y.At(i); ok && bc != math.MinInt64 {
					if neg {
						bc = -bc
					}
					if sum, scale, ok := number.AddSmall(ac, as, bc, bs); ok {
						c.EndBytes(i, mark, number.AppendSmall(c.Out.Bytes, sum, scale), nil)
						continue
					}
				}
			}
			b, err := number.AddNumeric(c.Out.Bytes, x.Bytes(i), y.Bytes(i), neg)
			c.EndBytes(i, mark, b, err)
		}
	}
}

// mulNumerics is a*b.
func mulNumerics(c *kernel.Call) {
	x, y := kernel.NewNumerics(c.Args[0]), kernel.NewNumerics(c.Args[1])
	for i := range c.N {
		if c.Null(i) {
			c.Out.Offsets[i+1] = int32(len(c.Out.Bytes))
			continue
		}
		mark := len(c.Out.Bytes)
		if ac, as, ok := x.At(i); ok {
			if bc, bs, ok := y.At(i); ok {
				hi, lo, neg := number.Mul64(ac, bc).Abs()
				c.EndBytes(i, mark, number.AppendScaled(c.Out.Bytes, hi, lo, as+bs, neg), nil)
				continue
			}
		}
		b, err := number.MulNumeric(c.Out.Bytes, x.Bytes(i), y.Bytes(i))
		c.EndBytes(i, mark, b, err)
	}
}
