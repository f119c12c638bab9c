package mathfn

import (
	"math"
	"math/big"

	"github.com/cockroachdb/apd/v3"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errFactorialNegative = fault.SQL(fault.Invalid, "22003", "factorial of a negative number is undefined")
	errNumericPrecision  = fault.SQL(fault.Invalid, "22023", "NUMERIC precision must be between 1 and 1000, and its scale between -1000 and 1000")
)

// logarithmImpls is exponents and logarithms of numeric, with the scales that PostgreSQL gives them, and what else it has for numeric
// alone.
var logarithmImpls = map[string]kernel.Impl{
	"exp(numeric)": kernel.UnaryBytes(kernel.GetBytes, expNumeric),
	"ln(numeric)":  kernel.UnaryBytes(kernel.GetBytes, lnNumeric),
	"log10(numeric)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return logNumeric(dst, []byte("10"), a)
	}),
	"log(numeric, numeric)":       kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, logNumeric),
	"div_trunc(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, divTruncNumeric),
	"gcd(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, func(dst, a, b []byte) ([]byte, error) {
		return divisorNumeric(dst, a, b, false)
	}),
	"lcm(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, func(dst, a, b []byte) ([]byte, error) {
		return divisorNumeric(dst, a, b, true)
	}),
	"scale(numeric)":     scaleCall(func(a []byte) []byte { return a }),
	"min_scale(numeric)": scaleCall(number.CanonicalNumeric),
	"trim_scale(numeric)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return append(dst, number.CanonicalNumeric(a)...), nil
	}),
	"factorial(bigint)":                    kernel.UnaryBytes(kernel.GetInt, factorial),
	"numeric_fit(numeric, bigint, bigint)": kernel.TernaryBytes(kernel.GetBytes, kernel.GetInt, kernel.GetInt, FitNumeric),
}

// scaleCall counts the digits behind the point of what of gives; NaN and the infinities have none.
func scaleCall(of func(a []byte) []byte) kernel.Impl {
	return kernel.Stateless(func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			a := of(kernel.BytesArg(c, 0, i))
			if !number.IsFinite(a) {
				c.SetNull(i)
				continue
			}
			c.Out.Ints[i] = 0
			for k, b := range a {
				if b == '.' {
					c.Out.Ints[i] = int64(len(a) - 1 - k)
				}
			}
		}
	})
}

// maxExponent is how far from zero an exponent makes sense: e^2303 has 1001 digits, and e^-6000 none that are kept.
const (
	maxExponent = 2303
	minExponent = -6000
)

func expNumeric(dst, a []byte) ([]byte, error) {
	switch {
	case record.NumericInfinity(a) < 0:
		return append(dst, '0'), nil
	case !number.IsFinite(a):
		return append(dst, a...), nil
	}
	var x, z apd.Decimal
	number.ParseDecimal(&x, a)
	f, _ := x.Float64()
	digits := f * math.Log10E
	scale := min(max(number.MinSigDigits-int(max(-2000, min(digits, 2000))), number.ScaleOf(&x), 0), number.MaxDisplayScale)
	switch {
	case f >= maxExponent || math.IsInf(f, 1):
		return dst, number.ErrNumericRange
	case f <= minExponent || math.IsInf(f, -1):
		return number.AppendDecimal(dst, &apd.Decimal{Exponent: int32(-scale)})
	}
	ctx := apd.BaseContext.WithPrecision(uint32(max(0, int(digits)) + scale + 10))
	ctx.Rounding = apd.RoundHalfUp
	if _, err := ctx.Exp(&z, &x); err != nil {
		return dst, number.ErrNumericRange
	}
	number.Rescale(&z, scale)
	return number.AppendDecimal(dst, &z)
}

// logWeight estimates the decimal weight of ln(x), by the method of PostgreSQL's estimate_ln_dweight.
func logWeight(x *apd.Decimal) int {
	var low, high apd.Decimal
	low.SetFinite(9, -1)
	high.SetFinite(11, -1)
	if x.Cmp(&low) >= 0 && x.Cmp(&high) <= 0 {
		var one, rest apd.Decimal
		one.SetInt64(1)
		if _, err := apd.BaseContext.Sub(&rest, x, &one); err != nil || rest.IsZero() {
			return 0
		}
		weight, first := number.GroupOfDecimal(&rest)
		return weight*4 + int(math.Log10(float64(first)))
	}
	return int(math.Log10(math.Abs(log10Decimal(x) * math.Ln10)))
}

// checkLog refuses what has no logarithm.
func checkLog(x *apd.Decimal) error {
	switch {
	case x.IsZero():
		return errLogZero
	case x.Negative:
		return errLogNegative
	}
	return nil
}

