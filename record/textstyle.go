package record

import (
	"math"
	"slices"
	"strconv"
)

// TextStyle prints values where that depends on more than their type: on what a column was declared as, and on what a client has set. The
// zero value prints as AppendText does.
type TextStyle struct {
	Declared Declared // numbers that were declared REAL have fewer digits before the exponent
	Locale   *Locale
}

// IntervalStyle is PostgreSQL's setting of that name.
type IntervalStyle string

const (
	IntervalPostgres IntervalStyle = "" // 1 year 2 mons 3 days 04:05:06
	IntervalVerbose  IntervalStyle = "postgres_verbose"
	IntervalStandard IntervalStyle = "sql_standard"
	IntervalISO      IntervalStyle = "iso_8601" // P1Y2M3DT4H5M6S
)

// Matters tells whether the values of a column of type t look other than AppendText prints them.
func (s TextStyle) Matters(t Type) bool {
	switch t.Elem() {
	case Double:
		return s.Declared.Kind == DeclaredReal
	case Row:
		return s.Locale != nil || slices.ContainsFunc(s.Declared.Fields, func(f Field) bool { return s.field(f).Matters(f.Type) })
	}
	return s.Locale.changes(t.Elem())
}

func (s TextStyle) field(f Field) TextStyle {
	return TextStyle{Declared: f.Declared, Locale: s.Locale}
}

// Append appends a value's text; of NULL nothing.
func (s TextStyle) Append(dst []byte, v Value) []byte {
	switch {
	case v.Null:
		return dst
	case v.Type == Double && s.Declared.Kind == DeclaredReal:
		return appendReal(dst, v.Float)
	case s.Locale.changes(v.Type):
		return s.Locale.append(dst, v)
	case v.Type == Row && s.Matters(Row):
		return s.appendRow(dst, v.Bytes)
	case v.Type.IsArray() && s.Matters(v.Type):
		return s.appendArray(dst, v)
	}
	return AppendTextValue(dst, v)
}

func (s TextStyle) appendArray(dst []byte, v Value) []byte {
	elems := ElementsOf(v.Type, v.Bytes)
	return appendNested(dst, shapeOf(v.Bytes), &elems, "{}", func(dst []byte, i int) []byte {
		return AppendArrayElement(dst, s.Append(nil, elems.Value(i)))
	})
}

func (s TextStyle) appendRow(dst, src []byte) []byte {
	fields, err := RowFields(nil, src)
	if err != nil {
		return appendRowText(dst, src)
	}
	dst = append(dst, '(')
	for i, f := range fields {
		if i > 0 {
			dst = append(dst, ',')
		}
		if f.Null {
			continue
		}
		of := s.field(Field{})
		if i < len(s.Declared.Fields) {
			of = s.field(s.Declared.Fields[i])
		}
		dst = appendRowField(dst, of.Append(nil, f))
	}
	return append(dst, ')')
}

// appendReal appends v as PostgreSQL prints a REAL: the shortest digits that read back as that, with an exponent below 1e-4 and from 1e6 on.
func appendReal(dst []byte, v float64) []byte {
	f := float32(v)
	switch a := math.Abs(v); {
	case f == 0 || f != f || math.IsInf(float64(f), 0):
		return appendDouble(dst, float64(f))
	case a >= 1e-4 && a < 1e6:
		return strconv.AppendFloat(dst, float64(f), 'f', -1, 32)
	}
	// Digits exactly halfway to the next number aren't used: 3e10 prints as 3.0000001e+10. See appendDoubleInside.
	start := len(dst)
	dst = strconv.AppendFloat(dst, float64(f), 'e', -1, 32)
	for prec := 1; prec <= 8 && isHalfway(dst[start:], f); prec++ {
		if longer := strconv.AppendFloat(nil, float64(f), 'e', prec, 32); len(longer) > len(dst)-start {
			dst = append(dst[:start], longer...)
		}
	}
	return dst
}

// isHalfway tells whether text is exactly between f and one of its neighbours, which a double holds.
func isHalfway(text []byte, f float32) bool {
	v, err := strconv.ParseFloat(string(text), 64)
	below, above := math.Nextafter32(f, float32(math.Inf(-1))), math.Nextafter32(f, float32(math.Inf(1)))
	return err == nil && (v == (float64(below)+float64(f))/2 || v == (float64(f)+float64(above))/2)
}

// interval is the parts of an interval as PostgreSQL's EncodeInterval has them: those of a kind have one sign.
type interval struct{ year, mon, day, hour, min, sec, usec int64 }

func (v interval) parts() []int64 { return []int64{v.year, v.mon, v.day, v.hour, v.min, v.sec, v.usec} }

