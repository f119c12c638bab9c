package formatfn

import (
	"strings"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// parseTimeImpls is to_date and to_timestamp of text by a pattern, the reverse of to_char. Patterns of weeks, quarters, Roman
// numerals, Julian days and time zones' names are not read.
var parseTimeImpls = map[string]kernel.Impl{
	"to_timestamp(text, text)": patternCall(nil, record.RoundTimestamp),
	"to_date(text, text)":      patternCall(nil, func(t int64, _ int) int64 { return number.FloorDiv(t, number.MicrosPerDay) }),
}

// patternCall is f of the time that is read, which is l's unless the text tells a zone, and of the digits of a second that the pattern asks for.
func patternCall(l *record.Locale, f func(t int64, digits int) int64) kernel.Impl {
	return kernel.Impl{New: func() kernel.Func {
		var p timeFormat
		return func(c *kernel.Call) {
			for i := range c.N {
				if c.Null(i) {
					continue
				}
				p.set(kernel.BytesArg(c, 1, i))
				r, err := p.read(string(kernel.BytesArg(c, 0, i)))
				var t int64
				if err == nil {
					t, err = r.result()
				}
				if err == nil && !r.hasZone {
					t = l.Instant(t)
				}
				if err != nil {
					c.Fail(i, err)
					continue
				}
				c.Out.Ints[i] = f(t, r.digits)
			}
		}
	}}
}

// patternReader holds what was read of a text.
type patternReader struct {
	exact                bool // see ParseExact
	fixed                bool // a number has no more digits than its field: other digits follow
	text, rest           string
	year, month, day     int64
	dayOfYear            int64
	hour, min, sec, frac int64 // frac in microseconds
	digits               int   // of frac that count
	half                 int   // 1: am, 2: pm
	bc                   bool
	zone                 int64 // microseconds east of UTC
	hasZone              bool
}

// read reads the fields of s.
func (f *timeFormat) read(s string) (*patternReader, error) {
	r := &patternReader{exact: f.exact, text: s, rest: s, month: 1, day: 1, digits: 6}
	for i := range f.parts {
		p := &f.parts[i]
		if r.rest == "" && i > 0 && !f.exact {
			break // PostgreSQL takes what is missing for zero, too
		}
		if p.keyword < 0 && f.exact {
			after, ok := strings.CutPrefix(r.rest, p.text)
			if !ok {
				return nil, fault.SQL(fault.Invalid, "22007", "unmatched format separator %q", p.text)
			}
			r.rest = after
			continue
		}
		if p.keyword < 0 {
			r.separator(p.text)
			continue
		}
		r.fixed = i+1 < len(f.parts) && f.parts[i+1].keyword >= 0
		if err := r.field(formatKeywords[p.keyword]); err != nil {
			return nil, err
		}
	}
	if f.exact && r.rest != "" {
		return nil, fault.SQL(fault.Invalid, "22007", "trailing characters remain in input string after datetime format")
	}
	return r, nil
}

// separator passes over as much as the pattern has that isn't a letter or digit; PostgreSQL is as lenient.
func (r *patternReader) separator(text string) {
	for range text {
		if r.rest == "" {
			return
		}
		if c := r.rest[0]; c >= '0' && c <= '9' || c|0x20 >= 'a' && c|0x20 <= 'z' {
			if text[0] == ' ' || text[0] < '0' {
				return
			}
		}
		r.rest = r.rest[1:]
	}
}

func (r *patternReader) bad(what string) error {
	return fault.SQL(fault.Invalid, "22007", "invalid value %q for %q", kernel.Abbreviate([]byte(r.rest)), what)
}

// maxDigits bounds the digits of a number.
const maxDigits = 10

// number reads up to width digits, or all that there are where no other field follows.
func (r *patternReader) number(word string, width int) (n int64, digits int, err error) {
	r.rest = strings.TrimLeft(r.rest, " ")
	if !r.exact && !r.fixed {
		width = maxDigits
	}
	neg := false
	if word == "TZH" && r.rest != "" && (r.rest[0] == '-' || r.rest[0] == '+') {
		neg, r.rest = r.rest[0] == '-', r.rest[1:]
	}
	for digits < width && digits < len(r.rest) && r.rest[digits] >= '0' && r.rest[digits] <= '9' {
		n = n*10 + int64(r.rest[digits]-'0')
		digits++
	}
	if digits == 0 {
		return 0, 0, r.bad(word)
	}
	r.rest = r.rest[digits:]
	for _, suffix := range [...]string{"st", "nd", "rd", "th"} {
		if after, ok := textfn.CutPrefixFold(r.rest, suffix); ok {
			r.rest = after
			break
		}
	}
	if neg {
		n = -n
	}
	return n, digits, nil
}

// numbers says where the number of a keyword goes, and how many digits it has.
func (r *patternReader) numbers(word string) (to *int64, width int) {
	switch word {
	case "MM":
		return &r.month, 2
	case "DD":
		return &r.day, 2
	case "DDD":
		return &r.dayOfYear, 3
	case "HH24", "HH12", "HH":
		return &r.hour, 2
	case "MI":
		return &r.min, 2
	case "SS":
		return &r.sec, 2
	case "SSSS", "SSSSS":
		return &r.sec, 5
	}
	return nil, 0
}

func (r *patternReader) field(word string) error {
	if to, width := r.numbers(word); to != nil {
		n, _, err := r.number(word, width)
		*to = n
		if err == nil && (word == "HH12" || word == "HH") && (n < 1 || n > 12) {
			return fault.SQL(fault.Invalid, "22007", "hour %q is invalid for the 12-hour clock", kernel.Abbreviate([]byte(r.text)))
		}
		return err
	}
	switch upper := strings.ToUpper(word); upper {
	case "YYYY", "YYY", "YY", "Y", "IYYY":
		return r.readYear(upper)
	case "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6":
		return r.fraction(upper)
	case "MONTH", "MON":
		return r.name(word, monthNames[:], upper == "MON", &r.month)
	case "DAY", "DY":
		var ignored int64
		return r.name(word, dayNames[:], upper == "DY", &ignored)
	case "AM", "PM", "A.M.", "P.M.":
		return r.halves(word)
	case "AD", "BC", "A.D.", "B.C.":
		after, ok := textfn.CutPrefixFold(strings.ReplaceAll(r.rest, ".", ""), "bc")
		if !ok {
			if after, ok = textfn.CutPrefixFold(strings.ReplaceAll(r.rest, ".", ""), "ad"); !ok {
				return r.bad(word)
			}
			r.rest = after
			return nil
		}
		r.bc, r.rest = true, after
		return nil
	case "TZH":
		n, _, err := r.number(upper, 2)
		r.zone += n * number.MicrosPerHour
		r.hasZone = true
		return err
	case "TZM":
		n, _, err := r.number(upper, 2)
		if r.zone < 0 {
			n = -n
		}
		r.zone += n * number.MicrosPerMinute
		return err
	}
	return fault.SQL(fault.Unsupported, "0A000", "formatting field %q is only supported in to_char", word)
}

func (r *patternReader) readYear(word string) error {
	width := len(strings.TrimPrefix(word, "I"))
	most := width
	if width == 4 && !r.fixed {
		most = 6
	}
	n, digits, err := r.number(word, most)
	if err != nil {
		return err
	}
	switch { // years of fewer digits are those nearest to 2020
	case digits >= 4:
	case digits == 3 && width == 3:
		n += 1000 * int64(1+kernel.BoolToInt(n < 520))
	case digits <= 2 && width < 4 && n < 70:
		n += 2000
	case digits <= 2 && width < 4:
		n += 1900
	}
	r.year = n
	return nil
}

func (r *patternReader) fraction(word string) error {
	width := 6
	switch {
	case word == "MS":
		width = 3
	case word[0] == 'F':
		width = int(word[2] - '0')
	}
	n, digits, err := r.number(word, width)
	for range 6 - digits {
		n *= 10
	}
	r.frac = n
	switch {
	case r.exact || err != nil:
	case n >= number.MicrosPerSecond || word == "MS" && digits > 3:
		err = errOutOfRange(r.text)
	case word[0] == 'F':
		r.digits = width
	}
	return err
}

// name reads a name of the list, or its first three letters, and sets to to its number from 1.
func (r *patternReader) name(word string, names []string, short bool, to *int64) error {
	r.rest = strings.TrimLeft(r.rest, " ")
	for i, n := range names {
		for _, spelling := range [...]string{n, n[:3]} {
			if short && len(spelling) > 3 {
				continue
			}
			if after, ok := textfn.CutPrefixFold(r.rest, spelling); ok {
				*to, r.rest = int64(i+1), after
				return nil
			}
		}
	}
	return r.bad(word)
}

func (r *patternReader) halves(word string) error {
	for i, h := range [...]string{"am", "pm", "a.m.", "p.m."} {
		if after, ok := textfn.CutPrefixFold(strings.TrimLeft(r.rest, " "), h); ok {
			r.half, r.rest = i%2+1, after
			return nil
		}
	}
	return r.bad(word)
}

func (r *patternReader) result() (int64, error) {
	outOfRange := errOutOfRange(r.text)
	switch {
	case r.half != 0 && (r.hour < 1 || r.hour > 12):
		return 0, outOfRange
	case r.half == 1 && r.hour == 12:
		r.hour = 0
	case r.half == 2 && r.hour < 12:
		r.hour += 12
	}
	year := r.year
	switch {
	case year == 0:
		year = -1 // as PostgreSQL has it: without a year it is 1 BC
	case r.bc:
		year = -year
	}
	days, err := timefn.MakeDate(year, r.month, r.day)
	if r.dayOfYear > 0 {
		if r.year == 0 && !r.exact {
			return 0, fault.SQL(fault.Invalid, "22007", "cannot calculate day of year without year information")
		}
		if days, err = timefn.MakeDate(year, 1, 1); err == nil && r.dayOfYear > r.lastDay(year) {
			err = outOfRange
		}
		days += r.dayOfYear - 1
	}
	if err != nil || r.hour > 23 || r.min > 59 || r.sec > 59 && (r.sec >= 86400 || r.hour+r.min > 0) {
		return 0, outOfRange
	}
	t, err := number.TimestampOf(days, r.hour*number.MicrosPerHour+r.min*number.MicrosPerMinute+r.sec*number.MicrosPerSecond+r.frac)
	return t - r.zone, err
}

// lastDay returns the highest day that a year has, or that is taken for one.
func (r *patternReader) lastDay(year int64) int64 {
	if _, err := timefn.MakeDate(year, 2, 29); err != nil && !r.exact {
		return 365
	}
	return 366
}

func errOutOfRange(text string) error {
	return fault.SQL(fault.Invalid, "22008", "date/time field value out of range: %q", kernel.Abbreviate([]byte(text)))
}

// Parsed is the result of ParseExact.
type Parsed struct {
	UTC    int64 // microseconds since the epoch
	Offset int64 // microseconds east of UTC
	// HasDate, HasTime and HasZone report which kinds of fields the pattern contains.
	HasDate, HasTime, HasZone bool
}

// ParseExact parses text that must match a pattern of to_timestamp exactly, as the datetime method of a JSON path requires.
func ParseExact(text, pattern string) (Parsed, error) {
	f := timeFormat{anyCase: true}
	f.set([]byte(pattern))
	f.exact = true
	read, err := f.read(text)
	if err != nil {
		return Parsed{}, err
	}
	utc, err := read.result()
	if err != nil {
		return Parsed{}, err
	}
	p := Parsed{UTC: utc, Offset: read.zone}
	p.HasDate, p.HasTime, p.HasZone = f.fields()
	return p, nil
}

// fields tells which parts of a time the pattern has.
func (f *timeFormat) fields() (date, clock, zone bool) {
	for i := range f.parts {
		if f.parts[i].keyword < 0 {
			continue
		}
		switch strings.ToUpper(formatKeywords[f.parts[i].keyword]) {
		case "TZH", "TZM", "TZ", "OF":
			zone = true
		case "HH24", "HH12", "HH", "MI", "SS", "SSSS", "SSSSS", "MS", "US", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "AM", "PM", "A.M.", "P.M.":
			clock = true
		default:
			date = true
		}
	}
	return date, clock, zone
}
