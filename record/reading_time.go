package record

import (
	"bytes"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/jsonscan"
)

// instant reads a TIMESTAMPTZ or TIMESTAMP, in microseconds, or a DATE, in days since the Unix epoch.
func (r *Reading) instant(t Type, s []byte) (int64, error) {
	if v, ok := isoTime(t, s); ok {
		return v, nil
	}
	if v, ok := parseInfinity(s); ok {
		return v, nil
	}
	if number := bytes.TrimSpace(s); isDecimal(number) {
		return r.ParseEpoch(t, number)
	}
	return r.spelled(t, string(s))
}

// isoTime reads the forms of ISO 8601 that most records have; not ok: s may still be a value in another spelling.
func isoTime(t Type, s []byte) (int64, bool) {
	switch t {
	case TimestampTZ:
		return parseRFC3339(s)
	case Timestamp:
		return parseLocalISO(s)
	}
	return parseISODate(s)
}

// isDecimal tells whether s is digits, with a sign and a fraction or without.
func isDecimal(s []byte) bool {
	whole, frac, _ := strings.Cut(strings.TrimPrefix(unsafeString(s), "-"), ".")
	return isDigits(whole) && (frac == "" || isDigits(frac))
}

// ParseEpoch converts a JSON number that counts time since 1970 to a date or timestamp.
func (r *Reading) ParseEpoch(t Type, number []byte) (int64, error) {
	if t != Date {
		if micros, ok := r.wholeEpoch(number); ok {
			return micros, nil
		}
	}
	if hasByte(number, 'e') || hasByte(number, 'E') {
		plain, e := appendDecimal(nil, number)
		if e != numericOK {
			return 0, e.err(string(number))
		}
		number = plain
	}
	digits, neg := number, number[0] == '-'
	if neg {
		digits = digits[1:]
	}
	whole, frac, _ := bytes.Cut(digits, []byte{'.'})
	frac = bytes.TrimRight(frac, "0")
	if !neg && len(frac) == 0 && (r.Unit == UnitBySize || t == Date) {
		if micros, ok := compactTime(whole); ok {
			return inUnit(t, micros), nil
		}
	}
	for len(whole) > 1 && whole[0] == '0' {
		whole = whole[1:]
	}
	unit := r.Unit
	if unit == UnitBySize {
		if unit = unitOfDigits(len(whole)); unit == UnitBySize {
			if len(frac) == 0 && whole[0] == '0' { // the epoch in every unit
				return 0, nil
			}
			return 0, fault.SQL(fault.Invalid, "22007",
				"%s could be seconds, milliseconds or another unit since 1970; write the time as %s, or set the stream's time_unit: 's', 'ms', 'us', 'ns' or 'days'",
				excerpt.Quote(string(number)), example(t))
		}
	}
	micros, ok := microsIn(unit, whole, frac)
	if neg {
		micros = -micros
	}
	if !ok || micros < MinTimestamp || micros > MaxTimestamp {
		return 0, fault.SQL(fault.Invalid, "22008", "timestamp out of range: %s, in the unit %s", excerpt.Quote(string(number)), unit)
	}
	return inUnit(t, micros), nil
}

// wholeEpoch is epoch for most numbers: whole ones after 1970. Not ok: epoch has to look closer.
func (r *Reading) wholeEpoch(number []byte) (micros int64, ok bool) {
	if len(number) > 16 || number[0] == '0' {
		return 0, false
	}
	n, ok := jsonscan.ParseDigits(number)
	if !ok {
		return 0, false
	}
	return r.ScaleEpoch(n, len(number))
}

// ScaleEpoch is a fast path of ParseEpoch for a positive integer of up to 16 digits. If ok is false, ParseEpoch must decide.
func (r *Reading) ScaleEpoch(n int64, digits int) (micros int64, ok bool) {
	unit := r.Unit
	if unit == UnitBySize {
		unit = unitOfDigits(digits)
	}
	switch unit {
	case Seconds:
		return n * MicrosPerSecond, n <= MaxTimestamp/MicrosPerSecond
	case Milliseconds:
		return n * 1000, n <= MaxTimestamp/1000
	}
	return n, unit == Microseconds
}

