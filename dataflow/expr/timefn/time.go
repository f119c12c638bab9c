package timefn

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errBinMonths = fault.SQL(fault.Unsupported, "0A000", "timestamps cannot be binned into intervals containing months or years")
	errBinStride = fault.SQL(fault.Invalid, "22008", "stride must be greater than zero")
	errInfinite  = fault.SQL(fault.Invalid, "22008", "cannot subtract infinite timestamps")
	errNaNTime   = fault.SQL(fault.Invalid, "22008", "timestamp cannot be NaN")
)

// timeImpls is arithmetic of times and intervals.
var timeImpls = map[string]kernel.Impl{
	"add(timestamptz, interval)": kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) {
		return number.AddInterval(t, v, 1)
	}),
	"add(interval, timestamptz)": kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, t int64) (int64, error) {
		return number.AddInterval(t, v, 1)
	}),
	"sub(timestamptz, interval)": kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) {
		return number.AddInterval(t, v, -1)
	}),
	"sub(timestamptz, timestamptz)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInterval, subTimes),
	"add(interval, interval)": kernel.Binary(kernel.GetInterval, kernel.GetInterval, kernel.SetInterval, func(a, b record.Interval) (record.Interval, error) {
		return number.AddIntervals(a, b, 1)
	}),
	"sub(interval, interval)": kernel.Binary(kernel.GetInterval, kernel.GetInterval, kernel.SetInterval, func(a, b record.Interval) (record.Interval, error) {
		return number.AddIntervals(a, b, -1)
	}),
	"neg(interval)": kernel.Unary(kernel.GetInterval, kernel.SetInterval, func(a record.Interval) (record.Interval, error) {
		return number.AddIntervals(record.Interval{}, a, -1)
	}),
	"mul(interval, double precision)": kernel.Binary(kernel.GetInterval, kernel.GetFloat, kernel.SetInterval, number.MulInterval),
	"mul(double precision, interval)": kernel.Binary(kernel.GetFloat, kernel.GetInterval, kernel.SetInterval, func(f float64, v record.Interval) (record.Interval, error) {
		return number.MulInterval(v, f)
	}),
	"div(interval, double precision)":              kernel.Binary(kernel.GetInterval, kernel.GetFloat, kernel.SetInterval, number.DivInterval),
	"date_bin(interval, timestamptz, timestamptz)": kernel.Ternary(kernel.GetInterval, kernel.GetInt, kernel.GetInt, kernel.SetInt, dateBin),
	"to_timestamp(double precision)":               kernel.Unary(kernel.GetFloat, kernel.SetInt, toTimestamp),
	"age(timestamptz, timestamptz)":                kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInterval, age),
	"justify_hours(interval)":                      kernel.Unary(kernel.GetInterval, kernel.SetInterval, justifyHours),
	"justify_days(interval)":                       kernel.Unary(kernel.GetInterval, kernel.SetInterval, justifyDays),
	"justify_interval(interval)":                   kernel.Unary(kernel.GetInterval, kernel.SetInterval, justifyInterval),
	"make_interval(bigint, bigint, bigint, bigint, bigint, bigint, double precision)": {New: func() kernel.Func { return makeInterval }},
}

func subTimes(a, b int64) (record.Interval, error) {
	if record.IsInfinite(a) || record.IsInfinite(b) {
		return record.Interval{}, errInfinite
	}
	d, ok := number.Widen(a).Add(number.Widen(b).Neg()).Int64()
	if !ok {
		return record.Interval{}, number.ErrIntervalRange
	}
	return justifyHours(record.Interval{Micros: d})
}

func dateBin(stride record.Interval, t, origin int64) (int64, error) {
	if stride.Months != 0 {
		return 0, errBinMonths
	}
	size, ok := number.Mul64(int64(stride.Days), number.MicrosPerDay).Add(number.Widen(stride.Micros)).Int64()
	if !ok {
		return 0, number.ErrIntervalRange
	}
	if size <= 0 {
		return 0, errBinStride
	}
	if record.IsInfinite(t) {
		return t, nil
	}
	d, ok := number.Widen(t).Add(number.Widen(origin).Neg()).Int64()
	if !ok || record.IsInfinite(origin) {
		return 0, number.ErrIntervalRange
	}
	r, ok := number.Widen(t).Add(number.Widen(-number.FloorMod(d, size))).Int64()
	if !ok || r < record.MinTimestamp {
		return 0, number.ErrTimestampRange
	}
	return r, nil
}

