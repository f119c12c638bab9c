package mathfn

import (
	"math"
	"strconv"

	"github.com/cockroachdb/apd/v3"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// DoubleToInt casts to BIGINT, rounding ties to even.
func DoubleToInt(v float64) (int64, error) {
	v = math.RoundToEven(v)
	if v != v || v < -1<<63 || v >= 1<<63 {
		return 0, number.ErrBigintRange
	}
	return int64(v), nil
}

// DoubleToNumeric appends v as a NUMERIC with 15 significant digits, as PostgreSQL does.
func DoubleToNumeric(dst []byte, v float64) ([]byte, error) {
	if v != v {
		return append(dst, "NaN"...), nil
	}
	if math.IsInf(v, 0) {
		return number.AppendInfinity(dst, v < 0), nil
	}
	var buf [32]byte
	parsed, err := record.ParseText(record.Numeric, trimMantissa(strconv.AppendFloat(buf[:0], v, 'e', 14, 64)))
	return append(dst, parsed.Bytes...), err
}

// trimMantissa cuts the zeros at the end of the mantissa of d.ddde±dd.
func trimMantissa(b []byte) string {
	e := len(b) - 1
	for b[e] != 'e' {
		e--
	}
	m := e
	for b[m-1] == '0' {
		m--
	}
	if b[m-1] == '.' {
		m--
	}
	return string(b[:m]) + string(b[e:])
}

var (
	errNaNToInt      = fault.SQL(fault.Unsupported, "0A000", "cannot convert NaN to bigint")
	errInfinityToInt = fault.SQL(fault.Unsupported, "0A000", "cannot convert infinity to bigint")
)

// NumericToInt casts to BIGINT, rounding ties away from zero.
func NumericToInt(b []byte) (int64, error) {
	if number.IsNaN(b) {
		return 0, errNaNToInt
	}
	if !number.IsFinite(b) {
		return 0, errInfinityToInt
	}
	if coef, scale, ok := number.ParseSmall(b); ok {
		unit := int64(number.Pow10[scale])
		v, rest := coef/unit, coef%unit
		switch {
		case scale == 0:
		case rest >= unit-rest:
			v++
		case -rest >= unit+rest:
			v--
		}
		return v, nil
	}
	var d apd.Decimal
	number.ParseDecimal(&d, b)
	number.Rescale(&d, 0)
	v, err := d.Int64()
	if err != nil {
		return 0, number.ErrBigintRange
	}
	return v, nil
}

// NumericToDouble casts to DOUBLE PRECISION. It fails on overflow and underflow.
func NumericToDouble(b []byte) (float64, error) {
	if number.IsNaN(b) {
		return math.NaN(), nil
	}
	// Exact below 2^53, and the power of ten is exact too: one rounding, as it should be.
	if coef, scale, ok := number.ParseSmall(b); ok && coef < 1<<53 && coef > -1<<53 {
		return float64(coef) / float64(number.Pow10[scale]), nil
	}
	v, err := strconv.ParseFloat(string(b), 64)
	if err != nil || v == 0 && !number.IsZero(b) && !(b[0] == '-' && number.IsZero(b[1:])) {
		return 0, fault.SQL(fault.Invalid, "22003", "%q is out of range for type double precision", kernel.Abbreviate(b))
	}
	return v, nil
}
