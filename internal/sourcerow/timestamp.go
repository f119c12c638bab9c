package sourcerow

import (
	"bytes"
	"time"
)

// The years 1 to 9999, in microseconds since the Unix epoch.
const firstTimestamp, lastTimestamp = -62135596800_000000, 253402300799_999999

const utcSuffix = "+00"

// parseTimestamp accepts exactly what appendTimestamp returns.
func parseTimestamp(text []byte, zoned bool) (micros int64, ok bool) {
	if zoned {
		if text, ok = bytes.CutSuffix(text, []byte(utcSuffix)); !ok {
			return 0, false
		}
	}
	const whole = len("yyyy-mm-dd hh:mm:ss")
	if len(text) < whole || text[4] != '-' || text[7] != '-' || text[10] != ' ' || text[13] != ':' || text[16] != ':' {
		return 0, false
	}
	ok = true
	two := func(at int) int {
		tens, units := text[at]-'0', text[at+1]-'0'
		ok = ok && tens <= 9 && units <= 9
		return 10*int(tens) + int(units)
	}
	year, month, day, hour, minute, second := 100*two(0)+two(2), two(5), two(8), two(11), two(14), two(17)
	if !ok || year == 0 || month == 0 || month > 12 || day == 0 || hour > 23 || minute > 59 || second > 59 {
		return 0, false
	}
	t := time.Date(year, time.Month(month), day, hour, minute, second, 0, time.UTC)
	if day > 28 && t.Day() != day { // time.Date has moved it to the next month
		return 0, false
	}
	fraction := text[whole:]
	if len(fraction) == 0 {
		return t.UnixMicro(), true
	}
	if fraction[0] != '.' || len(fraction) == 1 || len(fraction) > len(".ffffff") || fraction[len(fraction)-1] == '0' {
		return 0, false
	}
	micros, ok = parseDigits(fraction[1:])
	for range len(".ffffff") - len(fraction) {
		micros *= 10
	}
	return t.UnixMicro() + micros, ok
}

// appendTimestamp appends a time of the years 1 to 9999 as PostgreSQL prints it in UTC.
func appendTimestamp(dst []byte, micros int64, zoned bool) []byte {
	two := func(n int) { dst = append(dst, byte('0'+n/10), byte('0'+n%10)) }
	field := func(separator byte, n int) { dst = append(dst, separator, byte('0'+n/10), byte('0'+n%10)) }
	t := time.UnixMicro(micros).UTC()
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	two(year / 100)
	two(year % 100)
	field('-', int(month))
	field('-', day)
	field(' ', hour)
	field(':', minute)
	field(':', second)
	if fraction := t.Nanosecond() / 1000; fraction != 0 {
		field('.', fraction/10000)
		two(fraction / 100 % 100)
		two(fraction % 100)
		dst = bytes.TrimRight(dst, "0")
	}
	if zoned {
		dst = append(dst, utcSuffix...)
	}
	return dst
}
