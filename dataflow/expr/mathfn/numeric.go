package mathfn

import (
	"bytes"
	"math"

	"github.com/cockroachdb/apd/v3"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// numericImpls is arithmetic and mathematics of numeric.
var numericImpls = map[string]kernel.Impl{
	"add(numeric, numeric)": kernel.WithCoefficients(kernel.Impl{New: func() kernel.Func { return addNumerics(false) }, AcceptsCoefficients: true}, addCoefficients(false)),
	"sub(numeric, numeric)": kernel.WithCoefficients(kernel.Impl{New: func() kernel.Func { return addNumerics(true) }, AcceptsCoefficients: true}, addCoefficients(true)),
	"mul(numeric, numeric)": kernel.WithCoefficients(kernel.Impl{New: func() kernel.Func { return mulNumerics }, AcceptsCoefficients: true}, mulCoefficients),
	"div(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, number.DivNumeric),
	"mod(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, ModNumeric),
	"neg(numeric)":          kernel.UnaryBytes(kernel.GetBytes, NegNumeric),
	"abs(numeric)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		if a[0] == '-' {
			a = a[1:]
		}
		return append(dst, a...), nil
	}),
	"sign(numeric)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		switch {
		case number.IsNaN(a):
			return append(dst, a...), nil
		case a[0] == '-':
			return append(dst, "-1"...), nil
		case number.IsZero(a):
			return append(dst, '0'), nil
		}
		return append(dst, '1'), nil
	}),
	"ceil(numeric)":           kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return WholeNumeric(dst, a, false) }),
	"floor(numeric)":          kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return WholeNumeric(dst, a, true) }),
	"round(numeric)":          kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return RoundNumeric(dst, a, 0) }),
	"round(numeric, bigint)":  kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, RoundNumeric),
	"trunc(numeric)":          kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return TruncNumeric(dst, a, 0) }),
	"trunc(numeric, bigint)":  kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, TruncNumeric),
	"sqrt(numeric)":           kernel.UnaryBytes(kernel.GetBytes, sqrtNumeric),
	"power(numeric, numeric)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, PowerNumeric),
}

// NegNumeric appends -a.
func NegNumeric(dst, a []byte) ([]byte, error) {
	switch {
	case a[0] == '-':
		a = a[1:]
	case !number.IsNaN(a) && !number.IsZero(a):
		dst = append(dst, '-')
	}
	return append(dst, a...), nil
}

// ModNumeric appends the remainder of a divided by b.
func ModNumeric(dst, a, b []byte) ([]byte, error) {
	switch {
	case number.IsNaN(a) || number.IsNaN(b) || record.NumericInfinity(a) != 0 && !number.IsZero(b):
		return append(dst, "NaN"...), nil
	case record.NumericInfinity(b) != 0:
		return append(dst, a...), nil
	}
	return divided(dst, a, b, func(x, y *apd.Decimal) { x.Coeff.Rem(&x.Coeff, &y.Coeff) })
}

// divided appends what divide makes of a and b, which are finite unless b is zero, as numbers of the same scale, in x.
func divided(dst, a, b []byte, divide func(x, y *apd.Decimal)) ([]byte, error) {
	if number.IsZero(b) {
		return dst, number.ErrDivisionByZero
	}
	var x, y apd.Decimal
	number.ParseDecimal(&x, a)
	number.ParseDecimal(&y, b)
	scale := max(number.ScaleOf(&x), number.ScaleOf(&y))
	number.Rescale(&x, scale)
	number.Rescale(&y, scale)
	divide(&x, &y)
	return number.AppendDecimal(dst, &x)
}

// WholeNumeric appends the floor or the ceiling of a.
func WholeNumeric(dst, a []byte, floor bool) ([]byte, error) {
	if !number.IsFinite(a) {
		return append(dst, a...), nil
	}
	var x, whole apd.Decimal
	number.ParseDecimal(&x, a)
	whole.Set(&x)
	number.TruncateDecimal(&whole, 0)
	if whole.Cmp(&x) != 0 && x.Negative == floor {
		whole.Coeff.Add(&whole.Coeff, apd.NewBigInt(1))
	}
	return number.AppendDecimal(dst, &whole)
}

