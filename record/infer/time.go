package infer

import (
	"bytes"
	"regexp"
	"time"

	"github.com/millrace/millrace/record"
)

// The two ways to read a date, as indexes of a choice.
const (
	dayFirst = iota
	monthFirst
)

var dateOrders = [2]record.DateOrder{dayFirst: record.DayFirst, monthFirst: record.MonthFirst}

// times is the evidence of a column's dates and timestamps.
type times struct {
	orders             choice
	shortYear          example // 31/12/25, in which any field may be the year
	version            bool    // a value such as 1.2.10 is more likely a version number
	date, local, zoned example
	nanoseconds        example
	spans              [2]span // if the column is read in each way
}

// span describes a sequence of times, in microseconds.
type span struct {
	latest   int64
	disorder int64 // the furthest that a time was behind an earlier value
	started  bool
}

func (s *span) add(micros int64) {
	if !s.started || micros > s.latest {
		s.latest, s.started = micros, true
	}
	s.disorder = max(s.disorder, s.latest-micros)
}

// observe reports whether a value is a date or a timestamp, and adds it if so.
func (t *times) observe(text []byte, at Position, stated record.DateOrder) bool {
	d, ok := scanTime(text)
	if !ok {
		return false
	}
	var values [2]record.Value
	var valid [2]bool
	if !d.needsOrder() || stated == record.YearFirst {
		values[dayFirst], valid[dayFirst] = d.parse(stated)
		values[monthFirst], valid[monthFirst] = values[dayFirst], valid[dayFirst]
	} else {
		values[dayFirst], valid[dayFirst] = d.parse(record.DayFirst)
		// Every convention that writes dates with points puts the day first.
		if d.separator != '.' || !valid[dayFirst] || stated == record.MonthFirst {
			values[monthFirst], valid[monthFirst] = d.parse(record.MonthFirst)
		}
	}
	if d.needsOrder() && len(d.fields[2]) == 2 {
		t.shortYear.keep(text, at)
		t.version = t.version || d.separator == '.' && len(text) < len("31.12.25")
	}
	switch {
	case !valid[dayFirst] && !valid[monthFirst]:
		return false
	case !valid[monthFirst]:
		t.orders.only[dayFirst].keep(text, at)
	case !valid[dayFirst]:
		t.orders.only[monthFirst].keep(text, at)
	case values[dayFirst].Int != values[monthFirst].Int:
		t.orders.doubt.keep(text, at)
	}
	for i, v := range values {
		if valid[i] {
			t.spans[i].add(microsOf(v))
		}
	}
	switch d.typ {
	case record.Date:
		t.date.keep(text, at)
	case record.Timestamp:
		t.local.keep(text, at)
	default:
		t.zoned.keep(text, at)
	}
	if d.nanoseconds {
		t.nanoseconds.keep(text, at)
	}
	return true
}

// mayLearnFrom reports whether a text may be new evidence for the order of dates. It is much faster than observe.
func (t *times) mayLearnFrom(text []byte) bool {
	var d timeText
	if !d.scanDate(text) || !d.needsOrder() {
		return false
	}
	switch {
	case exceedsMonths(d.fields[1]):
		return !t.orders.only[monthFirst].found
	case exceedsMonths(d.fields[0]) || d.separator == '.':
		return !t.orders.only[dayFirst].found
	}
	return !t.orders.doubt.found
}

func exceedsMonths(field []byte) bool { return len(field) == 2 && string(field) > "12" }

func microsOf(v record.Value) int64 {
	if v.Type == record.Date {
		return v.Int * day
	}
	return v.Int
}

// timeText is a text that has the shape of a date or a timestamp.
type timeText struct {
	text        []byte
	fields      [3][]byte // of a date in digits; nil if the month has a name
	separator   byte
	rest        []byte // the time of day and the zone
	typ         record.Type
	nanoseconds bool
}

func (d *timeText) needsOrder() bool { return d.separator != 0 && len(d.fields[0]) <= 2 }

// NeedsOrder reports whether text starts with a date such as 01/02/2025, whose meaning depends on the order of its fields.
func NeedsOrder(text []byte) bool {
	if n := digitsLen(text); n == 0 || n > 2 {
		return false
	}
	var d timeText
	return d.scanDate(text)
}

// scanDate reads three groups of digits with equal separators.
func (d *timeText) scanDate(text []byte) bool {
	for i := range d.fields {
		n := digitsLen(text)
		d.fields[i], text = text[:n], text[n:]
		if n == 0 || i < 2 && (len(text) == 0 || i == 1 && text[0] != d.separator) {
			return false
		}
		if i < 2 {
			d.separator, text = text[0], text[1:]
		}
	}
	d.rest = text
	first, second, third := len(d.fields[0]), len(d.fields[1]), len(d.fields[2])
	switch {
	case d.separator != '-' && d.separator != '/' && d.separator != '.', second > 2:
		return false
	case first == 4: // 2025.1.2 and 2025-1-2 are more likely a version and a serial number
		return third <= 2 && (d.separator == '/' || second == 2 && third == 2)
	}
	return first <= 2 && (third == 2 || third == 4)
}

// namedMonth matches 31 Dec 2025, Dec 31, 2025 and 31-Dec-2025, with or without a weekday. Its group is the rest.
var namedMonth = regexp.MustCompile(`^(?:[A-Za-z]{3,9},? )?(?:\d\d?[ /-][A-Za-z]{3,9}[ /-]|[A-Za-z]{3,9} \d\d?,? )\d{4}(.*)$`)

