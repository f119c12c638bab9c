package timefn

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/mathfn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// fieldImpls is functions that take the name of a field of a time: extract, date_part, date_trunc.
var fieldImpls = map[string]kernel.Impl{
	"extract(text, timestamptz)": ofClock(ofFiniteField(fieldBytes(kernel.GetInt, extractTime))),
	"extract(text, interval)":    fieldBytes(kernel.GetInterval, extractInterval),
	"date_part(text, timestamptz)": ofFiniteField(fieldFixed(kernel.GetInt, kernel.SetFloat, func(f field, name string, t int64) (float64, error) {
		return partOf(extractTime, f, name, t)
	})),
	"date_part(text, interval)": fieldFixed(kernel.GetInterval, kernel.SetFloat, func(f field, name string, v record.Interval) (float64, error) {
		return partOf(extractInterval, f, name, v)
	}),
	"date_trunc(text, timestamptz)": {New: truncKernel},
	"date_trunc(text, interval)":    fieldFixed(kernel.GetInterval, kernel.SetInterval, truncInterval),
}

// field is a part of a time.
type field uint8

const (
	fieldNone field = iota
	fieldMicrosecond
	fieldMillisecond
	fieldSecond
	fieldMinute
	fieldHour
	fieldDay
	fieldWeek
	fieldMonth
	fieldQuarter
	fieldYear
	fieldDecade
	fieldCentury
	fieldMillennium
	fieldDow
	fieldIsoDow
	fieldDoy
	fieldIsoYear
	fieldEpoch
	fieldJulian
	fieldTimezone
	fieldTimezoneHour
	fieldTimezoneMinute
)

// fieldNames is PostgreSQL's names of fields and their abbreviations.
var fieldNames = map[string]field{
	"microseconds": fieldMicrosecond, "microsecon": fieldMicrosecond, "microsecond": fieldMicrosecond, "us": fieldMicrosecond,
	"usec": fieldMicrosecond, "usecs": fieldMicrosecond, "useconds": fieldMicrosecond, "usecond": fieldMicrosecond,
	"milliseconds": fieldMillisecond, "millisecond": fieldMillisecond, "millisecon": fieldMillisecond, "ms": fieldMillisecond,
	"msec": fieldMillisecond, "msecs": fieldMillisecond, "mseconds": fieldMillisecond, "msecond": fieldMillisecond,
	"second": fieldSecond, "seconds": fieldSecond, "sec": fieldSecond, "secs": fieldSecond, "s": fieldSecond,
	"minute": fieldMinute, "minutes": fieldMinute, "min": fieldMinute, "mins": fieldMinute, "m": fieldMinute,
	"hour": fieldHour, "hours": fieldHour, "hr": fieldHour, "hrs": fieldHour, "h": fieldHour,
	"day": fieldDay, "days": fieldDay, "d": fieldDay,
	"week": fieldWeek, "weeks": fieldWeek, "w": fieldWeek,
	"month": fieldMonth, "months": fieldMonth, "mon": fieldMonth, "mons": fieldMonth,
	"quarter": fieldQuarter, "qtr": fieldQuarter,
	"year": fieldYear, "years": fieldYear, "yr": fieldYear, "yrs": fieldYear, "y": fieldYear,
	"decade": fieldDecade, "decades": fieldDecade, "dec": fieldDecade, "decs": fieldDecade,
	"century": fieldCentury, "centuries": fieldCentury, "cent": fieldCentury, "c": fieldCentury,
	"millennium": fieldMillennium, "millennia": fieldMillennium, "mil": fieldMillennium, "mils": fieldMillennium,
	"dow": fieldDow, "isodow": fieldIsoDow, "doy": fieldDoy, "isoyear": fieldIsoYear, "epoch": fieldEpoch,
	"julian": fieldJulian, "jd": fieldJulian, "j": fieldJulian,
	"timezone": fieldTimezone, "timezone_h": fieldTimezoneHour, "timezone_hour": fieldTimezoneHour,
	"timezone_m": fieldTimezoneMinute, "timezone_minute": fieldTimezoneMinute,
}

// fieldMemo remembers the field that was named last: nearly always it is a constant.
type fieldMemo struct {
	name  string
	field field
}