// maxRoundDigits is how far from the point round and trunc reach; there are no digits beyond.
const maxRoundDigits = 2000

// RoundNumeric appends a, rounded to a number of decimal places.
func RoundNumeric(dst, a []byte, digits int64) ([]byte, error) {
	return cutNumeric(dst, a, digits, number.Rescale)
}

// TruncNumeric appends a, truncated to a number of decimal places.
func TruncNumeric(dst, a []byte, digits int64) ([]byte, error) {
	// Cutting the text is enough, unless it needs padding or could become -0.
	if point := bytes.IndexByte(a, '.'); point > 0 && digits >= 0 && digits < int64(len(a)-point) && !bytes.HasPrefix(a, []byte("-0")) {
		return append(dst, a[:point+int(min(digits, 1)+digits)]...), nil
	}
	return cutNumeric(dst, a, digits, number.TruncateDecimal)
}

func cutNumeric(dst, a []byte, digits int64, cut func(*apd.Decimal, int)) ([]byte, error) {
	if !number.IsFinite(a) {
		return append(dst, a...), nil
	}
	var x apd.Decimal
	number.ParseDecimal(&x, a)
	cut(&x, int(max(-maxRoundDigits, min(digits, record.MaxNumericScale))))
	return number.AppendDecimal(dst, &x)
}

// sqrtNumeric has PostgreSQL's scale: at least 16 significant digits, and no fewer behind the point than a.
func sqrtNumeric(dst, a []byte) ([]byte, error) {
	if a[0] == '-' {
		return dst, errSqrtNegative
	}
	if !number.IsFinite(a) {
		return append(dst, a...), nil
	}
	var x apd.Decimal
	number.ParseDecimal(&x, a)
	weight, _ := number.GroupOfDecimal(&x)
	scale := min(max(number.MinSigDigits-(weight+1)*2+1, number.ScaleOf(&x), 0), number.MaxDisplayScale)
	var root apd.Decimal
	number.SqrtDecimal(&root, &x, scale)
	return number.AppendDecimal(dst, &root)
}

// PowerNumeric appends a to the power of b. It follows numeric_power and power_var of PostgreSQL's numeric.c.
func PowerNumeric(dst, a, b []byte) ([]byte, error) {
	if number.IsNaN(a) || number.IsNaN(b) {
		if number.IsZero(b) || !number.IsNaN(a) && record.CompareNumeric(a, []byte("1")) == 0 {
			return append(dst, '1'), nil
		}
		return append(dst, "NaN"...), nil
	}
	var x, y, whole apd.Decimal
	number.ParseDecimal(&x, a)
	number.ParseDecimal(&y, b)
	whole.Set(&y)
	number.TruncateDecimal(&whole, 0)
	isInt := whole.Cmp(&y) == 0
	switch {
	case x.IsZero() && y.Sign() < 0:
		return dst, errZeroPower
	case x.Sign() < 0 && !isInt:
		return dst, errComplexPower
	case x.Form == apd.Infinite || y.Form == apd.Infinite:
		odd := y.Form == apd.Finite && whole.Coeff.Bit(0) != 0
		return powerInfinite(dst, &x, &y, odd), nil
	}
	if exp, err := whole.Int64(); isInt && err == nil && int64(int32(exp)) == exp {
		return powerInt(dst, &x, exp)
	}
	return powerReal(dst, &x, &y)
}

// powerInfinite appends x^y, of which one is infinite; odd tells about y.
func powerInfinite(dst []byte, x, y *apd.Decimal, odd bool) []byte {
	var size, one apd.Decimal
	size.Abs(x)
	one.SetInt64(1)
	order := size.Cmp(&one)
	switch {
	case y.IsZero() || order == 0:
		return append(dst, '1')
	case x.IsZero() || (order > 0) != (y.Sign() > 0):
		return append(dst, '0')
	}
	return number.AppendInfinity(dst, x.Negative && odd)
}

