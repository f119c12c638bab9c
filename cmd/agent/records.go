package agent

import (
	"bytes"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/jsonscan"
)

// object writes a record: a JSON object.
type object struct{ buf []byte }

func (o *object) name(name string) {
	if len(o.buf) == 0 {
		o.buf = append(o.buf, '{')
	} else {
		o.buf = append(o.buf, ',')
	}
	o.buf = append(record.AppendJSONValue(o.buf, textValue(name)), ':')
}

func (o *object) value(name string, v record.Value) {
	o.name(name)
	o.buf = record.AppendJSONValue(o.buf, v)
}

// raw adds a value that is JSON already.
func (o *object) raw(name string, value []byte) {
	o.name(name)
	o.buf = append(o.buf, value...)
}

// text adds a text, unless it is empty.
func (o *object) text(name, s string) {
	if s != "" {
		o.value(name, textValue(s))
	}
}

func (o *object) time(name string, t time.Time) {
	o.value(name, record.Value{Type: record.TimestampTZ, Int: t.UnixMicro()})
}

// object adds an object of texts, in their order: name, value, name, value. Empty ones are left out.
func (o *object) object(name string, members ...string) {
	var in object
	for i := 0; i < len(members); i += 2 {
		in.text(members[i], members[i+1])
	}
	if len(in.buf) > 0 {
		o.name(name)
		o.buf = append(o.buf, in.end()...)
	}
}

func (o *object) end() []byte {
	if len(o.buf) == 0 {
		return []byte("{}")
	}
	return append(o.buf, '}')
}

// textValue is a text as PostgreSQL has it: without NUL.
func textValue(s string) record.Value {
	if strings.IndexByte(s, 0) >= 0 {
		s = strings.ReplaceAll(s, "\x00", "\ufffd")
	}
	return record.Value{Type: record.Text, Bytes: []byte(s)}
}

// appendText appends a text as JSON has it.
func appendText(dst []byte, s string) []byte { return record.AppendJSONValue(dst, textValue(s)) }

// Formats of texts that inputs bring.
const (
	formatText = "text" // a text becomes the column message of a record
	formatJSON = "json" // a text is a record
	// formatContainer is text behind what a container's runtime has put before it. Only files have it.
	formatContainer = "container"
)

// source says where texts come from, and what becomes of them.
type source struct {
	format     string
	service    string
	host       string
	attributes []string // names and values
}

// record makes one of a text that came at a time.
func (s *source) record(text []byte, now time.Time) []byte {
	if s.format == formatJSON {
		text = autoschema.RepairJSON(text)
		if bytes.Contains(text, []byte("NaN")) || bytes.Contains(text, []byte("Infinity")) { // as Python writes them
			quoted, _ := jsonscan.AppendQuotedNaN(nil, text)
			return quoted
		}
		return bytes.Clone(text)
	}
	at, ok := leadingTime(text, now)
	if !ok {
		at = now
	}
	return s.rowOf(text, at)
}

// rowOf makes a row as those of logs.
func (s *source) rowOf(text []byte, at time.Time) []byte {
	var o object
	o.time("time", at)
	o.text("service", s.service)
	o.text("host", s.host)
	o.value("message", textValue(string(text)))
	o.object("attributes", s.attributes...)
	return o.end()
}

// layouts are how lines of logs begin with their time. Those without a zone are the machine's.
var layouts = []struct {
	layout string
	size   int // of its text, without fractions and zone
}{
	{"2006-01-02T15:04:05", 19}, {"2006-01-02 15:04:05", 19}, {"2006/01/02 15:04:05", 19}, {"Jan _2 15:04:05", 15},
}

// leadingTime returns the time with which a line begins, perhaps in brackets.
func leadingTime(line []byte, now time.Time) (time.Time, bool) {
	text := string(bytes.TrimLeft(line[:min(len(line), 48)], "["))
	for _, l := range layouts {
		if len(text) < l.size {
			continue
		}
		at, err := time.ParseInLocation(l.layout, text[:l.size], time.Local)
		if err != nil {
			continue
		}
		if at.Year() == 0 { // the last time that it was so
			if at = at.AddDate(now.Year(), 0, 0); at.After(now.Add(24 * time.Hour)) {
				at = at.AddDate(-1, 0, 0)
			}
		}
		rest := text[l.size:]
		if len(rest) > 1 && (rest[0] == '.' || rest[0] == ',') {
			digits := len(rest[1:]) - len(strings.TrimLeft(rest[1:], "0123456789"))
			if fraction, err := time.ParseDuration("0." + rest[1:1+digits] + "s"); digits > 0 && err == nil {
				at = at.Add(fraction)
			}
			rest = rest[1+digits:]
		}
		return inZone(at, rest), true
	}
	return time.Time{}, false
}

// inZone moves a time to the zone that follows it, if one does: Z, +01:00, +0100.
func inZone(at time.Time, rest string) time.Time {
	rest = strings.TrimPrefix(rest, " ")
	utc := time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), at.Second(), at.Nanosecond(), time.UTC)
	for _, name := range []string{"Z", "UTC", "GMT"} {
		after, ok := strings.CutPrefix(rest, name)
		if next, _ := utf8.DecodeRuneInString(after); ok && !unicode.IsLetter(next) && !unicode.IsDigit(next) { // not that of a word
			return utc
		}
	}
	for _, layout := range []string{"-07:00", "-0700"} {
		if len(rest) < len(layout) {
			continue
		}
		if zone, err := time.Parse(layout, rest[:len(layout)]); err == nil {
			_, offset := zone.Zone()
			return utc.Add(-time.Duration(offset) * time.Second)
		}
	}
	return at
}
