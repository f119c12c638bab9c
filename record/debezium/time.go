package debezium

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// encoding is the meaning of an integer: a number of units since 1970 or since midnight, or a duration.
type encoding struct {
	typ  record.Type
	unit record.TimeUnit
}

// encodings are the logical types that Debezium and Kafka Connect write as integers.
var encodings = map[string]encoding{
	"io.debezium.time.Date":                   {record.Date, record.Days},
	"org.apache.kafka.connect.data.Date":      {record.Date, record.Days},
	"io.debezium.time.Time":                   {record.Time, record.Milliseconds},
	"org.apache.kafka.connect.data.Time":      {record.Time, record.Milliseconds},
	"io.debezium.time.MicroTime":              {record.Time, record.Microseconds},
	"io.debezium.time.NanoTime":               {record.Time, record.Nanoseconds},
	"io.debezium.time.Timestamp":              {record.Timestamp, record.Milliseconds},
	"org.apache.kafka.connect.data.Timestamp": {record.Timestamp, record.Milliseconds},
	"io.debezium.time.MicroTimestamp":         {record.Timestamp, record.Microseconds},
	"io.debezium.time.NanoTimestamp":          {record.Timestamp, record.Nanoseconds},
	"io.debezium.time.MicroDuration":          {record.IntervalT, record.Microseconds},
	"io.debezium.time.NanoDuration":           {record.IntervalT, record.Nanoseconds},
}

// infinities are the integers that stand for PostgreSQL's infinite values.
var infinities = map[record.Type]map[int64]int64{
	record.Timestamp: {
		9223372036825200000: record.Infinity, math.MaxInt64: record.Infinity,
		-9223372036832400000: record.MinusInfinity, math.MinInt64: record.MinusInfinity,
	},
	record.Date: { // these result from overflows, which differ between versions and between the snapshot and the log
		2146033979: record.Infinity, -2147472692: record.Infinity, -622191234: record.Infinity,
		-2147472691: record.MinusInfinity, -625821272: record.MinusInfinity,
	},
}

const (
	dayMillis = 24 * 60 * 60 * 1000
	// lastMillis is the end of the year 9999, the limit of all supported databases except PostgreSQL.
	lastMillis = 253402300800000
	// These are years in milliseconds. As microseconds they are all in the first seven weeks of 1970.
	year1973, year2020, year2035, year2100 = 100_000_000_000, 1_577_836_800_000, 2_051_222_400_000, 4_102_444_800_000
)

// integer appends an integer for a column that is not numeric.
func (c *Converter) integer(dst []byte, n int64, f record.Field, s *schema) ([]byte, error) {
	var e encoding
	if s != nil {
		e = encodings[s.Name]
	} else {
		e = c.encodingOf(n, f)
	}
	if e.typ == record.Unknown { // the rules for all JSON records apply
		return strconv.AppendInt(dst, n, 10), nil
	}
	if e.typ == record.Time && f.Type == record.IntervalT { // MySQL's TIME is a duration
		e.typ = record.IntervalT
	}
	v, ok := e.value(n)
	if !ok {
		return nil, fmt.Errorf("%d (in %s) is out of range for type %s", n, e.unit, e.typ)
	}
	return appendString(dst, string(record.AppendTextValue(nil, v))), nil
}

func (e encoding) value(n int64) (v record.Value, ok bool) {
	v.Type = e.typ
	if v.Int, ok = infinities[e.typ][n]; ok {
		return v, true
	}
	switch e.unit {
	case record.Milliseconds:
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return v, false
		}
		n *= 1000
	case record.Nanoseconds:
		n = n/1000 + n%1000/500 // rounded to the nearest microsecond
	}
	switch v.Int = n; e.typ {
	case record.Date:
		return v, n >= record.MinDate && n <= record.MaxDate
	case record.Time:
		return v, n >= 0 && n <= dayMillis*1000
	case record.IntervalT:
		return record.Value{Type: e.typ, Interval: record.Interval{Micros: n}}, true
	}
	return v, n >= record.MinTimestamp && n <= record.MaxTimestamp
}

