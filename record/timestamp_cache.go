package record

import "encoding/binary"

// TimestampParser parses a series of timestamps. It caches the date, hour and minute, which consecutive records usually share.
type TimestampParser struct {
	text   [2]uint64 // the first 16 bytes
	micros int64
	valid  bool
}

// set parses yyyy-mm-ddThh:mm at the start of s.
func (c *TimestampParser) set(s []byte) bool {
	century, ok1 := two(s, 0)
	year, ok2 := two(s, 2)
	month, ok3 := two(s, 5)
	day, ok4 := two(s, 8)
	hour, ok5 := two(s, 11)
	minute, ok6 := two(s, 14)
	year += century * 100
	if s[4] != '-' || s[7] != '-' || s[13] != ':' || (s[10]|0x20 != 't' && s[10] != ' ') || !(ok1 && ok2 && ok3 && ok4 && ok5 && ok6) ||
		year == 0 || month > 12 || month == 0 || day == 0 || day > daysIn(year, month) || hour > 23 || minute > 59 {
		return false
	}
	c.text = [2]uint64{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[8:])}
	c.micros, c.valid = civilDays(year, month, day)*MicrosPerDay+int64(hour*3600+minute*60)*1_000_000, true
	return true
}

// parseRFC3339 is the function of that name, and is faster if s is in the same minute as the last text.
func (c *TimestampParser) parseRFC3339(s []byte) (micros int64, ok bool) {
	if len(s) < 19 || s[16] != ':' {
		return 0, false
	}
	cached := c.valid && c.text[0] == binary.LittleEndian.Uint64(s) && c.text[1] == binary.LittleEndian.Uint64(s[8:])
	sec, ok := two(s, 17)
	if !ok || sec > 59 || !cached && !c.set(s) {
		return 0, false
	}
	micros = c.micros + int64(sec)*1_000_000
	i := 19
	if i < len(s) && s[i] == '.' {
		var fraction int64
		for i++; i < len(s) && isDigit(s[i]); i++ {
			fraction = fraction*10 + int64(s[i]-'0')
		}
		digits := i - 20
		if digits == 0 || digits >= len(fractionUnits) {
			return 0, false // more than six digits are rounded by the slow path
		}
		micros += fraction * fractionUnits[digits]
	}
	if i == len(s) || (i == len(s)-1 && s[i]|0x20 == 'z') {
		return micros, true
	}
	offset, ok := parseOffset(s[i:])
	return micros - offset*1_000_000, ok
}

// Parse converts the usual form of a TIMESTAMP or TIMESTAMPTZ to microseconds. If ok is false, the caller must use a Converter.
func (c *TimestampParser) Parse(t Type, text []byte) (micros int64, ok bool) {
	if t == Timestamp && !isLocalISO(text) {
		return 0, false
	}
	return c.parseRFC3339(text)
}
