package jsonfn

import (
	"bytes"
	"cmp"
	"strings"
	"time"

	"github.com/millrace/millrace/dataflow/expr/formatfn"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
)

// pathTime is what datetime() makes of a string.
type pathTime struct {
	kind pathTimeKind
	// local is microseconds since the epoch as the clock on the wall shows them, for times of day since midnight; zone is how far it is ahead of UTC.
	local, zone int64
}

type pathTimeKind uint8

const (
	pathDate pathTimeKind = iota
	pathTimestamp
	pathTimestampTZ
	pathClock
	pathClockTZ
)

// String returns the kind as type() does.
func (k pathTimeKind) String() string {
	return [...]string{"date", "timestamp without time zone", "timestamp with time zone", "time without time zone", "time with time zone"}[k]
}

func (k pathTimeKind) zoned() bool { return k == pathTimestampTZ || k == pathClockTZ }

func (t *pathTime) appendJSON(dst []byte) []byte {
	v := record.Value{Type: record.Timestamp, Int: t.local}
	switch t.kind {
	case pathDate:
		v = record.Value{Type: record.Date, Int: number.FloorDiv(t.local, number.MicrosPerDay)}
	case pathClock, pathClockTZ:
		v = record.Value{Type: record.Time, Int: t.local}
	}
	start := len(dst) + 1
	dst = record.AppendTextValue(append(dst, '"'), v)
	if at := bytes.IndexByte(dst[start:], ' '); at >= 0 && v.Type == record.Timestamp {
		dst[start+at] = 'T'
	}
	if !t.kind.zoned() {
		return append(dst, '"')
	}
	zone, sign := t.zone/number.MicrosPerMinute, byte('+')
	if zone < 0 {
		zone, sign = -zone, '-'
	}
	h, m := byte(zone/60), byte(zone%60)
	return append(dst, sign, '0'+h/10, '0'+h%10, ':', '0'+m/10, '0'+m%10, '"')
}

// text returns t as a cast to text writes it.
func (t *pathTime) text() []byte {
	if t.kind == pathTimestampTZ {
		return record.AppendTextValue(nil, record.Value{Type: record.TimestampTZ, Int: t.local - t.zone})
	}
	out := unquote(t.appendJSON(nil))
	if t.kind == pathTimestamp {
		out = bytes.Replace(out, []byte("T"), []byte(" "), 1)
	}
	return out
}

// compareTimes compares two times; ok false: they can't be compared. Where one of them has a time zone and the other none, only the functions
// whose names end in _tz do. The other one is then in the session's zone, and a time of day has today's offset.
func (r *pathRun) compareTimes(a, b *pathTime) (order int, ok bool) {
	clock := a.kind >= pathClock
	if clock != (b.kind >= pathClock) {
		return 0, false
	}
	if a.kind.zoned() != b.kind.zoned() && !r.zones {
		r.err = fault.SQL(fault.Unsupported, "0A000", "cannot convert value from %s to %s without time zone usage: use the function whose name ends in _tz",
			pathCast(a, b), pathCast(b, a))
		return 0, false
	}
	offset := func(t *pathTime) int64 {
		if r.zone == nil || t.kind.zoned() || a.kind.zoned() == b.kind.zoned() {
			return t.zone
		}
		local := t.local
		if clock { // views have no zone, so their results do not depend on the clock
			now := time.Now().UnixMicro()
			local += number.FloorDiv(now+r.zone.Offset(now), number.MicrosPerDay) * number.MicrosPerDay
		}
		return local - r.zone.Instant(local)
	}
	x, y := offset(a), offset(b)
	if order = cmp.Compare(a.local-x, b.local-y); order == 0 && clock {
		order = cmp.Compare(y, x)
	}
	return order, true
}

// pathCast names the one of two kinds that has no zone, then the other one.
func pathCast(a, b *pathTime) string {
	if a.kind.zoned() {
		a = b
	}
	return strings.NewReplacer(" without time zone", "", "timestamp with time zone", "timestamptz", "time with time zone", "timetz").Replace(a.kind.String())
}

