package avro

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"
)

// Temporal is what a logical type for dates or times means.
type Temporal uint8

// The meanings. The zero value means that a type is not temporal.
const (
	Date Temporal = iota + 1
	TimeOfDay
	Timestamp
	LocalTimestamp
)

type timeUnit struct {
	kind      Kind
	meaning   Temporal
	perSecond int64
}

var timeUnits = map[string]timeUnit{
	"date":                   {Int, Date, 1},
	"time-millis":            {Int, TimeOfDay, 1e3},
	"time-micros":            {Long, TimeOfDay, 1e6},
	"timestamp-millis":       {Long, Timestamp, 1e3},
	"timestamp-micros":       {Long, Timestamp, 1e6},
	"timestamp-nanos":        {Long, Timestamp, 1e9},
	"local-timestamp-millis": {Long, LocalTimestamp, 1e3},
	"local-timestamp-micros": {Long, LocalTimestamp, 1e6},
	"local-timestamp-nanos":  {Long, LocalTimestamp, 1e9},
}

// Temporal returns the meaning of t's logical type.
func (t *Type) Temporal() Temporal { return timeUnits[t.Logical].meaning }

const secondsPerDay = 24 * 60 * 60

var timeLayouts = [...]string{
	Date: "-01-02", TimeOfDay: "15:04:05.999999999", Timestamp: "-01-02T15:04:05.999999999Z07:00", LocalTimestamp: "-01-02T15:04:05.999999999",
}

// appendTime appends v as text that PostgreSQL's input functions accept. The extreme values stand for infinity.
func (u timeUnit) appendTime(dst []byte, v int64) ([]byte, error) {
	most := int64(math.MaxInt64)
	if u.kind == Int {
		most = math.MaxInt32
	}
	at := time.Unix(v/u.perSecond, v%u.perSecond*(1e9/u.perSecond)).UTC()
	switch {
	case u.meaning == TimeOfDay && v == secondsPerDay*u.perSecond:
		return append(dst, "24:00:00"...), nil
	case u.meaning == TimeOfDay && (v < 0 || v > secondsPerDay*u.perSecond):
		return dst, fmt.Errorf("%d is not a time of day", v)
	case u.meaning == TimeOfDay:
		return at.AppendFormat(dst, timeLayouts[TimeOfDay]), nil
	case v >= most:
		return append(dst, "infinity"...), nil
	case v < -most:
		return append(dst, "-infinity"...), nil
	case u.meaning == Date:
		at = time.Unix(v*secondsPerDay, 0).UTC()
	}
	year, era := at.Year(), ""
	if year < 1 {
		year, era = 1-year, " BC"
	}
	return append(at.AppendFormat(fmt.Appendf(dst, "%04d", year), timeLayouts[u.meaning]), era...), nil
}

// Time is a date or time for Append.
type Time struct {
	Date bool  // N counts days
	N    int64 // microseconds since the Unix epoch, or since midnight; the extreme values stand for infinity
}

// number converts v to the unit. It rounds down where the unit is coarser.
func (u timeUnit) number(v Time) (int64, error) {
	switch {
	case v.Date != (u.meaning == Date):
		return 0, errors.New("a date and a time cannot replace each other")
	case v.N == math.MaxInt64 || v.N == math.MinInt64:
		if u.kind == Int {
			return v.N >> 32, nil
		}
		return v.N, nil
	case u.perSecond == 1e3:
		return time.UnixMicro(v.N).UnixMilli(), nil
	case u.perSecond == 1e9 && (v.N > math.MaxInt64/1000 || v.N < math.MinInt64/1000):
		return 0, errors.New("the time is out of range for nanoseconds")
	case u.perSecond == 1e9:
		return v.N * 1000, nil
	}
	return v.N, nil
}

// parse reads the text that appendTime writes for the years 1 to 9999.
func (u timeUnit) parse(text string) (Time, error) {
	if u.meaning == TimeOfDay {
		at, err := time.Parse(time.DateTime, "1970-01-01 "+text)
		return Time{N: at.UnixMicro()}, err
	}
	at, err := time.Parse("2006"+timeLayouts[u.meaning], text)
	if u.meaning == Date {
		return Time{Date: true, N: at.Unix() / secondsPerDay}, err
	}
	return Time{N: at.UnixMicro()}, err
}

// appendDecimal appends a big-endian two's-complement number whose last scale digits are its fraction.
func appendDecimal(dst, b []byte, scale int) []byte {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
		dst = append(dst, '-')
	}
	digits := n.Abs(n).String()
	if scale == 0 {
		return append(dst, digits...)
	}
	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	dst = append(dst, digits[:len(digits)-scale]...)
	return append(append(dst, '.'), digits[len(digits)-scale:]...)
}

// decimalBytes is the inverse of appendDecimal. It refuses a number that t cannot hold exactly.
func decimalBytes(t *Type, text string) ([]byte, error) {
	whole, fraction, _ := strings.Cut(text, ".")
	fraction = strings.TrimRight(fraction, "0")
	misfit := fmt.Errorf("%.50s does not fit decimal(%d, %d)", text, t.Precision, t.Scale)
	if len(fraction) > t.Scale || len(whole) > maxDigits {
		return nil, misfit
	}
	n, ok := new(big.Int).SetString(whole+fraction+strings.Repeat("0", t.Scale-len(fraction)), 10)
	if !ok || len(strings.TrimPrefix(n.String(), "-")) > t.Precision {
		return nil, misfit
	}
	size := n.BitLen()/8 + 1
	if n.Sign() < 0 {
		size = new(big.Int).Not(n).BitLen()/8 + 1
	}
	if t.Kind == Fixed {
		if size > t.Size || t.Size > maxDigits {
			return nil, misfit
		}
		size = t.Size
	}
	if n.Sign() < 0 {
		n.Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	return n.FillBytes(make([]byte, size)), nil
}