func (s IntervalStyle) append(dst []byte, v Interval) []byte {
	const second = 1_000_000
	p := interval{
		year: int64(v.Months / 12), mon: int64(v.Months % 12), day: int64(v.Days),
		hour: v.Micros / (3600 * second), min: v.Micros / (60 * second) % 60, sec: v.Micros / second % 60, usec: v.Micros % second,
	}
	switch s {
	case IntervalISO:
		return p.appendISO(dst)
	case IntervalStandard:
		return p.appendStandard(dst)
	case IntervalVerbose:
		return p.appendVerbose(dst)
	}
	return appendInterval(dst, v)
}

// appendSeconds appends the seconds without their sign.
func (v interval) appendSeconds(dst []byte, pad bool) []byte {
	sec := max(v.sec, -v.sec)
	if pad && sec < 10 {
		dst = append(dst, '0')
	}
	return appendMicros(strconv.AppendInt(dst, sec, 10), int(max(v.usec, -v.usec)), false)
}

func (v interval) appendISO(dst []byte) []byte {
	if v == (interval{}) {
		return append(dst, "PT0S"...)
	}
	part := func(n int64, unit byte) {
		if n != 0 {
			dst = append(strconv.AppendInt(dst, n, 10), unit)
		}
	}
	dst = append(dst, 'P')
	part(v.year, 'Y')
	part(v.mon, 'M')
	part(v.day, 'D')
	if v.hour != 0 || v.min != 0 || v.sec != 0 || v.usec != 0 {
		dst = append(dst, 'T')
	}
	part(v.hour, 'H')
	part(v.min, 'M')
	if v.sec != 0 || v.usec != 0 {
		if v.sec < 0 || v.usec < 0 {
			dst = append(dst, '-')
		}
		dst = append(v.appendSeconds(dst, false), 'S')
	}
	return dst
}

func (v interval) appendStandard(dst []byte) []byte {
	negative := slices.ContainsFunc(v.parts(), func(n int64) bool { return n < 0 })
	positive := slices.ContainsFunc(v.parts(), func(n int64) bool { return n > 0 })
	months := v.year != 0 || v.mon != 0
	times := v.day != 0 || v.hour != 0 || v.min != 0 || v.sec != 0 || v.usec != 0
	number := func(n int64) { dst = strconv.AppendInt(dst, max(n, -n), 10) }
	clock := func() {
		number(v.hour)
		minutes := max(v.min, -v.min)
		dst = append(dst, ':', byte('0'+minutes/10), byte('0'+minutes%10), ':')
		dst = v.appendSeconds(dst, true)
	}
	sign := func(negative bool) {
		if dst = append(dst, '+'); negative {
			dst[len(dst)-1] = '-'
		}
	}
	switch {
	case !negative && !positive:
		return append(dst, '0')
	case negative && positive || months && times: // not the standard's: each part has its sign
		sign(v.year < 0 || v.mon < 0)
		number(v.year)
		dst = append(dst, '-')
		number(v.mon)
		dst = append(dst, ' ')
		sign(v.day < 0)
		number(v.day)
		dst = append(dst, ' ')
		sign(v.hour < 0 || v.min < 0 || v.sec < 0 || v.usec < 0)
		clock()
		return dst
	case negative:
		dst = append(dst, '-')
	}
	if months {
		number(v.year)
		dst = append(dst, '-')
		number(v.mon)
		return dst
	}
	if v.day != 0 {
		number(v.day)
		dst = append(dst, ' ')
	}
	clock()
	return dst
}

func (v interval) appendVerbose(dst []byte) []byte {
	dst = append(dst, '@')
	zero, before := true, false // before: the first part is negative, and the others' signs are told from there
	for i, unit := range []string{"year", "mon", "day", "hour", "min"} {
		n := v.parts()[i]
		if n == 0 {
			continue
		}
		if zero {
			before = n < 0
		}
		if before {
			n = -n
		}
		dst = append(append(strconv.AppendInt(append(dst, ' '), n, 10), ' '), unit...)
		if n != 1 {
			dst = append(dst, 's')
		}
		zero = false
	}
	if v.sec != 0 || v.usec != 0 {
		dst = append(dst, ' ')
		switch negative := v.sec < 0 || v.usec < 0; {
		case zero:
			before = negative
		case negative != before:
			dst = append(dst, '-')
		}
		dst = append(v.appendSeconds(dst, false), " sec"...)
		if max(v.sec, -v.sec) != 1 || v.usec != 0 {
			dst = append(dst, 's')
		}
		zero = false
	}
	if zero {
		dst = append(dst, " 0"...)
	}
	if before {
		dst = append(dst, " ago"...)
	}
	return dst
}