// ToEpoch returns the integer that ParseEpoch converts to the given time. If there is none, ok is false.
func (r *Reading) ToEpoch(micros int64) (n int64, ok bool) {
	if IsInfinite(micros) {
		return micros, true
	}
	switch n = micros; r.Unit {
	case Nanoseconds:
		n *= NanosPerMicro
	case Milliseconds:
		n /= 1000
	case Seconds:
		n /= MicrosPerSecond
	case Days:
		n /= MicrosPerDay
	}
	again, err := r.ParseEpoch(TimestampTZ, strconv.AppendInt(nil, n, 10))
	return n, err == nil && again == micros
}

// inUnit returns microseconds as a value of type t has them.
func inUnit(t Type, micros int64) int64 {
	if t == Date {
		return floorDiv(micros, MicrosPerDay)
	}
	return micros
}

// unitOfDigits returns the unit in which the times from 1973-03-03 to 2286-11-20 are numbers of so many digits.
func unitOfDigits(digits int) TimeUnit {
	switch digits {
	case 9, 10:
		return Seconds
	case 12, 13:
		return Milliseconds
	case 15, 16:
		return Microseconds
	case 18, 19:
		return Nanoseconds
	}
	return UnitBySize
}

// microsIn returns a number of units in microseconds, rounded to the nearest, ties to even.
func microsIn(unit TimeUnit, whole, frac []byte) (int64, bool) {
	shift, scale := 0, int64(1)
	switch unit {
	case Days:
		scale = MicrosPerDay
	case Seconds:
		shift, scale = 6, MicrosPerSecond
	case Milliseconds:
		shift, scale = 3, 1000
	case Nanoseconds:
		shift = -3
	}
	if len(frac) == 0 && len(whole) <= 18 && unit != Nanoseconds {
		n := int64(0)
		for _, c := range whole {
			n = n*10 + int64(c-'0')
		}
		return n * scale, n <= math.MaxInt64/scale
	}
	if unit == Days {
		return 0, false
	}
	digit := func(i int) byte {
		switch {
		case i < 0:
			return 0
		case i < len(whole):
			return whole[i] - '0'
		case i-len(whole) < len(frac):
			return frac[i-len(whole)] - '0'
		}
		return 0
	}
	n, end := int64(0), len(whole)+shift
	for i := range max(end, 0) {
		if n > (math.MaxInt64-9)/10 {
			return 0, false
		}
		n = n*10 + int64(digit(i))
	}
	if next := digit(end); next >= 5 {
		tie := next == 5
		for i := end + 1; tie && i < len(whole)+len(frac); i++ {
			tie = digit(i) == 0
		}
		if !tie || n&1 == 1 {
			n++
		}
	}
	return n, true
}

// compactTime reads yyyymmdd and yyyymmddhhmmss, which have as many digits as no time in any unit between 1973 and 2286.
func compactTime(s []byte) (int64, bool) {
	if len(s) != 8 && len(s) != 14 {
		return 0, false
	}
	f := unsafeString(s)
	year, month, day := atoi(f[:4]), atoi(f[4:6]), atoi(f[6:8])
	if year < 1800 || year > 2199 || month < 1 || month > 12 || day < 1 || day > daysIn(year, month) {
		return 0, false
	}
	micros := civilDays(year, month, day) * MicrosPerDay
	if len(s) == 8 {
		return micros, true
	}
	h, m, sec := atoi(f[8:10]), atoi(f[10:12]), atoi(f[12:])
	return micros + int64(h*3600+m*60+sec)*MicrosPerSecond, h < 24 && m < 60 && sec < 60
}