func toTimestamp(seconds float64) (int64, error) {
	if seconds != seconds {
		return 0, errNaNTime
	}
	if math.IsInf(seconds, 1) {
		return record.Infinity, nil
	} else if math.IsInf(seconds, -1) {
		return record.MinusInfinity, nil
	}
	// PostgreSQL rounds after going to its own epoch, 2000-01-01.
	const epoch = 946_684_800
	micros := math.RoundToEven((seconds - epoch) * number.MicrosPerSecond)
	if micros < record.MinTimestamp-epoch*number.MicrosPerSecond || micros >= 1<<63 {
		return 0, fault.SQL(fault.Invalid, "22008", "timestamp out of range: %g", seconds)
	}
	t, ok := number.Widen(int64(micros)).Add(number.Widen(epoch * number.MicrosPerSecond)).Int64()
	if !ok || t > record.MaxTimestamp {
		return 0, fault.SQL(fault.Invalid, "22008", "timestamp out of range: %g", seconds)
	}
	return t, nil
}

// age is the difference in years and months as well, as one would count it on a calendar (timestamptz_age).
func age(a, b int64) (record.Interval, error) {
	if record.IsInfinite(a) || record.IsInfinite(b) {
		return record.Interval{}, number.ErrTimestampRange
	}
	x, y := number.MomentOf(a), number.MomentOf(b)
	flip := a < b
	if flip {
		x, y = y, x
	}
	years, months, days := x.Year-y.Year, x.Month-y.Month, x.Day-y.Day
	micros := x.DayMicros - y.DayMicros
	if micros < 0 {
		micros += number.MicrosPerDay
		days--
	}
	for days < 0 {
		// The month that is borrowed from is that of the earlier time in the order of the arguments.
		if flip {
			days += number.DaysInMonth(number.MomentOf(a).Year, number.MomentOf(a).Month)
		} else {
			days += number.DaysInMonth(y.Year, y.Month)
		}
		months--
	}
	total := years*number.MonthsPerYear + int64(months)
	if flip {
		return number.IntervalOf(-total, -int64(days), -micros)
	}
	return number.IntervalOf(total, int64(days), micros)
}

func justifyHours(v record.Interval) (record.Interval, error) {
	days := int64(v.Days) + v.Micros/number.MicrosPerDay
	micros := v.Micros % number.MicrosPerDay
	switch {
	case days > 0 && micros < 0:
		micros += number.MicrosPerDay
		days--
	case days < 0 && micros > 0:
		micros -= number.MicrosPerDay
		days++
	}
	return number.IntervalOf(int64(v.Months), days, micros)
}

func justifyDays(v record.Interval) (record.Interval, error) {
	months, days := int64(v.Months)+int64(v.Days/number.DaysPerMonth), int64(v.Days%number.DaysPerMonth)
	switch {
	case months > 0 && days < 0:
		days += number.DaysPerMonth
		months--
	case months < 0 && days > 0:
		days -= number.DaysPerMonth
		months++
	}
	return number.IntervalOf(months, days, v.Micros)
}

func justifyInterval(v record.Interval) (record.Interval, error) {
	days := int64(v.Days) + v.Micros/number.MicrosPerDay
	micros := v.Micros % number.MicrosPerDay
	months := int64(v.Months) + days/number.DaysPerMonth
	days %= number.DaysPerMonth
	switch {
	case months > 0 && (days < 0 || days == 0 && micros < 0):
		days += number.DaysPerMonth
		months--
	case months < 0 && (days > 0 || days == 0 && micros > 0):
		days -= number.DaysPerMonth
		months++
	}
	switch {
	case days > 0 && micros < 0:
		micros += number.MicrosPerDay
		days--
	case days < 0 && micros > 0:
		micros -= number.MicrosPerDay
		days++
	}
	return number.IntervalOf(months, days, micros)
}

// makeInterval takes years, months, weeks, days, hours, minutes, seconds.
func makeInterval(c *kernel.Call) {
	arg := func(k, i int) int64 { return c.Args[k].Col.Ints[i&c.Args[k].Mask] }
	for i := range c.N {
		if c.Null(i) {
			continue
		}
		months := number.Mul64(arg(0, i), number.MonthsPerYear).Add(number.Widen(arg(1, i)))
		days := number.Mul64(arg(2, i), 7).Add(number.Widen(arg(3, i)))
		micros := number.Mul64(arg(4, i), number.MicrosPerHour).Add(number.Mul64(arg(5, i), number.MicrosPerMinute))
		seconds := math.RoundToEven(c.Args[6].Col.Floats[i&c.Args[6].Mask] * number.MicrosPerSecond)
		m, ok1 := months.Int64()
		d, ok2 := days.Int64()
		ok := ok1 && ok2 && seconds == seconds && seconds >= -1<<63 && seconds < 1<<63
		if ok {
			micros = micros.Add(number.Widen(int64(seconds)))
		}
		u, ok3 := micros.Int64()
		v, err := number.IntervalOf(m, d, u)
		if !ok || !ok3 || err != nil {
			c.Fail(i, number.ErrIntervalRange)
			continue
		}
		c.Out.Intervals[i] = v
	}
}
