package record

import (
	"strings"
	"time"
)

// Locale is what a client has set about times: TimeZone, DateStyle and IntervalStyle. nil is UTC; ISO, MDY; postgres, in which everything is
// written and read that is kept.
type Locale struct {
	Zone     string        `json:"zone,omitempty"` // as SHOW tells it; empty: UTC
	Dates    DateStyle     `json:"dates,omitempty"`
	Order    DateOrder     `json:"order,omitempty"` // of dates that don't begin with the year; OrderByValue stands for MonthFirst
	Interval IntervalStyle `json:"interval,omitempty"`
	// Clocks is what Zone names, which whoever decodes a Locale has to look up; nil: UTC.
	Clocks *time.Location `json:"-"`
}

// DateStyle is how PostgreSQL's setting of that name has times written.
type DateStyle string

const (
	DatesISO      DateStyle = ""         // 2026-01-02 13:00:00+01
	DatesSQL      DateStyle = "SQL"      // 01/02/2026 13:00:00 CET
	DatesPostgres DateStyle = "Postgres" // Fri Jan 02 13:00:00 2026 CET
	DatesGerman   DateStyle = "German"   // 02.01.2026 13:00:00 CET
)

// InJSON returns l for times in JSON, which are ISO 8601's whatever the styles are.
func (l *Locale) InJSON() *Locale {
	if l == nil || l.Dates == DatesISO && l.Interval == IntervalPostgres {
		return l
	}
	return &Locale{Zone: l.Zone, Clocks: l.Clocks}
}

// Offset returns by how many microseconds the clocks are ahead of UTC at a time.
func (l *Locale) Offset(t int64) int64 {
	if l == nil || l.Clocks == nil || IsInfinite(t) {
		return 0
	}
	return ZoneOffset(l.Clocks, t)
}

// Instant returns when the clocks show a time.
func (l *Locale) Instant(local int64) int64 {
	if l == nil || l.Clocks == nil || IsInfinite(local) {
		return local
	}
	return ZoneInstant(l.Clocks, local)
}

// ZoneName returns what the clocks' time is called at a time, such as CET, or +03.
func (l *Locale) ZoneName(t int64) string {
	if l == nil || l.Clocks == nil {
		return "UTC"
	}
	name, _ := time.UnixMicro(t).In(l.Clocks).Zone()
	return name
}

// ZoneOffset returns by how many microseconds a zone is ahead of UTC at a time.
func ZoneOffset(l *time.Location, t int64) int64 {
	_, seconds := time.UnixMicro(t).In(l).Zone()
	return int64(seconds) * MicrosPerSecond
}

// ZoneInstant returns when a zone's clocks show a time. Where they show it twice, or never, as they are changed, PostgreSQL
// takes the offset after the change, or before it.
func ZoneInstant(l *time.Location, local int64) int64 {
	before, after := ZoneOffset(l, local-MicrosPerDay), ZoneOffset(l, local+MicrosPerDay)
	if before == after {
		return local - before
	}
	first, second := local-before, local-after
	isFirst, isSecond := ZoneOffset(l, first) == before, ZoneOffset(l, second) == after
	if isSecond || !isFirst && second > first {
		return second
	}
	return first
}

// Parse is ParseText for a column's type as it was declared, with times as the client writes them.
func (l *Locale) Parse(f Field, s string) (Value, error) {
	if l == nil {
		return f.parse(s, nil)
	}
	return f.parse(s, &Reading{locale: l})
}

// parse reads s as a value of type t, which is neither an array nor a row.
func (l *Locale) parse(t Type, s string, r *Reading) (Value, error) {
	if !t.IsInstant() && t != Date {
		return ParseText(t, s)
	}
	if infinite, ok := parseInfinity([]byte(s)); ok {
		return Value{Type: t, Int: infinite}, nil
	}
	if v, ok := isoTime(t, []byte(s)); ok { // in which nothing depends on the order of dates
		if t == TimestampTZ && !strings.ContainsAny(s[len("2026-01-02T13:00:00"):], "+-zZ") {
			v = l.Instant(v)
		}
		return Value{Type: t, Int: v}, nil
	}
	p, err := parseFields(s, t, r)
	if err != nil {
		return Value{}, err
	}
	if t != TimestampTZ {
		p.offset = 0
	}
	micros, err := p.result()
	if err != nil {
		return Value{}, err
	}
	if t == TimestampTZ && !p.hasZone {
		micros = l.Instant(micros)
	}
	return Value{Type: t, Int: inUnit(t, micros)}, nil
}