// spelled reads a date and time in one of the spellings of PostgreSQL and of programming languages.
func (r *Reading) spelled(t Type, s string) (int64, error) {
	if n, ok := strings.CutPrefix(trimSpace(s), "/Date("); ok { // .NET
		if n, ok = strings.CutSuffix(n, ")/"); ok && isDecimal([]byte(n)) {
			return (&Reading{Unit: Milliseconds}).ParseEpoch(t, []byte(n))
		}
	}
	text := strings.NewReplacer("\u00a0", " ", "\u202f", " ").Replace(s)
	if i := strings.IndexByte(text, '('); i > 0 && strings.HasSuffix(text, ")") { // GMT+0100 (Central European Standard Time)
		text = text[:i]
	}
	named := false
	if i := strings.IndexByte(text, '['); i > 0 && strings.HasSuffix(text, "]") { // RFC 9557: +01:00[Europe/Paris]
		text, named = text[:i], true
	}
	p, err := parseFields(text, t, r)
	if err != nil {
		return 0, r.adviseTime(t, err)
	}
	if named && !p.hasZone {
		return 0, fault.SQL(fault.Unsupported, "0A000", "%s has a time zone name without an offset; write it as %s", excerpt.Quote(s), example(t))
	}
	if t != TimestampTZ {
		p.offset = 0
	}
	micros, err := p.result()
	if err != nil {
		return 0, r.adviseTime(t, err)
	}
	return inUnit(t, micros), nil
}

// adviseTime says what to write instead of s, unless the error does.
func (r *Reading) adviseTime(t Type, err error) error {
	if e := new(fault.Error); errors.As(err, &e) && (e.Reason == reasonSeveralDates || e.Kind == fault.Unsupported) {
		return err
	}
	if r.Order != OrderByValue {
		return withAdvice(err, "write it as "+example(t)+"; the date order is set to "+r.Order.String())
	}
	return withAdvice(err, "write it as "+example(t))
}

// example is a value of type t as it can always be written.
func example(t Type) string {
	switch t {
	case Date:
		return "2024-12-31"
	case Timestamp:
		return "2024-12-31T23:59:59"
	}
	return "2024-12-31T23:59:59Z"
}

const reasonSeveralDates = "SEVERAL_DATES"

// dayAndMonth sets the date of which the first field isn't a year of four digits, by the order that is stated, or by the only one in which it
// is a date.
func (p *timestampParser) dayAndMonth(f [3]string) error {
	a, b, c := atoi(f[0]), atoi(f[1]), atoi(f[2])
	order := p.order
	if order == OrderByValue {
		dayFirst := b >= 1 && b <= 12 && a >= 1 && a <= daysIn(c, b)
		monthFirst := a >= 1 && a <= 12 && b >= 1 && b <= daysIn(c, a)
		switch {
		case len(f[2]) < 3:
			return fault.SQL(fault.Invalid, "22007", "%s is ambiguous because it has no four-digit year; write it as 2024-12-31, or set the stream's date_order: 'dmy', 'mdy' or 'ymd'",
				excerpt.Quote(p.text)).WithReason(reasonSeveralDates)
		case dayFirst && monthFirst && a != b:
			return fault.SQL(fault.Invalid, "22007", "%s could be %04d-%02d-%02d or %04d-%02d-%02d; write it in that format, or set the stream's date_order: 'dmy' or 'mdy'",
				excerpt.Quote(p.text), c, b, a, c, a, b).WithReason(reasonSeveralDates)
		}
		if order = MonthFirst; dayFirst {
			order = DayFirst
		}
	}
	switch order {
	case DayFirst:
		p.day, p.month, p.year, p.yearWidth = a, b, c, len(f[2])
	case YearFirst:
		p.year, p.month, p.day, p.yearWidth = a, b, c, len(f[0])
	default:
		p.month, p.day, p.year, p.yearWidth = a, b, c, len(f[2])
	}
	return nil
}
