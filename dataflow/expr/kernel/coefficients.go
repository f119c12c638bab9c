package kernel

import (
	"math"

	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// CoefficientFunc is a fast path for a NUMERIC result. It stores a 64-bit coefficient for each row in out, and returns their
// common scale, which is at most number.MaxSmallScale. It returns false to fall back to the kernel, and must not change c.
type CoefficientFunc func(c *Call, out []int64) (scale int, ok bool)

// WithCoefficients adds a fast path to a function that returns NUMERIC.
func WithCoefficients(im Impl, make func() CoefficientFunc) Impl {
	im.coefficients = make
	return im
}

// evalCoefficients gives the results as coefficients, or as text; c has its arguments.
func (c *Call) evalCoefficients(mask int) (v Vector, ok bool) {
	for i := range c.Args {
		c.parseArgument(i)
	}
	c.coefs.Type = record.BigInt
	c.coefs.Resize(c.N)
	scale, ok := c.coefficients(c, c.coefs.Ints)
	if !ok {
		return Vector{}, false
	}
	if c.inCoefficients {
		c.coefs.Scale, c.coefs.Validity = uint8(scale), c.Out.Validity
		return Vector{Col: &c.coefs, Mask: mask}, true
	}
	if !c.errs.Fits(c.N * number.MaxSmallBytes) {
		return Vector{}, false
	}
	c.Out.Bytes = number.AppendSmalls(c.Out.Bytes, c.Out.Offsets[1:], c.coefs.Ints, scale, c.Out.Validity)
	c.Account(len(c.Out.Bytes))
	return Vector{Col: &c.Out, Mask: mask}, true
}

// parseArgument replaces a NUMERIC argument with its coefficients if they have one scale. The kernel would parse the text anyway.
func (c *Call) parseArgument(i int) {
	text := c.Args[i].Col
	if text.Type != record.Numeric || c.Args[i].Scalar() || c.parsed == nil {
		return
	}
	out, scale := &c.parsed[i], -1
	out.Type = record.BigInt
	out.Resize(c.N)
	for row := range c.N {
		if text.Null(row) {
			out.Ints[row] = 0
			continue
		}
		coef, own, ok := number.ParseSmall(text.At(row))
		if !ok || own != scale && scale >= 0 {
			return
		}
		out.Ints[row], scale = coef, own
	}
	out.Scale, out.Validity = uint8(max(scale, 0)), text.Validity
	c.Args[i].Col = out
}

// SameScale returns the coefficients of two arguments at a common scale, and their row masks. It rescales only a scalar, and
// returns false if that is not sufficient.
func SameScale(x, y *Numerics) (a, b []int64, am, bm int, ok bool) {
	a, am = x.Coefficients()
	b, bm = y.Coefficients()
	if a == nil || b == nil {
		return nil, nil, 0, 0, false
	}
	if x.scale < y.scale {
		ok = x.rescale(&a, am, y.scale)
	} else {
		ok = y.rescale(&b, bm, x.scale)
	}
	return a, b, am, bm, ok
}

// rescale gives the coefficient of n, in of, a larger scale, or the same.
func (n *Numerics) rescale(of *[]int64, mask, scale int) bool {
	if n.scale == scale {
		return true
	}
	times := int64(number.Pow10[scale-n.scale])
	if v := (*of)[0]; mask != 0 || v > math.MaxInt64/times || v < -math.MaxInt64/times {
		return false
	}
	n.one[0] = (*of)[0] * times
	*of = n.one[:]
	return true
}
