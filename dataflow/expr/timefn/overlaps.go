package timefn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// overlapsImpls is OVERLAPS, and what makes and cuts times in a zone or to a precision.
var overlapsImpls = map[string]kernel.Impl{
	"overlaps(timestamp, timestamp, timestamp, timestamp)":                             kernel.Stateless(overlaps),
	"overlaps(timestamptz, timestamptz, timestamptz, timestamptz)":                     kernel.Stateless(overlaps),
	"overlaps(time, time, time, time)":                                                 kernel.Stateless(overlaps),
	"date_trunc(text, timestamptz, text)":                                              truncInZone(),
	"make_timestamptz(bigint, bigint, bigint, bigint, bigint, double precision)":       {New: func() kernel.Func { return makeTimestamp }},
	"make_timestamptz(bigint, bigint, bigint, bigint, bigint, double precision, text)": makeInZone(),
	"isfinite(date)":                kernel.Stateless(finite),
	"isfinite(timestamp)":           kernel.Stateless(finite),
	"isfinite(timestamptz)":         kernel.Stateless(finite),
	"isfinite(interval)":            kernel.Stateless(func(c *kernel.Call) { buffer.Fill(c.Out.Bools, true) }),
	"time_fit(timestamp, bigint)":   kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, fitTimestamp),
	"time_fit(timestamptz, bigint)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, fitTimestamp),
	"time_fit(time, bigint)":        kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, fitMicros),
	"time_fit(interval, bigint)": kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInterval, func(v record.Interval, digits int64) (record.Interval, error) {
		var err error
		v.Micros, err = fitMicros(v.Micros, digits)
		return v, err
	}),
}

func finite(c *kernel.Call) {
	for i := range c.N {
		c.Out.Bools[i] = !record.IsInfinite(kernel.IntArg(c, 0, i))
	}
}

// period is one side of OVERLAPS. Its ends may stand in any order; an end that is NULL isn't known.
type period struct {
	from, to int64
	open     bool // to isn't known
}

// periodOf returns arguments k and k+1 at row i; ok false: neither is known.
func periodOf(c *kernel.Call, k, i int) (p period, ok bool) {
	noFrom, noTo := c.Args[k].Null(i), c.Args[k+1].Null(i)
	switch {
	case noFrom && noTo:
		return p, false
	case noFrom:
		return period{from: kernel.IntArg(c, k+1, i), open: true}, true
	case noTo:
		return period{from: kernel.IntArg(c, k, i), open: true}, true
	}
	from, to := kernel.IntArg(c, k, i), kernel.IntArg(c, k+1, i)
	return period{from: min(from, to), to: max(from, to)}, true
}

// overlaps has the three values that PostgreSQL's overlaps_timestamp gives.
func overlaps(c *kernel.Call) {
	for i := range c.N {
		a, ok := periodOf(c, 0, i)
		b, ok2 := periodOf(c, 2, i)
		if !ok || !ok2 {
			c.SetNull(i)
			continue
		}
		if a.from < b.from {
			a, b = b, a
		}
		switch { // a begins later, or with b
		case a.from == b.from && (a.open || b.open), a.from > b.from && b.open:
			c.SetNull(i)
		case a.from == b.from, a.from < b.to:
			c.Out.Bools[i] = true
		case a.open:
			c.SetNull(i)
		default:
			c.Out.Bools[i] = false
		}
	}
}

// truncInZone is date_trunc as a zone's clocks show the time.
func truncInZone() kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var fields fieldMemo
		zones := zoneMemo{find: zoneOf}
		return func(c *kernel.Call) {
			for i := range c.N {
				if c.Null(i) {
					continue
				}
				f := fields.of(kernel.BytesArg(c, 0, i))
				l, err := zones.of(kernel.BytesArg(c, 2, i))
				var t int64
				if err == nil {
					t, err = truncLocal(&record.Locale{Clocks: l}, f, fields.name, kernel.IntArg(c, 1, i))
				}
				if err != nil {
					c.Fail(i, err)
					continue
				}
				c.Out.Ints[i] = t
			}
		}
	}}
}

func truncLocal(l *record.Locale, f field, name string, t int64) (int64, error) {
	if record.IsInfinite(t) {
		return t, nil
	}
	offset := l.Offset(t)
	local, err := truncTime(f, name, t+offset)
	if err != nil {
		return 0, err
	}
	if f < fieldDay { // within the hour, where the clocks are changed too
		return local - offset, nil
	}
	return l.Instant(local), nil
}

// makeInZone is makeTimestamp with a zone as the last argument.
func makeInZone() kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		zones := zoneMemo{find: isoZone}
		return func(c *kernel.Call) {
			makeTimestamp(c)
			for i := range c.N {
				if c.Null(i) {
					continue
				}
				l, err := zones.of(kernel.BytesArg(c, 6, i))
				if err != nil {
					c.Fail(i, err)
					continue
				}
				c.Out.Ints[i] = record.ZoneInstant(l, c.Out.Ints[i])
			}
		}
	}}
}

var errPrecision = fault.SQL(fault.Invalid, "22023", "precision must be between 0 and 6")

// fitMicros rounds half away from zero to that many digits of a second.
func fitMicros(v, digits int64) (int64, error) {
	if digits < 0 || digits > 6 {
		return 0, errPrecision
	}
	return record.RoundMicros(v, int(digits)), nil
}

// fitTimestamp is fitMicros for timestamps.
func fitTimestamp(t, digits int64) (int64, error) {
	if digits < 0 || digits > 6 {
		return 0, errPrecision
	}
	return record.RoundTimestamp(t, int(digits)), nil
}