const errDatetimeState = "22031"

func (r *pathRun) datetime(p *jsonpath.Item, v pathValue, found *pathValues) pathStatus {
	if v.kind() != '"' {
		return r.fail(errDatetimeState, "jsonpath item method .datetime() can only be applied to a string")
	}
	text := string(unquote(v.json))
	if p.Text == "" {
		t, ok := parsePathTime(text)
		if !ok {
			return r.fail(errDatetimeState, "datetime format is not recognized: %q; use .datetime(\"pattern\")", kernel.Abbreviate([]byte(text)))
		}
		return r.next(p, pathValue{time: &t}, found)
	}
	if !r.spend(pathNumberWork + len(text) + pathStepWork*len(p.Text)) {
		return pathFailed
	}
	t, err := patternPathTime(text, p.Text)
	if err != nil {
		return r.numberError(err)
	}
	return r.next(p, pathValue{time: &t}, found)
}

// parsePathTime reads ISO 8601's forms of a date, a time, or both with a blank or T between them, with a fraction and a zone or without.
func parsePathTime(s string) (t pathTime, ok bool) {
	date, rest := s, ""
	if i := strings.IndexAny(s, " T"); i >= 0 {
		date, rest = s[:i], s[i+1:]
	}
	if len(date) != 10 || date[4] != '-' || date[7] != '-' {
		t, ok = parsePathClock(s)
		t.kind += pathClock
		return t, ok
	}
	v, err := record.ParseText(record.Date, date)
	if err != nil {
		return t, false
	}
	if len(date) < len(s) {
		if t, ok = parsePathClock(rest); !ok {
			return t, false
		}
		t.kind += pathTimestamp
	}
	t.local += v.Int * number.MicrosPerDay
	return t, true
}

// parsePathClock reads HH:MM:SS, a fraction and Z, +HH or +HH:MM. The kind is 1 with a zone, else 0.
func parsePathClock(s string) (t pathTime, ok bool) {
	if i := strings.IndexAny(s, "Z+-"); i >= 0 {
		zone := s[i:]
		s, t.kind = s[:i], 1
		if t.zone, ok = parsePathZone(zone); !ok {
			return t, false
		}
	}
	if len(s) < 8 || s[2] != ':' || s[5] != ':' || strings.Trim(s[6:], "0123456789.") != "" {
		return t, false
	}
	v, err := record.ParseText(record.Time, s)
	t.local = v.Int
	return t, err == nil && v.Int < number.MicrosPerDay
}

func parsePathZone(s string) (micros int64, ok bool) {
	if s == "Z" {
		return 0, true
	}
	if len(s) != 3 && (len(s) != 6 || s[3] != ':') || strings.Trim(s[1:], "0123456789:") != "" {
		return 0, false
	}
	hours, minutes := int64(s[1]-'0')*10+int64(s[2]-'0'), int64(0)
	if len(s) == 6 {
		minutes = int64(s[4]-'0')*10 + int64(s[5]-'0')
	}
	micros = hours*number.MicrosPerHour + minutes*number.MicrosPerMinute
	if s[0] == '-' {
		micros = -micros
	}
	return micros, hours < 16 && minutes < 60
}

// patternPathTime reads a time by a pattern of to_timestamp, whose fields tell its kind.
func patternPathTime(text, pattern string) (pathTime, error) {
	read, err := formatfn.ParseExact(text, pattern)
	if err != nil {
		return pathTime{}, err
	}
	t := pathTime{local: read.UTC + read.Offset, zone: read.Offset}
	date, clock, zone := read.HasDate, read.HasTime, read.HasZone
	switch {
	case date && clock:
		t.kind = pathTimestamp
	case !date:
		t.kind, t.local = pathClock, t.local-number.FloorDiv(t.local, number.MicrosPerDay)*number.MicrosPerDay
	}
	switch {
	case zone && !clock:
		return t, fault.SQL(fault.Invalid, errDatetimeState, "datetime format is zoned but not timed")
	case zone:
		t.kind++
	}
	return t, nil
}