func (m *fieldMemo) of(name []byte) field {
	if m.name != string(name) || m.name == "" {
		m.name = strings.ToLower(string(name))
		m.field = fieldNames[m.name]
		m.name = string(name)
	}
	return m.field
}

func fieldFixed[A, R any](get kernel.Getter[A], set kernel.Setter[R], f func(f field, name string, a A) (R, error)) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var memo fieldMemo
		return kernel.BinaryFunc(kernel.GetBytes, get, set, func(name []byte, a A) (R, error) {
			return f(memo.of(name), memo.name, a)
		})
	}}
}

func fieldBytes[A any](get kernel.Getter[A], f func(dst []byte, f field, name string, a A) ([]byte, error)) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var memo fieldMemo
		return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
			name, a := c.Args[0], c.Args[1]
			return f(dst, memo.of(name.Col.At(i&name.Mask)), memo.name, get(a.Col, i&a.Mask))
		})
	}}
}

// ofFiniteField makes im, which takes a field's name and a time, NULL where the time is infinite and the field goes round, as hours and months
// do. Of years and the like, which don't, it is an infinite number.
func ofFiniteField(im kernel.Impl) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var memo fieldMemo
		of := im.New()
		return func(c *kernel.Call) {
			for i := range c.N {
				if c.Null(i) || !record.IsInfinite(kernel.IntArg(c, 1, i)) {
					continue
				}
				switch memo.of(kernel.BytesArg(c, 0, i)) {
				case fieldNone, fieldYear, fieldDecade, fieldCentury, fieldMillennium, fieldIsoYear, fieldEpoch, fieldJulian:
				default:
					c.SetNull(i)
				}
			}
			of(c)
		}
	}}
}

// partOf is extract as a double.
func partOf[A any](extract func([]byte, field, string, A) ([]byte, error), f field, name string, a A) (float64, error) {
	var buf [40]byte
	b, err := extract(buf[:0], f, name, a)
	if err != nil {
		return 0, err
	}
	return mathfn.NumericToDouble(b)
}

// errField is the error of a field that a function doesn't have; trunc tells that the function cuts, which only few
// fields make sense for.
func errField(f field, name, typ string, trunc bool) error {
	if f == fieldNone || trunc && f > fieldMillennium && f < fieldTimezone {
		return fault.SQL(fault.Invalid, "22023", "unit %q not recognized for type %s", kernel.Abbreviate([]byte(name)), typ)
	}
	return fault.SQL(fault.Unsupported, "0A000", "unit %q not supported for type %s", name, typ)
}

const timeType, intervalType = "timestamp with time zone", "interval"

func extractTime(dst []byte, f field, name string, t int64) ([]byte, error) {
	if record.IsInfinite(t) && f != fieldNone {
		return number.AppendInfinity(dst, t < 0), nil
	}
	m := number.MomentOf(t)
	n := int64(0)
	switch f {
	case fieldMicrosecond:
		n = int64(m.Sec)*number.MicrosPerSecond + int64(m.Micro)
	case fieldMillisecond:
		return number.AppendSmall(dst, int64(m.Sec)*number.MicrosPerSecond+int64(m.Micro), 3), nil
	case fieldSecond:
		return number.AppendSmall(dst, int64(m.Sec)*number.MicrosPerSecond+int64(m.Micro), 6), nil
	case fieldEpoch:
		return number.AppendSmall(dst, t, 6), nil
	case fieldJulian:
		var buf [64]byte
		part, err := number.DivNumeric(buf[:0], strconv.AppendInt(nil, m.DayMicros, 10), []byte("86400000000"))
		if err != nil {
			return dst, err
		}
		return number.AddNumeric(dst, strconv.AppendInt(nil, m.Days+number.UnixJulianDay, 10), part, false)
	case fieldMinute:
		n = int64(m.Min)
	case fieldHour:
		n = int64(m.Hour)
	case fieldTimezone, fieldTimezoneHour, fieldTimezoneMinute:
	default:
		var ok bool
		if n, ok = datePart(f, &m); !ok {
			return dst, errField(f, name, timeType, false)
		}
	}
	return strconv.AppendInt(dst, n, 10), nil
}