// changes tells whether values of type t, which is neither an array nor a row, look other than without a Locale.
func (l *Locale) changes(t Type) bool {
	switch {
	case l == nil:
		return false
	case t == IntervalT:
		return l.Interval != IntervalPostgres
	case t == TimestampTZ:
		return l.Clocks != nil || l.Dates != DatesISO
	}
	return l.Dates != DatesISO && (t == Timestamp || t == Date)
}

// append appends a value of a type that changes.
func (l *Locale) append(dst []byte, v Value) []byte {
	if v.Type == IntervalT {
		return l.Interval.append(dst, v.Interval)
	}
	if IsInfinite(v.Int) {
		return appendInfinity(dst, v.Int)
	}
	local := v.Int
	switch v.Type {
	case Date:
		year, month, day := civilDate(v.Int)
		return appendEra(l.appendDate(dst, year, month, day, l.Dates == DatesPostgres), year)
	case TimestampTZ:
		local += l.Offset(v.Int)
	}
	days := floorDiv(local, MicrosPerDay)
	clock := local - days*MicrosPerDay
	year, month, day := civilDate(days)
	if l.Dates == DatesPostgres {
		dst = l.appendWordy(dst, year, month, day, clock, days)
	} else {
		dst = appendClock(append(l.appendDate(dst, year, month, day, false), ' '), clock, false)
	}
	switch {
	case v.Type != TimestampTZ:
	case l.Dates == DatesISO:
		dst = appendOffset(dst, local-v.Int)
	default:
		dst = append(append(dst, ' '), l.ZoneName(v.Int)...)
	}
	return appendEra(dst, year)
}

// appendEra ends a date whose year is counted before Christ.
func appendEra(dst []byte, year int) []byte {
	if year <= 0 {
		return append(dst, " BC"...)
	}
	return dst
}

// appendDate appends a date in digits.
func (l *Locale) appendDate(dst []byte, year, month, day int, dashes bool) []byte {
	if year <= 0 {
		year = 1 - year
	}
	if l.Dates == DatesISO {
		return appendDate(dst, year, month, day)
	}
	first, second, mark := month, day, byte('/')
	if l.Order == DayFirst || l.Dates == DatesGerman {
		first, second = day, month
	}
	if dashes {
		mark = '-'
	} else if l.Dates == DatesGerman {
		mark = '.'
	}
	dst = append(appendTwo(dst, first), mark)
	dst = append(appendTwo(dst, second), mark)
	return appendYear(dst, year)
}

// appendWordy appends Fri Jan 02 13:00:00 2026.
func (l *Locale) appendWordy(dst []byte, year, month, day int, clock, days int64) []byte {
	if year <= 0 {
		year = 1 - year
	}
	weekday := [...]string{"Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"}[days-floorDiv(days, 7)*7] // the epoch was a Thursday
	name := monthNames[month-1]
	name = string(name[0]-'a'+'A') + name[1:3]
	dst = append(append(dst, weekday...), ' ')
	if l.Order == DayFirst {
		dst = append(append(appendTwo(dst, day), ' '), name...)
	} else {
		dst = appendTwo(append(append(dst, name...), ' '), day)
	}
	dst = appendClock(append(dst, ' '), clock, false)
	return appendYear(append(dst, ' '), year)
}

func appendTwo(dst []byte, n int) []byte { return append(dst, byte('0'+n/10), byte('0'+n%10)) }

func appendYear(dst []byte, year int) []byte {
	if year >= 10000 {
		return appendTwo(appendYear(dst, year/100), year%100)
	}
	return appendTwo(appendTwo(dst, year/100), year%100)
}

// appendOffset appends an offset from UTC with as few parts as it needs: +01, -03:30.
func appendOffset(dst []byte, micros int64) []byte {
	sign, s := byte('+'), int(micros/MicrosPerSecond)
	if s < 0 {
		sign, s = '-', -s
	}
	dst = appendTwo(append(dst, sign), s/3600)
	if s%3600 != 0 {
		dst = appendTwo(append(dst, ':'), s/60%60)
	}
	if s%60 != 0 {
		dst = appendTwo(append(dst, ':'), s%60)
	}
	return dst
}
