package timefn

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errDateRange  = fault.SQL(fault.Invalid, "22008", "date out of range")
	errFieldRange = fault.SQL(fault.Invalid, "22008", "date/time field value out of range")
	errZone       = fault.SQL(fault.Invalid, "22023", "interval of a time zone must not have months or days")
)

// dateImpls is functions of dates, times of day and timestamps without time zone, which are what timestamps in UTC are.
var dateImpls = makeDateImpls()

func makeDateImpls() map[string]kernel.Impl {
	m := map[string]kernel.Impl{
		"add(date, bigint)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, addDays),
		"add(bigint, date)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, addDays),
		"sub(date, bigint)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, func(d, n int64) (int64, error) { return addDays(d, -n) }),
		"sub(date, date)":   kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, subDays),
		"add(date, time)":   kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, number.TimestampOf),
		"add(time, date)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, func(t, d int64) (int64, error) {
			return number.TimestampOf(d, t)
		}),
		"sub(time, time)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInterval, func(a, b int64) (record.Interval, error) {
			return record.Interval{Micros: a - b}, nil
		}),
		"add(time, interval)": kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) {
			return addClock(t, v.Micros)
		}),
		"add(interval, time)": kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, t int64) (int64, error) {
			return addClock(t, v.Micros)
		}),
		"sub(time, interval)": kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) {
			return addClock(t, -(v.Micros % number.MicrosPerDay))
		}),
		"extract(text, date)": ofFiniteField(fieldBytes(kernel.GetInt, extractDate)),
		"extract(text, time)": fieldBytes(kernel.GetInt, extractClock),
		"date_part(text, date)": ofFiniteField(fieldFixed(kernel.GetInt, kernel.SetFloat, func(f field, name string, d int64) (float64, error) {
			t, err := number.TimestampOf(d, 0)
			if err != nil {
				return 0, err
			}
			return partOf(extractLocal, f, name, t)
		})),
		"date_part(text, time)": fieldFixed(kernel.GetInt, kernel.SetFloat, func(f field, name string, t int64) (float64, error) {
			return partOf(extractClock, f, name, t)
		}),
		"make_date(bigint, bigint, bigint)":                                        kernel.Ternary(kernel.GetInt, kernel.GetInt, kernel.GetInt, kernel.SetInt, MakeDate),
		"make_time(bigint, bigint, double precision)":                              kernel.Ternary(kernel.GetInt, kernel.GetInt, kernel.GetFloat, kernel.SetInt, makeClock),
		"make_timestamp(bigint, bigint, bigint, bigint, bigint, double precision)": {New: func() kernel.Func { return makeTimestamp }},
		"timezone(interval, timestamptz)": kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, t int64) (int64, error) {
			return shiftZone(v, t, 1)
		}),
		"timezone(interval, timestamp)": kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, t int64) (int64, error) {
			return shiftZone(v, t, -1)
		}),
	}
	for _, op := range []struct {
		name string
		sign int64
	}{{"add(date, interval)", 1}, {"sub(date, interval)", -1}} {
		m[op.name] = kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(d int64, v record.Interval) (int64, error) {
			t, err := number.TimestampOf(d, 0)
			if err != nil {
				return 0, err
			}
			return number.AddInterval(t, v, op.sign)
		})
	}
	m["add(interval, date)"] = kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, d int64) (int64, error) {
		t, err := number.TimestampOf(d, 0)
		if err != nil {
			return 0, err
		}
		return number.AddInterval(t, v, 1)
	})
	// What timestamps in UTC have, those without a zone have too.
	for with, without := range map[string]string{
		"add(timestamptz, interval)": "add(timestamp, interval)", "add(interval, timestamptz)": "add(interval, timestamp)",
		"sub(timestamptz, interval)": "sub(timestamp, interval)", "sub(timestamptz, timestamptz)": "sub(timestamp, timestamp)",
		"date_bin(interval, timestamptz, timestamptz)": "date_bin(interval, timestamp, timestamp)",
		"age(timestamptz, timestamptz)":                "age(timestamp, timestamp)",
	} {
		m[without] = timeImpls[with]
	}
	m["date_trunc(text, timestamp)"] = fieldImpls["date_trunc(text, timestamptz)"]
	m["extract(text, timestamp)"] = ofClock(ofFiniteField(fieldBytes(kernel.GetInt, extractLocal)))
	m["date_part(text, timestamp)"] = ofFiniteField(fieldFixed(kernel.GetInt, kernel.SetFloat, func(f field, name string, t int64) (float64, error) {
		return partOf(extractLocal, f, name, t)
	}))
	return m
}