// datePart returns the fields of a date.
func datePart(f field, m *number.Moment) (int64, bool) {
	switch f {
	case fieldDay:
		return int64(m.Day), true
	case fieldMonth:
		return int64(m.Month), true
	case fieldQuarter:
		return int64(m.Month-1)/3 + 1, true
	case fieldYear:
		return noYearZero(m.Year), true
	case fieldDecade:
		return number.FloorDiv(m.Year, 10), true
	case fieldCentury:
		return CenturyOf(m.Year, 100), true
	case fieldMillennium:
		return CenturyOf(m.Year, 1000), true
	case fieldWeek:
		_, week := number.ISOWeek(m.Days)
		return int64(week), true
	case fieldIsoYear:
		year, _ := number.ISOWeek(m.Days)
		return noYearZero(year), true
	case fieldDow:
		return int64(number.Weekday(m.Days)), true
	case fieldIsoDow:
		return int64(number.Weekday(m.Days)+6)%7 + 1, true
	case fieldDoy:
		return m.Days - number.DaysOf(m.Year, 1, 1) + 1, true
	}
	return 0, false
}

// noYearZero returns the year as people count it: -1 before 1.
func noYearZero(year int64) int64 {
	if year <= 0 {
		return year - 1
	}
	return year
}

// CenturyOf returns the number of the period of length years that contains year. The first century ends with year 100, and
// the one before it is -1.
func CenturyOf(year, length int64) int64 {
	if year > 0 {
		return (year + length - 1) / length
	}
	return -((length - 1 - (year - 1)) / length)
}

func extractInterval(dst []byte, f field, name string, v record.Interval) ([]byte, error) {
	n := int64(0)
	switch f {
	case fieldMicrosecond:
		n = v.Micros % number.MicrosPerMinute
	case fieldMillisecond:
		return number.AppendSmall(dst, v.Micros%number.MicrosPerMinute, 3), nil
	case fieldSecond:
		return number.AppendSmall(dst, v.Micros%number.MicrosPerMinute, 6), nil
	case fieldEpoch:
		// A year has 365.25 days here, and a month of those left over 30.
		quarters := (int64(v.Months/number.MonthsPerYear)*1461 + int64(v.Months%number.MonthsPerYear)*4*number.DaysPerMonth + int64(v.Days)*4)
		hi, lo, neg := number.Mul64(quarters, number.MicrosPerDay/4).Add(number.Widen(v.Micros)).Abs()
		return number.AppendScaled(dst, hi, lo, 6, neg), nil
	case fieldMinute:
		n = v.Micros / number.MicrosPerMinute % 60
	case fieldHour:
		n = v.Micros / number.MicrosPerHour
	case fieldDay:
		n = int64(v.Days)
	case fieldMonth:
		n = int64(v.Months % number.MonthsPerYear)
	case fieldQuarter:
		n = int64(v.Months%number.MonthsPerYear)/3 + 1
	case fieldYear:
		n = int64(v.Months / number.MonthsPerYear)
	case fieldDecade:
		n = int64(v.Months / (10 * number.MonthsPerYear))
	case fieldCentury:
		n = int64(v.Months / (100 * number.MonthsPerYear))
	case fieldMillennium:
		n = int64(v.Months / (1000 * number.MonthsPerYear))
	default:
		return dst, errField(f, name, intervalType, false)
	}
	return strconv.AppendInt(dst, n, 10), nil
}

// truncKernel is date_trunc of times. Consecutive rows are usually in the same interval, and then need no division.
func truncKernel() kernel.Func {
	var memo fieldMemo
	eachRow := fieldFixed(kernel.GetInt, kernel.SetInt, truncTime).New()
	return func(c *kernel.Call) {
		name, times := c.Args[0], c.Args[1]
		if !name.Scalar() || name.Null(0) {
			eachRow(c)
			return
		}
		f := memo.of(name.Col.At(0))
		var start, length int64 // of the last interval
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if t := times.Col.Ints[i&times.Mask]; t < start || uint64(t-start) >= uint64(length) || record.IsInfinite(t) {
				truncated, err := truncTime(f, memo.name, t)
				if err != nil {
					c.Fail(i, err)
					continue
				}
				if start, length = truncated, fixedLength(f); record.IsInfinite(t) {
					length = 0
				}
			}
			c.Out.Ints[i] = start
		}
	}
}

// fixedLength returns the microseconds of a field up to a day, and 0 for any other.
func fixedLength(f field) int64 {
	switch f {
	case fieldMicrosecond:
		return 1
	case fieldMillisecond:
		return 1000
	case fieldSecond:
		return number.MicrosPerSecond
	case fieldMinute:
		return number.MicrosPerMinute
	case fieldHour:
		return number.MicrosPerHour
	case fieldDay:
		return number.MicrosPerDay
	}
	return 0
}

