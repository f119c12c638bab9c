package record

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Reading says how text and numbers are read that people and their programs write, beyond PostgreSQL's input syntax, and what of
// that syntax is refused because it could mean two things, such as 01/02/2024. The zero value has no options: what needs one is refused, with an
// error that names it.
type Reading struct {
	Unit  TimeUnit  // of times that are numbers
	Order DateOrder // of dates whose first field isn't the year
	// Decimal is the mark before a number's fraction, ',' or '.', in text whose thousands may be grouped by the other mark, by blanks or by
	// apostrophes. 0: a point, and nothing is grouped.
	Decimal byte

	locale *Locale // set: PostgreSQL's syntax alone is read, as a client with these settings means it
	older  bool    // records have no values that came later than their types
	flat   bool    // GeoJSON with an altitude is invalid
}

// AllowsExtendedValues reports whether records may contain infinite numbers and multidimensional arrays.
func (r *Reading) AllowsExtendedValues() bool { return r != nil && !r.older }

// TimeUnit is what a number counts that stands for a time, since the Unix epoch.
type TimeUnit uint8

const (
	UnitBySize TimeUnit = iota // a number that has as many digits as such times between 1973 and 2286, and no other
	Seconds
	Milliseconds
	Microseconds
	Nanoseconds
	Days
)

// timeUnits are the names of units, the one that is stored first.
var timeUnits = [...][]string{
	UnitBySize:   {""},
	Seconds:      {"s", "sec", "second", "seconds"},
	Milliseconds: {"ms", "millis", "millisecond", "milliseconds"},
	Microseconds: {"us", "µs", "micros", "microsecond", "microseconds"},
	Nanoseconds:  {"ns", "nanos", "nanosecond", "nanoseconds"},
	Days:         {"days", "day", "d"},
}

// DateOrder is the order of the fields in dates such as 01/02/2024, 1.2.24 and 1-2-2024. A first field of four digits is always the year.
type DateOrder uint8

const (
	OrderByValue DateOrder = iota // a date that is one in one order only, with a year of four digits
	DayFirst
	MonthFirst
	YearFirst
)

// dateOrders are the names of orders, as PostgreSQL's DateStyle has them.
var dateOrders = [...][]string{OrderByValue: {""}, DayFirst: {"dmy"}, MonthFirst: {"mdy"}, YearFirst: {"ymd"}}

// ParseTimeUnit returns the unit of a name in any case: s, ms, us, ns, days, and what they are short for.
func ParseTimeUnit(name string) (TimeUnit, bool) {
	i, ok := indexOfName(timeUnits[:], name)
	return TimeUnit(i), ok
}

// String returns the unit's short name.
func (u TimeUnit) String() string { return timeUnits[u][0] }

// ParseDateOrder returns the order of a name in any case: dmy, mdy or ymd.
func ParseDateOrder(name string) (DateOrder, bool) {
	i, ok := indexOfName(dateOrders[:], name)
	return DateOrder(i), ok
}

// String returns the order's name.
func (o DateOrder) String() string { return dateOrders[o][0] }

func indexOfName(all [][]string, name string) (int, bool) {
	for i, names := range all {
		for _, n := range names {
			if strings.EqualFold(n, name) {
				return i, true
			}
		}
	}
	return 0, false
}

// Parse reads s as a value of the column f, which it is made to fit. Errors are those of ParseText, and say what to write instead.
func (r Reading) Parse(f Field, s string) (Value, error) {
	v, err := f.parse(s, &r)
	if err != nil {
		return v, err
	}
	_, err = f.Declared.Fit(nil, &v)
	return v, err
}

// parse reads s as a value of type t, which is neither an array nor a row.
func (r *Reading) parse(t Type, s string) (Value, error) {
	switch {
	case r.locale != nil:
		return r.locale.parse(t, s, r)
	case t == Geometry && r.rejectsAltitude([]byte(s)):
		return Value{}, errAltitude
	case t.IsInstant() || t == Date:
		micros, err := r.instant(t, []byte(s))
		return Value{Type: t, Int: micros}, err
	case r.Decimal != 0 && (t == BigInt || t == Double || t == Numeric):
		plain, ok := plainNumber(s, r.Decimal)
		if !ok {
			return Value{}, withAdvice(syntaxError(t, s), "the decimal separator is set to "+string(r.Decimal))
		}
		s = plain
	}
	v, err := ParseText(t, s)
	if err != nil {
		v, err = r.meant(t, s, err)
	}
	return v, err
}

// Versions of the rules by which a stream's records are read. A stream keeps its own, so that views over it keep their answers: what changes what a
// record is takes a new version.
const (
	ReadingExact   = 1 // PostgreSQL's syntax, JSON's kinds of values and exact names; numbers for times are microseconds
	ReadingLenient = 2 // and what else is meant without doubt: see Reading
	ReadingWhole   = 3 // and the values that came later than their types: see IsLater
	ReadingNewest  = ReadingWhole
)

// ReadingVersion returns the version of the rules of a stream's records.
func ReadingVersion(def *millracev1.Reading) int {
	if def.GetAllValues() {
		return ReadingWhole
	}
	return int(max(def.GetVersion(), ReadingExact))
}

// ReadsExactly reports whether records are decoded by the rules of ReadingExact. def may be nil.
func ReadsExactly(def *millracev1.Reading) bool { return def.GetVersion() <= ReadingExact }

// ParseReadingVersion parses the value of the option reading.
func ParseReadingVersion(text string) (version int, ok bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return int(n), err == nil && n >= ReadingExact && n <= ReadingNewest
}

// ReadsByNewestRules reports whether records are decoded like those of a new stream.
func ReadsByNewestRules(def *millracev1.Reading) bool { return ReadingVersion(def) == ReadingNewest }

// NewestReading returns how the records of a new stream are read.
func NewestReading() *millracev1.Reading {
	return &millracev1.Reading{Version: ReadingLenient, AllValues: true}
}

// SetReadingVersion makes def say a version. Version 3 is 2 and a field, since clients that don't know it can go on: to them such records are only rarely
// another thing.
func SetReadingVersion(def *millracev1.Reading, version int) {
	def.Version, def.AllValues = uint32(min(version, ReadingLenient)), version == ReadingWhole
}

// ReadingOf returns the parsing rules of a stream, or nil for ReadingExact.
func ReadingOf(s *streamv1.Stream) (*Reading, error) {
	def := s.Reading
	if def.GetVersion() > ReadingLenient {
		return nil, fault.New(fault.Invalid, "stream %q uses version %d of the decoding rules, but this program supports up to version %d; upgrade it",
			s.Name, def.Version, ReadingNewest)
	}
	unit, ok := ParseTimeUnit(def.GetTimeUnit())
	order, known := ParseDateOrder(def.GetDateOrder())
	switch {
	case !ok || !known:
		return nil, fault.New(fault.Invalid, "stream %q has an unknown time_unit %q or date_order %q", s.Name, def.TimeUnit, def.DateOrder)
	case !ReadsExactly(def):
		return &Reading{Unit: unit, Order: order, older: !def.AllValues, flat: !def.Altitudes}, nil
	case unit != UnitBySize || order != OrderByValue:
		return nil, fault.New(fault.Invalid, "stream %q: time_unit and date_order need reading = %d", s.Name, ReadingLenient)
	}
	return nil, nil
}

// HasReal reports whether a column is or contains a REAL.
func HasReal(columns []*millracev1.Column) bool {
	return slices.ContainsFunc(columns, func(c *millracev1.Column) bool {
		d, _ := ParseDeclared(c.Declared) // an invalid one has no REAL
		return d.HasReal()
	})
}
