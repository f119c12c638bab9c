package mathfn

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
)

const radiansPerDegree = 0.0174532925199432957692

var (
	errComplexPower = fault.SQL(fault.Invalid, "2201F", "a negative number raised to a non-integer power yields a complex result")
	errZeroPower    = fault.SQL(fault.Invalid, "2201F", "zero raised to a negative power is undefined")
	errSqrtNegative = fault.SQL(fault.Invalid, "2201F", "cannot take square root of a negative number")
	errLogZero      = fault.SQL(fault.Invalid, "2201E", "cannot take logarithm of zero")
	errLogNegative  = fault.SQL(fault.Invalid, "2201E", "cannot take logarithm of a negative number")
	errInputRange   = fault.SQL(fault.Invalid, "22003", "input is out of range")
)

// floatImpls is arithmetic and mathematics of double precision. As in PostgreSQL, a finite calculation that gives an
// infinity or loses all digits is an error. A product is rounded before it is added to (float64(x*y)), or machines
// with a fused multiply-add would give other results than those without.
var floatImpls = map[string]kernel.Impl{
	"add(double precision, double precision)": {New: func() kernel.Func { return addFloats }},
	"sub(double precision, double precision)": {New: func() kernel.Func { return subFloats }},
	"mul(double precision, double precision)": kernel.Binary(kernel.GetFloat, kernel.GetFloat, kernel.SetFloat, mulFloat),
	"div(double precision, double precision)": kernel.Binary(kernel.GetFloat, kernel.GetFloat, kernel.SetFloat, divFloat),
	"neg(double precision)":                   kernel.Pure(kernel.GetFloat, kernel.SetFloat, func(a float64) float64 { return -a }),
	"abs(double precision)":                   kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Abs),
	"sign(double precision)": kernel.Pure(kernel.GetFloat, kernel.SetFloat, func(a float64) float64 {
		switch {
		case a > 0:
			return 1
		case a < 0:
			return -1
		}
		return 0
	}),
	"ceil(double precision)":  kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Ceil),
	"floor(double precision)": kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Floor),
	"round(double precision)": kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.RoundToEven),
	"trunc(double precision)": kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Trunc),
	"sqrt(double precision)": kernel.Unary(kernel.GetFloat, kernel.SetFloat, func(a float64) (float64, error) {
		if a < 0 {
			return 0, errSqrtNegative
		}
		return math.Sqrt(a), nil
	}),
	"cbrt(double precision)":                    kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Cbrt),
	"power(double precision, double precision)": kernel.Binary(kernel.GetFloat, kernel.GetFloat, kernel.SetFloat, powerFloat),
	"exp(double precision)":                     kernel.Unary(kernel.GetFloat, kernel.SetFloat, expFloat),
	"ln(double precision)":                      kernel.Unary(kernel.GetFloat, kernel.SetFloat, logFloat(number.Log)),
	"log10(double precision)":                   kernel.Unary(kernel.GetFloat, kernel.SetFloat, logFloat(number.Log10)),
	"pi()":                                      kernel.Stateless(func(c *kernel.Call) { buffer.Fill(c.Out.Floats, math.Pi) }),
	"sin(double precision)":                     kernel.Unary(kernel.GetFloat, kernel.SetFloat, angle(math.Sin)),
	"cos(double precision)":                     kernel.Unary(kernel.GetFloat, kernel.SetFloat, angle(math.Cos)),
	"tan(double precision)":                     kernel.Unary(kernel.GetFloat, kernel.SetFloat, angle(math.Tan)),
	"asin(double precision)":                    kernel.Unary(kernel.GetFloat, kernel.SetFloat, within1(math.Asin)),
	"acos(double precision)":                    kernel.Unary(kernel.GetFloat, kernel.SetFloat, within1(math.Acos)),
	"atan(double precision)":                    kernel.Pure(kernel.GetFloat, kernel.SetFloat, math.Atan),
	"atan2(double precision, double precision)": kernel.Binary(kernel.GetFloat, kernel.GetFloat, kernel.SetFloat,
		func(a, b float64) (float64, error) { return math.Atan2(a, b), nil }),
	"radians(double precision)": kernel.Unary(kernel.GetFloat, kernel.SetFloat,
		func(a float64) (float64, error) { return mulFloat(a, radiansPerDegree) }),
	"degrees(double precision)": kernel.Unary(kernel.GetFloat, kernel.SetFloat,
		func(a float64) (float64, error) { return divFloat(a, radiansPerDegree) }),
}