// lnDecimal sets z to ln(x), exact to about digits significant ones.
func lnDecimal(z, x *apd.Decimal, digits int) error {
	ctx := apd.BaseContext.WithPrecision(uint32(digits))
	ctx.Rounding = apd.RoundHalfUp
	_, err := ctx.Ln(z, x)
	return err
}

func lnNumeric(dst, a []byte) ([]byte, error) {
	if number.IsNaN(a) {
		return append(dst, a...), nil
	}
	var x, z apd.Decimal
	number.ParseDecimal(&x, a)
	if err := checkLog(&x); err != nil {
		return dst, err
	}
	if x.Form == apd.Infinite {
		return append(dst, a...), nil
	}
	scale := min(max(number.MinSigDigits-logWeight(&x), number.ScaleOf(&x), 0), number.MaxDisplayScale)
	if err := lnDecimal(&z, &x, scale+int(max(0, x.NumDigits()))+10); err != nil {
		return dst, number.ErrNumericRange
	}
	number.Rescale(&z, scale)
	return number.AppendDecimal(dst, &z)
}

// logNumeric is the logarithm of a to a base.
func logNumeric(dst, base, a []byte) ([]byte, error) {
	if number.IsNaN(base) || number.IsNaN(a) {
		return append(dst, "NaN"...), nil
	}
	var b, x, lb, lx apd.Decimal
	number.ParseDecimal(&b, base)
	number.ParseDecimal(&x, a)
	for _, d := range []*apd.Decimal{&b, &x} {
		if err := checkLog(d); err != nil {
			return dst, err
		}
	}
	switch {
	case b.Form == apd.Infinite && x.Form == apd.Infinite:
		return append(dst, "NaN"...), nil
	case b.Form == apd.Infinite:
		return append(dst, '0'), nil
	case x.Form == apd.Infinite:
		return append(dst, a...), nil
	}
	scale := min(max(number.MinSigDigits-(logWeight(&x)-logWeight(&b)), number.ScaleOf(&b), number.ScaleOf(&x), 0), number.MaxDisplayScale)
	digits := scale + int(max(b.NumDigits(), x.NumDigits())) + 20
	if lnDecimal(&lb, &b, digits) != nil || lnDecimal(&lx, &x, digits) != nil {
		return dst, number.ErrNumericRange
	}
	if lb.IsZero() {
		return dst, number.ErrDivisionByZero
	}
	number.QuoDecimal(&x, &lx, &lb, scale)
	return number.AppendDecimal(dst, &x)
}

// divTruncNumeric is div(): the quotient without its fraction.
func divTruncNumeric(dst, a, b []byte) ([]byte, error) {
	if out, done, err := number.DivInfinite(dst, a, b); done {
		return out, err
	}
	return divided(dst, a, b, func(x, y *apd.Decimal) {
		x.Coeff.Quo(&x.Coeff, &y.Coeff)
		x.Negative, x.Exponent = x.Negative != y.Negative, 0
	})
}

// divisorNumeric is gcd, or lcm.
func divisorNumeric(dst, a, b []byte, multiple bool) ([]byte, error) {
	if !number.IsFinite(a) || !number.IsFinite(b) {
		return append(dst, "NaN"...), nil
	}
	var x, y, z apd.Decimal
	number.ParseDecimal(&x, a)
	number.ParseDecimal(&y, b)
	scale := max(number.ScaleOf(&x), number.ScaleOf(&y))
	number.Rescale(&x, scale)
	number.Rescale(&y, scale)
	z.Exponent = int32(-scale)
	switch {
	case multiple && (x.IsZero() || y.IsZero()):
	case x.IsZero():
		z.Coeff.Set(&y.Coeff)
	case y.IsZero():
		z.Coeff.Set(&x.Coeff)
	default:
		z.Coeff.GCD(nil, nil, &x.Coeff, &y.Coeff)
		if multiple {
			z.Coeff.Quo(&x.Coeff, &z.Coeff)
			z.Coeff.Mul(&z.Coeff, &y.Coeff)
		}
	}
	return number.AppendDecimal(dst, &z)
}

// maxFactorial is the greatest number whose factorial is a NUMERIC, of record.MaxNumericDigits.
const maxFactorial = 449

func factorial(dst []byte, n int64) ([]byte, error) {
	switch {
	case n < 0:
		return dst, errFactorialNegative
	case n > maxFactorial:
		return dst, number.ErrNumericRange
	case n < 2:
		return append(dst, '1'), nil
	}
	var z big.Int
	z.MulRange(2, n)
	return z.Append(dst, 10), nil
}

// FitNumeric appends the cast of a to NUMERIC(precision, scale).
func FitNumeric(dst, a []byte, precision, scale int64) ([]byte, error) {
	if precision < 1 || precision > 1000 || scale < -1000 || scale > 1000 {
		return dst, errNumericPrecision
	}
	return record.AppendRounded(dst, a, int(precision), int(scale))
}