func subDays(a, b int64) (int64, error) {
	if record.IsInfinite(a) || record.IsInfinite(b) {
		return 0, fault.SQL(fault.Invalid, "22008", "cannot subtract infinite dates")
	}
	return a - b, nil
}

func addDays(d, n int64) (int64, error) {
	if record.IsInfinite(d) {
		return d, nil
	}
	sum := d + n
	if (n > 0 && sum < d) || (n < 0 && sum > d) || sum < record.MinDate || sum > record.MaxDate {
		return 0, errDateRange
	}
	return sum, nil
}

// addClock goes round midnight.
func addClock(t, micros int64) (int64, error) {
	return number.FloorMod(t%number.MicrosPerDay+micros%number.MicrosPerDay, number.MicrosPerDay), nil
}

// extractLocal is extract of a timestamp without time zone.
func extractLocal(dst []byte, f field, name string, t int64) ([]byte, error) {
	switch f {
	case fieldTimezone, fieldTimezoneHour, fieldTimezoneMinute:
		return dst, errField(f, name, "timestamp without time zone", false)
	}
	return extractTime(dst, f, name, t)
}

// extractDate is extract of a date, which has no time of day.
func extractDate(dst []byte, f field, name string, days int64) ([]byte, error) {
	switch f {
	case fieldMicrosecond, fieldMillisecond, fieldSecond, fieldMinute, fieldHour, fieldTimezone, fieldTimezoneHour, fieldTimezoneMinute, fieldNone:
		return dst, errField(f, name, "date", false)
	}
	t, err := number.TimestampOf(days, 0)
	if err != nil {
		return dst, err
	}
	if record.IsInfinite(t) {
		return number.AppendInfinity(dst, t < 0), nil
	}
	if f == fieldEpoch {
		return number.AppendSmall(dst, t/number.MicrosPerSecond, 0), nil
	}
	if f == fieldJulian {
		return number.AppendSmall(dst, days+number.UnixJulianDay, 0), nil
	}
	return extractTime(dst, f, name, t)
}

func extractClock(dst []byte, f field, name string, t int64) ([]byte, error) {
	switch f {
	case fieldHour:
		return number.AppendSmall(dst, t/number.MicrosPerHour, 0), nil // 24:00 too
	case fieldMicrosecond, fieldMillisecond, fieldSecond, fieldMinute, fieldEpoch:
		return extractTime(dst, f, name, t)
	}
	return dst, errField(f, name, "time", false)
}

// MakeDate returns the DATE with the given fields, or an error if they are out of range.
func MakeDate(year, month, day int64) (int64, error) {
	if year == 0 || year < -4713 || year > 300_000 || month < 1 || month > 12 || day < 1 {
		return 0, errFieldRange
	}
	if year < 0 {
		year++ // 1 BC is year 0
	}
	if day > int64(number.DaysInMonth(year, int(month))) {
		return 0, errFieldRange
	}
	d := number.DaysOf(year, int(month), int(day))
	if d < record.MinDate || d > record.MaxDate {
		return 0, errDateRange
	}
	return d, nil
}

func makeClock(hour, minute int64, second float64) (int64, error) {
	micros := math.RoundToEven(second * number.MicrosPerSecond)
	if hour < 0 || hour > 24 || minute < 0 || minute > 59 || !(micros >= 0 && micros <= number.MicrosPerMinute) {
		return 0, errFieldRange
	}
	t := hour*number.MicrosPerHour + minute*number.MicrosPerMinute + int64(micros)
	if t > number.MicrosPerDay {
		return 0, errFieldRange
	}
	return t, nil
}

// makeTimestamp takes year, month, day, hour, minute, seconds.
func makeTimestamp(c *kernel.Call) {
	arg := func(k, i int) int64 { return c.Args[k].Col.Ints[i&c.Args[k].Mask] }
	for i := range c.N {
		if c.Null(i) {
			continue
		}
		days, err := MakeDate(arg(0, i), arg(1, i), arg(2, i))
		var clock, t int64
		if err == nil {
			clock, err = makeClock(arg(3, i), arg(4, i), c.Args[5].Col.Floats[i&c.Args[5].Mask])
		}
		if err == nil {
			t, err = number.TimestampOf(days, clock)
		}
		if err != nil {
			c.Fail(i, err)
			continue
		}
		c.Out.Ints[i] = t
	}
}

func shiftZone(v record.Interval, t, sign int64) (int64, error) {
	if v.Months != 0 || v.Days != 0 {
		return 0, errZone
	}
	return number.AddInterval(t, record.Interval{Micros: v.Micros}, sign)
}