// powerScale is the scale of a power whose decimal weight is about f.
func powerScale(f float64, a, b int) int {
	return min(max(number.MinSigDigits-int(f), a, b, 0), number.MaxDisplayScale)
}

// powerInt is power_var_int: 16 digits behind the point, or as many as x has.
func powerInt(dst []byte, x *apd.Decimal, exp int64) ([]byte, error) {
	f := 0.0
	if !x.IsZero() {
		f = float64(exp) * log10Decimal(x)
	}
	if f > record.MaxNumericDigits+1 {
		return dst, number.ErrNumericRange
	}
	scale := min(max(number.MinSigDigits, number.ScaleOf(x)), number.MaxDisplayScale)
	if f+1 < -number.MaxDisplayScale {
		return number.AppendDecimal(dst, &apd.Decimal{Exponent: int32(-scale)})
	}
	var z apd.Decimal
	switch {
	case exp == 0:
		z.SetInt64(1)
	case x.IsZero():
	default:
		// Squaring at a precision that leaves room for the errors of up to 64 steps.
		ctx := apd.BaseContext.WithPrecision(uint32(max(0, int(f)) + scale + 30))
		ctx.Rounding = apd.RoundHalfUp
		n := exp
		if n < 0 {
			n = -n
		}
		z.SetInt64(1)
		var base apd.Decimal
		base.Set(x)
		for ; n > 0; n >>= 1 {
			if n&1 != 0 {
				if _, err := ctx.Mul(&z, &z, &base); err != nil {
					return dst, number.ErrNumericRange
				}
			}
			if n > 1 {
				if _, err := ctx.Mul(&base, &base, &base); err != nil {
					return dst, number.ErrNumericRange
				}
			}
		}
		if exp < 0 {
			var one apd.Decimal
			one.SetInt64(1)
			number.QuoDecimal(&z, &one, &z, scale)
		}
	}
	number.Rescale(&z, scale)
	return number.AppendDecimal(dst, &z)
}

// log10Decimal returns about the decimal logarithm of |x|, which isn't zero.
func log10Decimal(x *apd.Decimal) float64 {
	digits := x.Coeff.String()
	if digits[0] == '-' {
		digits = digits[1:]
	}
	f := 0.0
	for _, c := range digits[:min(len(digits), 17)] {
		f = f*10 + float64(c-'0')
	}
	return math.Log10(f) + float64(len(digits)-min(len(digits), 17)) + float64(x.Exponent)
}

func powerReal(dst []byte, x, y *apd.Decimal) ([]byte, error) {
	if x.IsZero() {
		return number.AppendDecimal(dst, &apd.Decimal{Exponent: -number.MinSigDigits})
	}
	negative := false
	if x.Negative { // y is an integer beyond 32 bits
		var two, odd apd.BigInt
		two.SetInt64(2)
		var n apd.Decimal
		n.Set(y)
		number.TruncateDecimal(&n, 0)
		negative = odd.Rem(&n.Coeff, &two).Sign() != 0
		x.Negative = false
	}
	e, _ := y.Float64()
	f := e * log10Decimal(x)
	if f > record.MaxNumericDigits+1 {
		return dst, number.ErrNumericRange
	}
	if f < -number.MaxDisplayScale*1.01 {
		return number.AppendDecimal(dst, &apd.Decimal{Exponent: -number.MaxDisplayScale})
	}
	scale := powerScale(f, number.ScaleOf(x), number.ScaleOf(y))
	ctx := apd.BaseContext.WithPrecision(uint32(max(0, int(f)) + scale + 20))
	ctx.Rounding = apd.RoundHalfUp
	var ln, z apd.Decimal
	if _, err := ctx.Ln(&ln, x); err != nil {
		return dst, number.ErrNumericRange
	}
	if _, err := ctx.Mul(&ln, &ln, y); err != nil {
		return dst, number.ErrNumericRange
	}
	if _, err := ctx.Exp(&z, &ln); err != nil {
		return dst, number.ErrNumericRange
	}
	z.Negative = negative
	number.Rescale(&z, scale)
	return number.AppendDecimal(dst, &z)
}
