package sample

import (
	"bytes"
	"encoding/base64"
	"math"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/model/value"

	"github.com/millrace/millrace/record/jsonscan"
)

// Sealed batches are rebuilt with Codec.Append, so its output must never change.
const (
	valueMember     = `"value":`
	timeMember      = `"time":"`
	histogramMember = `,"_histogram":"`
	timeLayout      = "2006-01-02T15:04:05.000000Z"
)

// MinTime and MaxTime bound the time of a canonical record, in microseconds: the years 1 to 9999.
const MinTime, MaxTime int64 = -62135596800e6, 253402300800e6 - 1

// Stale returns the value that marks the end of a series. Its record has no value.
func Stale() float64 { return math.Float64frombits(value.StaleNaN) }

// Point is the part of a record that precedes its key.
type Point struct {
	Time      int64 // microseconds since 1970
	Value     float64
	Histogram []byte // from EncodeHistogram, or empty
}

// Codec converts between canonical records and their parts. It remembers the last time, which consecutive samples usually share. The zero value
// is ready for use by one goroutine.
type Codec struct {
	time      int64
	timeText  []byte
	histogram []byte
}

// Append appends a canonical record.
func (c *Codec) Append(dst []byte, p Point, key []byte) []byte {
	if dst = append(dst, '{'); !value.IsStaleNaN(p.Value) {
		dst = append(appendValue(append(dst, valueMember...), p.Value), ',')
	}
	if p.Time != c.time || len(c.timeText) == 0 {
		c.time, c.timeText = p.Time, time.UnixMicro(p.Time).UTC().AppendFormat(c.timeText[:0], timeLayout)
	}
	dst = append(append(append(dst, timeMember...), c.timeText...), '"')
	if len(p.Histogram) > 0 {
		dst = append(base64.StdEncoding.AppendEncode(append(dst, histogramMember...), p.Histogram), '"')
	}
	return append(dst, key...)
}

func appendValue(dst []byte, v float64) []byte {
	switch size := math.Abs(v); {
	case size >= 1 && size < 1e15 && v == float64(int64(v)):
		return strconv.AppendInt(dst, int64(v), 10)
	case size >= 1e-4 && size < 1e15, size == 0:
		return strconv.AppendFloat(dst, v, 'f', -1, 64)
	case math.IsNaN(v):
		return append(dst, `"NaN"`...)
	case math.IsInf(v, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(v, -1):
		return append(dst, `"-Infinity"`...)
	}
	return strconv.AppendFloat(dst, v, 'e', -1, 64)
}

// Split returns the parts of a record, which are valid until the next call. The key is nil unless the record begins like a canonical one. Split
// does not validate the key.
func (c *Codec) Split(record []byte) (p Point, key []byte) {
	rest, ok := cutPrefix(record, "{"+valueMember)
	if p.Value = Stale(); ok {
		var text []byte
		text, rest, _ = bytes.Cut(rest, []byte{','})
		p.Value, ok = parseValue(text)
	} else {
		rest, ok = cutPrefix(record, "{")
	}
	rest, timed := cutPrefix(rest, timeMember)
	if !ok || !timed || len(rest) <= len(timeLayout) || rest[len(timeLayout)] != '"' || !c.parseTime(rest[:len(timeLayout)]) {
		return p, nil
	}
	p.Time = c.time
	if rest, ok = cutPrefix(rest[len(timeLayout)+1:], histogramMember); ok {
		var text []byte
		var err error
		text, rest, _ = bytes.Cut(rest, []byte{'"'})
		if c.histogram, err = base64.StdEncoding.AppendDecode(c.histogram[:0], text); err != nil || bytes.ContainsAny(text, "\r\n") {
			return p, nil
		}
		p.Histogram = c.histogram
	}
	if len(rest) < 2 || rest[0] != ',' || rest[1] != '"' {
		return p, nil
	}
	return p, rest
}

func cutPrefix(text []byte, prefix string) (rest []byte, found bool) {
	if len(text) < len(prefix) || string(text[:len(prefix)]) != prefix {
		return text, false
	}
	return text[len(prefix):], true
}

func (c *Codec) parseTime(text []byte) bool {
	if bytes.Equal(text, c.timeText) {
		return true
	}
	var t time.Time
	if text[19] != '.' || text[len(text)-1] != 'Z' || t.UnmarshalText(text) != nil || t.UnixMicro() < MinTime {
		return false
	}
	c.time, c.timeText = t.UnixMicro(), append(c.timeText[:0], text...)
	return true
}

func parseValue(text []byte) (float64, bool) {
	switch string(text) {
	case "":
		return 0, false
	case `"NaN"`:
		return math.NaN(), true
	case `"Infinity"`:
		return math.Inf(1), true
	case `"-Infinity"`:
		return math.Inf(-1), true
	}
	if v, ok := parseShortDecimal(text); ok {
		return v, true
	}
	v, err := strconv.ParseFloat(string(text), 64)
	// A decoder rejects a number that underflows to zero.
	return v, err == nil && (v != 0 || string(text) == "-0") && jsonscan.IsValid(text, false)
}

// parseShortDecimal parses an unsigned JSON number that one division converts exactly.
func parseShortDecimal(text []byte) (float64, bool) {
	if len(text) > 15 || len(text) > 1 && text[0] == '0' && text[1] != '.' {
		return 0, false
	}
	var digits, divisor int64
	for i, c := range text {
		switch {
		case '0' <= c && c <= '9':
			digits, divisor = 10*digits+int64(c-'0'), 10*divisor
		case c == '.' && divisor == 0 && i > 0 && i < len(text)-1:
			divisor = 1
		default:
			return 0, false
		}
	}
	return float64(digits) / float64(max(divisor, 1)), true
}