func scanTime(text []byte) (d timeText, ok bool) {
	if len(text) < len("1/2/25") || len(text) > 64 {
		return d, false
	}
	if !d.scanDate(text) {
		m := namedMonth.FindSubmatch(text)
		if m == nil {
			return d, false
		}
		d = timeText{rest: m[1]}
	}
	d.text, d.typ = text, record.Date
	if len(d.rest) == 0 {
		return d, true
	}
	if d.rest = bytes.TrimPrefix(d.rest, []byte(",")); len(d.rest) == 0 || d.rest[0] != 'T' && d.rest[0] != ' ' {
		return d, false
	}
	d.rest = d.rest[1:]
	return d, d.scanClock(d.rest)
}

// scanClock reads a time of day with an optional zone. It accepts no abbreviation such as CST, which names several zones.
func (d *timeText) scanClock(text []byte) bool {
	n := digitsLen(text)
	if n == 0 || n > 2 || len(text) < n+3 || text[n] != ':' || digitsLen(text[n+1:]) != 2 {
		return false
	}
	if text = text[n+3:]; len(text) >= 3 && text[0] == ':' && digitsLen(text[1:]) == 2 {
		if text = text[3:]; len(text) > 1 && text[0] == '.' {
			n = digitsLen(text[1:])
			d.nanoseconds, text = len(bytes.TrimRight(text[1:1+n], "0")) > 6, text[1+n:]
		}
	}
	text = bytes.TrimLeft(text, " \u202f")
	if len(text) >= 2 && (text[0]|0x20 == 'a' || text[0]|0x20 == 'p') && text[1]|0x20 == 'm' {
		text = bytes.TrimLeft(text[2:], " ")
	}
	d.typ = record.TimestampTZ
	switch string(text) {
	case "":
		d.typ = record.Timestamp
		return true
	case "Z", "z", "UTC", "GMT":
		return true
	}
	return (text[0] == '+' || text[0] == '-') && len(text) >= 3 && len(bytes.Trim(text[1:], "0123456789:")) == 0
}

// parse converts the text with the stream's own parser. A date with its year last is rewritten in ISO 8601 first, which parses much faster.
func (d *timeText) parse(order record.DateOrder) (record.Value, bool) {
	text := d.text
	if d.needsOrder() && len(d.fields[2]) == 4 && (order == record.DayFirst || order == record.MonthFirst) {
		dayOfMonth, month := d.fields[0], d.fields[1]
		if order == record.MonthFirst {
			dayOfMonth, month = month, dayOfMonth
		}
		if exceedsMonths(month) {
			return record.Value{}, false
		}
		text = append(make([]byte, 0, 80), d.fields[2]...)
		for _, field := range [][]byte{month, dayOfMonth} {
			text = append(append(text, "-0"[:3-len(field)]...), field...)
		}
		if len(d.rest) > 2 && d.rest[2] == ':' && bytes.IndexByte(d.rest, ' ') < 0 && !bytes.ContainsAny(d.rest, "Mm") {
			text = append(append(text, 'T'), d.rest...)
		} else if len(d.rest) > 0 {
			text = append(append(text, ' '), d.rest...)
		}
		if len(d.rest) == len("23:59") {
			text = append(text, ":00"...)
		}
	}
	v, err := record.Reading{Order: order}.Parse(record.Field{Type: d.typ}, string(text))
	return v, err == nil
}

// ParseTime converts a date or timestamp to the type t. It fails if t would lose the time of day or a time zone offset.
func ParseTime(t record.Type, text []byte, order record.DateOrder) (record.Value, bool) {
	d, ok := scanTime(text)
	if !ok {
		return record.Value{}, false
	}
	v, ok := d.parse(order)
	if !ok || v.Type == t {
		return v, ok
	}
	if d.typ == record.TimestampTZ {
		d.typ = record.Timestamp
		if local, ok := d.parse(order); !ok || local.Int != v.Int {
			return record.Value{}, false
		}
	}
	if t == record.Date {
		return record.Value{Type: t, Int: v.Int / day}, v.Int%day == 0
	}
	return record.Value{Type: t, Int: microsOf(v)}, true
}

// LacksZone reports whether a text is a date or a timestamp without a time zone.
func LacksZone(text []byte, order record.DateOrder) bool {
	if d, ok := scanTime(text); ok {
		return d.typ != record.TimestampTZ
	}
	// The rarer spellings lack a zone if their value depends on the reader's.
	field := record.Field{Type: record.TimestampTZ}
	inUTC, err := (&record.Locale{Order: order}).Parse(field, string(text))
	if err != nil {
		return false
	}
	elsewhere, err := (&record.Locale{Order: order, Clocks: time.FixedZone("", 3600)}).Parse(field, string(text))
	return err == nil && elsewhere.Int != inUTC.Int
}

// isClock accepts 23:59:59 with an optional fraction. 10:30 may be a score or a duration.
func isClock(text []byte) bool {
	if len(text) < len("23:59:59") || len(text) > len("23:59:59.999999") || text[2] != ':' || text[5] != ':' ||
		len(bytes.Trim(text, "0123456789:.")) > 0 || string(text[:2]) > "23" || text[6] > '5' {
		return false
	}
	_, err := record.ParseText(record.Time, string(text))
	return err == nil
}