// encodingOf returns the encoding that Debezium uses by default for an upstream column of the same type as f.
func (c *Converter) encodingOf(n int64, f record.Field) encoding {
	switch f.Type {
	case record.Date:
		if n >= math.MinInt32 && n <= math.MaxInt32 {
			return encoding{record.Date, record.Days}
		}
	case record.IntervalT:
		return encoding{record.IntervalT, record.Microseconds}
	case record.Time:
		return encoding{record.Time, c.timeUnit(n, f)}
	case record.Timestamp, record.TimestampTZ:
		if _, infinite := infinities[record.Timestamp][n]; infinite {
			return encoding{record.Timestamp, record.Microseconds}
		}
		if c.Unit == record.UnitBySize || c.Unit == record.Days {
			return encoding{record.Timestamp, c.timestampUnit(n, f)}
		}
	}
	return encoding{}
}

func hasPrecision(f record.Field) bool { return f.Declared.Kind != record.DeclaredNothing }

func (c *Converter) timeUnit(n int64, f record.Field) record.TimeUnit {
	switch {
	case c.origin == "mysql" || c.origin == "mariadb":
	case n > dayMillis*1000 && !c.fromPostgreSQL():
		return record.Nanoseconds
	case n > dayMillis:
		c.learn(f, record.Microseconds)
	case hasPrecision(f) && f.Declared.Size <= 3:
		return record.Milliseconds
	case !hasPrecision(f) && n > 0 && c.units[f.Name] == record.UnitBySize:
		c.warn(n, f, record.Microseconds)
	}
	return record.Microseconds
}

func (c *Converter) fromPostgreSQL() bool { return c.origin == "" || c.origin == "postgresql" }

// timestampUnit returns the unit that the column's precision implies. Without a precision, the column's earlier values decide, and then the database: its
// default is six digits in PostgreSQL, but at most three in MySQL and SQL Server.
func (c *Converter) timestampUnit(n int64, f record.Field) record.TimeUnit {
	beyond := func(limit int64) bool { return n >= limit || n <= -limit }
	switch {
	case beyond(lastMillis*1000) && !c.fromPostgreSQL():
		return record.Nanoseconds
	case hasPrecision(f) && f.Declared.Size > 3:
		return record.Microseconds
	case hasPrecision(f) && n >= year1973*1000 && n < year2100*1000 && beyond(lastMillis): // the upstream column is more precise
		return record.Microseconds
	case hasPrecision(f):
		return record.Milliseconds
	case beyond(lastMillis):
		c.learn(f, record.Microseconds)
		return record.Microseconds
	case c.units[f.Name] != record.UnitBySize:
		return c.units[f.Name]
	case !c.fromPostgreSQL():
		if n > 2*year2100 && n < lastMillis-dayMillis {
			c.warn(n, f, record.Milliseconds)
		}
		return record.Milliseconds
	case n >= year2020 && n < year2035: // much more likely a TIMESTAMP(3) of today than a time between 19 and 24 January 1970
		c.learn(f, record.Milliseconds)
		c.warn(n, f, record.Milliseconds)
		return record.Milliseconds
	case n >= year1973 && n < year2100:
		c.warn(n, f, record.Microseconds)
	}
	return record.Microseconds
}

func (c *Converter) learn(f record.Field, unit record.TimeUnit) {
	if c.units == nil {
		c.units = map[string]record.TimeUnit{}
	}
	c.units[f.Name] = unit
}

func (c *Converter) warn(n int64, f record.Field, unit record.TimeUnit) {
	c.warnOnce(f, "the records have no schema and the column has no precision, so %d was read in %s; if that is wrong, recreate the table with "+
		"the upstream precision, such as %s(3), or set value.converter.schemas.enable=true in the Debezium connector", n, unit, f.Type)
}

// warnOnce reports the first value of a column whose meaning was guessed.
func (c *Converter) warnOnce(f record.Field, format string, args ...any) {
	if c.Warn == nil || c.warned[f.Name] {
		return
	}
	if c.warned == nil {
		c.warned = map[string]bool{}
	}
	c.warned[f.Name] = true
	c.Warn(fmt.Sprintf("column %q: ", f.Name) + fmt.Sprintf(format, args...))
}

// withEra rewrites the years of ISO 8601 that PostgreSQL's syntax lacks: +12345 is 12345, and -0043 is 44 BC.
func withEra(text string) string {
	if len(text) < len("0000-00-00") {
		return text
	}
	end := 1 + strings.IndexByte(text[1:], '-')
	year, err := strconv.ParseInt(text[:end], 10, 32)
	switch {
	case err != nil || end < 4:
		return text
	case year <= 0:
		return fmt.Sprintf("%04d%s BC", 1-year, text[end:])
	}
	return strings.TrimPrefix(text, "+")
}