func addFloats(c *kernel.Call) {
	a, b, out := c.Args[0], c.Args[1], c.Out.Floats
	x, y, am, bm := a.Col.Floats, b.Col.Floats, a.Mask, b.Mask
	special := false
	for i := range out {
		s := x[i&am] + y[i&bm]
		out[i] = s
		special = special || s-s != 0
	}
	if special {
		failInfinite(c, a, b)
	}
}

func subFloats(c *kernel.Call) {
	a, b, out := c.Args[0], c.Args[1], c.Out.Floats
	x, y, am, bm := a.Col.Floats, b.Col.Floats, a.Mask, b.Mask
	special := false
	for i := range out {
		s := x[i&am] - y[i&bm]
		out[i] = s
		special = special || s-s != 0
	}
	if special {
		failInfinite(c, a, b)
	}
}

// failInfinite fails the rows, not NULL, at which finite arguments gave an infinity.
func failInfinite(c *kernel.Call, a, b kernel.Vector) {
	for i := range c.N {
		if !c.Null(i) && math.IsInf(c.Out.Floats[i], 0) &&
			!math.IsInf(a.Col.Floats[i&a.Mask], 0) && !math.IsInf(b.Col.Floats[i&b.Mask], 0) {
			c.Fail(i, number.ErrDoubleOverflow)
		}
	}
}

func mulFloat(a, b float64) (float64, error) {
	v := a * b
	switch {
	case math.IsInf(v, 0) && !math.IsInf(a, 0) && !math.IsInf(b, 0):
		return 0, number.ErrDoubleOverflow
	case v == 0 && a != 0 && b != 0:
		return 0, number.ErrDoubleUnderflow
	}
	return v, nil
}

func divFloat(a, b float64) (float64, error) {
	if b == 0 && a == a {
		return 0, number.ErrDivisionByZero
	}
	v := a / b
	switch {
	case math.IsInf(v, 0) && !math.IsInf(a, 0):
		return 0, number.ErrDoubleOverflow
	case v == 0 && a != 0 && !math.IsInf(b, 0):
		return 0, number.ErrDoubleUnderflow
	}
	return v, nil
}

func powerFloat(a, b float64) (float64, error) {
	switch {
	case a != a:
		if b == 0 {
			return 1, nil
		}
		return a, nil
	case b != b:
		if a == 1 {
			return 1, nil
		}
		return b, nil
	case a == 0 && b < 0:
		return 0, errZeroPower
	case a < 0 && math.Floor(b) != b:
		return 0, errComplexPower
	}
	v := number.Pow(a, b)
	if math.IsInf(a, 0) || math.IsInf(b, 0) {
		return v, nil
	}
	switch {
	case math.IsInf(v, 0):
		return 0, number.ErrDoubleOverflow
	case v == 0 && a != 0:
		return 0, number.ErrDoubleUnderflow
	}
	return v, nil
}

func expFloat(a float64) (float64, error) {
	v := number.Exp(a)
	switch {
	case math.IsInf(a, 0) || a != a:
		return v, nil
	case math.IsInf(v, 0):
		return 0, number.ErrDoubleOverflow
	case v == 0:
		return 0, number.ErrDoubleUnderflow
	}
	return v, nil
}

func logFloat(f func(float64) float64) func(float64) (float64, error) {
	return func(a float64) (float64, error) {
		switch {
		case a == 0:
			return 0, errLogZero
		case a < 0:
			return 0, errLogNegative
		}
		return f(a), nil
	}
}

func angle(f func(float64) float64) func(float64) (float64, error) {
	return func(a float64) (float64, error) {
		if math.IsInf(a, 0) {
			return 0, errInputRange
		}
		return f(a), nil
	}
}

func within1(f func(float64) float64) func(float64) (float64, error) {
	return func(a float64) (float64, error) {
		if a < -1 || a > 1 {
			return 0, errInputRange
		}
		return f(a), nil
	}
}
