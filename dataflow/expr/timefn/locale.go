package timefn

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// hoursFromUTC is a time zone as a number of hours east of Greenwich.
var hoursFromUTC = regexp.MustCompile(`^[+-]?(\d+(\.\d*)?|\.\d+)$`)

// SessionZone resolves the TimeZone setting: a region, an interval or a number of hours east of UTC, or a POSIX offset,
// which counts west. It returns the name that SHOW displays, and the location, which is nil for UTC. Errors have SQLSTATE
// 22023.
func SessionZone(setting string) (name string, clocks *time.Location, err error) {
	unknown := func(detail string) error {
		return fault.SQL(fault.Invalid, "22023", "invalid value for parameter \"TimeZone\": %q%s", kernel.Abbreviate([]byte(setting)), detail)
	}
	text := strings.TrimSpace(setting)
	if after, ok := textfn.CutPrefixFold(text, "interval"); ok {
		v, err := record.ParseText(record.IntervalT, strings.Trim(strings.TrimSpace(after), "'"))
		switch {
		case err != nil:
			return "", nil, unknown("")
		case v.Interval.Months != 0 || v.Interval.Days != 0:
			return "", nil, unknown(", a time zone interval must not include months or days")
		}
		return offsetZone(v.Interval.Micros/number.MicrosPerSecond, unknown)
	}
	if hoursFromUTC.MatchString(text) {
		hours, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return "", nil, unknown("")
		}
		return offsetZone(int64(math.Round(min(max(hours, -1000), 1000)*3600)), unknown)
	}
	if clocks, err = region(text); err != nil {
		return "", nil, unknown("; write a name such as Europe/Berlin, an offset such as +02, or UTC")
	}
	name = text
	if strings.EqualFold(clocks.String(), text) {
		name = clocks.String()
	}
	if at := time.Unix(0, 0).In(clocks); name == "UTC" || strings.HasPrefix(name, "Etc/U") && at.Location() != nil {
		clocks = nil
	}
	return name, clocks, nil
}

// offsetZone is a zone without a name, which is called as PostgreSQL does: <+02>-02.
func offsetZone(seconds int64, unknown func(string) error) (string, *time.Location, error) {
	const most = 7 * 24 * 3600 // seconds
	if seconds >= most || seconds <= -most {
		return "", nil, unknown(", which is out of range")
	}
	sign, posix, s := "+", "-", seconds
	if s < 0 {
		sign, posix, s = "-", "+", -s
	}
	text := fmt.Sprintf("%02d", s/3600)
	if s%3600 != 0 {
		text += fmt.Sprintf(":%02d", s/60%60)
	}
	if s%60 != 0 {
		text += fmt.Sprintf(":%02d", s%60)
	}
	return "<" + sign + text + ">" + posix + text, time.FixedZone(sign+text, int(seconds)), nil
}

// regions are the zones that sessions have used, by the name that was asked for. There are some hundred of them.
var regions sync.Map

// region is loadZone, which has no abbreviations, with its answers remembered.
func region(name string) (*time.Location, error) {
	if l, ok := regions.Load(name); ok {
		return l.(*time.Location), nil
	}
	l, err := loadZone(name)
	if err == nil && zoneFiles()[strings.ToLower(name)] != nil && strings.EqualFold(l.String(), name) {
		regions.Store(l.String(), l)
	}
	return l, err
}

// ResolveLocale loads the time zone of a plan's locale. It returns nil for the default locale.
func ResolveLocale(l *record.Locale) (*record.Locale, error) {
	if l == nil || *l == (record.Locale{}) {
		return nil, nil
	}
	if l.Clocks != nil || l.Zone == "" {
		return l, nil
	}
	out := *l
	var err error
	out.Clocks, err = region(l.Zone)
	return &out, err
}

// localImpls is the functions that depend on what a client has set about times, by signature.
var localImpls = map[string]func(l *record.Locale) kernel.Impl{
	"date_trunc(text, timestamptz)": func(l *record.Locale) kernel.Impl {
		return fieldFixed(kernel.GetInt, kernel.SetInt, func(f field, name string, t int64) (int64, error) { return truncLocal(l, f, name, t) })
	},
	"extract(text, timestamptz)": func(l *record.Locale) kernel.Impl {
		return ofFiniteField(fieldBytes(kernel.GetInt, extractIn(l)))
	},
	"date_part(text, timestamptz)": func(l *record.Locale) kernel.Impl {
		return ofFiniteField(fieldFixed(kernel.GetInt, kernel.SetFloat, func(f field, name string, t int64) (float64, error) { return partOf(extractIn(l), f, name, t) }))
	},
	"add(timestamptz, interval)": func(l *record.Locale) kernel.Impl {
		return kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) { return AddLocal(l, t, v, 1) })
	},
	"add(interval, timestamptz)": func(l *record.Locale) kernel.Impl {
		return kernel.Binary(kernel.GetInterval, kernel.GetInt, kernel.SetInt, func(v record.Interval, t int64) (int64, error) { return AddLocal(l, t, v, 1) })
	},
	"sub(timestamptz, interval)": func(l *record.Locale) kernel.Impl {
		return kernel.Binary(kernel.GetInt, kernel.GetInterval, kernel.SetInt, func(t int64, v record.Interval) (int64, error) { return AddLocal(l, t, v, -1) })
	},
	"age(timestamptz, timestamptz)": func(l *record.Locale) kernel.Impl {
		return kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInterval, func(a, b int64) (record.Interval, error) { return age(a+l.Offset(a), b+l.Offset(b)) })
	},
	"make_timestamptz(bigint, bigint, bigint, bigint, bigint, double precision)": func(l *record.Locale) kernel.Impl {
		return kernel.Impl{New: func() kernel.Func {
			return func(c *kernel.Call) {
				makeTimestamp(c)
				for i := range c.N {
					if !c.Null(i) {
						c.Out.Ints[i] = l.Instant(c.Out.Ints[i])
					}
				}
			}
		}}
	},
}

// extractIn is extractTime as the clocks show the time.
func extractIn(l *record.Locale) func(dst []byte, f field, name string, t int64) ([]byte, error) {
	return func(dst []byte, f field, name string, t int64) ([]byte, error) {
		offset := l.Offset(t)
		seconds := offset / number.MicrosPerSecond
		switch {
		case f == fieldEpoch || record.IsInfinite(t):
			return extractTime(dst, f, name, t)
		case f == fieldTimezone:
			return strconv.AppendInt(dst, seconds, 10), nil
		case f == fieldTimezoneHour:
			return strconv.AppendInt(dst, seconds/3600, 10), nil
		case f == fieldTimezoneMinute:
			return strconv.AppendInt(dst, seconds/60%60, 10), nil
		}
		return extractTime(dst, f, name, t+offset)
	}
}

// AddLocal adds months and days on the calendar, whose days may have 23 hours or 25, and then what is left. A nil locale is UTC.
func AddLocal(l *record.Locale, t int64, v record.Interval, sign int64) (int64, error) {
	if l == nil || v.Months == 0 && v.Days == 0 || record.IsInfinite(t) {
		return number.AddInterval(t, v, sign)
	}
	local, err := number.AddInterval(t+l.Offset(t), record.Interval{Months: v.Months, Days: v.Days}, sign)
	if err != nil {
		return 0, err
	}
	return number.AddInterval(l.Instant(local), record.Interval{Micros: v.Micros}, sign)
}