func truncTime(f field, name string, t int64) (int64, error) {
	if record.IsInfinite(t) {
		return t, nil
	}
	if unit := fixedLength(f); unit != 0 {
		r, ok := number.Widen(t).Add(number.Widen(-number.FloorMod(t, unit))).Int64()
		if !ok {
			return 0, number.ErrTimestampRange
		}
		return r, nil
	}
	m := number.MomentOf(t)
	switch f {
	case fieldWeek:
		return number.TimestampOf(m.Days-int64(number.Weekday(m.Days)+6)%7, 0)
	case fieldMonth:
	case fieldQuarter:
		m.Month = (m.Month-1)/3*3 + 1
	case fieldYear:
		m.Month = 1
	case fieldDecade:
		m.Year, m.Month = number.FloorDiv(m.Year, 10)*10, 1
	case fieldCentury:
		m.Year, m.Month = firstYear(m.Year, 100), 1
	case fieldMillennium:
		m.Year, m.Month = firstYear(m.Year, 1000), 1
	default:
		return 0, errField(f, name, timeType, true)
	}
	return number.TimestampOf(number.DaysOf(m.Year, m.Month, 1), 0)
}

// firstYear returns the first year of the year's century or the like.
func firstYear(year, length int64) int64 {
	if year > 0 {
		return (year+length-1)/length*length - (length - 1)
	}
	return -((length-1-(year-1))/length)*length + 1
}

func truncInterval(f field, name string, v record.Interval) (record.Interval, error) {
	cut := func(unit int64) { v.Micros -= v.Micros % unit }
	months := func(n int32) { v = record.Interval{Months: v.Months - v.Months%n} }
	switch f {
	case fieldMicrosecond:
	case fieldMillisecond:
		cut(1000)
	case fieldSecond:
		cut(number.MicrosPerSecond)
	case fieldMinute:
		cut(number.MicrosPerMinute)
	case fieldHour:
		cut(number.MicrosPerHour)
	case fieldDay:
		v.Micros = 0
	case fieldMonth:
		months(1)
	case fieldQuarter:
		months(3)
	case fieldYear:
		months(number.MonthsPerYear)
	case fieldDecade:
		months(10 * number.MonthsPerYear)
	case fieldCentury:
		months(100 * number.MonthsPerYear)
	case fieldMillennium:
		months(1000 * number.MonthsPerYear)
	default:
		return v, errField(f, name, intervalType, true)
	}
	return v, nil
}

// ofClock makes im, which is extract of a timestamp, compute the fields that the clock shows as coefficients. They can't fail.
func ofClock(im kernel.Impl) kernel.Impl {
	im.SafeFor = func(args []kernel.Expression) bool {
		name, ok := args[0].(*kernel.Constant)
		if !ok || name.Column().Null(0) {
			return false
		}
		switch new(fieldMemo).of(name.Column().At(0)) {
		case fieldHour, fieldMinute, fieldSecond:
			return true
		}
		return false
	}
	return kernel.WithCoefficients(im, extractCoefficients)
}

// extractCoefficients is extract of hour, minute or second.
func extractCoefficients() kernel.CoefficientFunc {
	var memo fieldMemo
	return func(c *kernel.Call, out []int64) (scale int, ok bool) {
		name, times := c.Args[0], c.Args[1]
		if !name.Scalar() || times.Scalar() {
			return 0, false
		}
		f := memo.of(name.Col.At(0))
		ts := times.Col.Ints[:len(out)]
		for _, t := range ts {
			if record.IsInfinite(t) {
				return 0, false
			}
		}
		switch f {
		case fieldHour:
			for i, t := range ts {
				out[i] = number.FloorMod(t, number.MicrosPerDay) / number.MicrosPerHour
			}
		case fieldMinute:
			for i, t := range ts {
				out[i] = number.FloorMod(t, number.MicrosPerHour) / number.MicrosPerMinute
			}
		case fieldSecond:
			scale = 6
			for i, t := range ts {
				out[i] = number.FloorMod(t, number.MicrosPerMinute)
			}
		default:
			return 0, false
		}
		return scale, true
	}
}
