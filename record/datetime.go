package record

// Range of a DATE, in days since the Unix epoch: that of TIMESTAMPTZ.
const (
	MinDate = MinTimestamp / MicrosPerDay
	MaxDate = MaxTimestamp / MicrosPerDay
)

// appendDateText appends days as PostgreSQL prints a date.
func appendDateText(dst []byte, days int64) []byte {
	if IsInfinite(days) {
		return appendInfinity(dst, days)
	}
	year, month, day := civilDate(days)
	if year <= 0 {
		return append(appendDate(dst, 1-year, month, day), " BC"...)
	}
	return appendDate(dst, year, month, day)
}

// appendLocal appends micros as PostgreSQL prints a timestamp without time zone; sep stands between date and time.
func appendLocal(dst []byte, micros int64, sep byte, all bool) []byte {
	if IsInfinite(micros) {
		return appendInfinity(dst, micros)
	}
	days := floorDiv(micros, MicrosPerDay)
	year, month, day := civilDate(days)
	bc := year <= 0
	if bc {
		year = 1 - year
	}
	dst = append(appendDate(dst, year, month, day), sep)
	dst = appendClock(dst, micros-days*MicrosPerDay, all)
	if bc {
		dst = append(dst, " BC"...)
	}
	return dst
}

// parseLocal parses a timestamp without time zone: an offset is read and means nothing, as in PostgreSQL.
func parseLocal(s []byte, t Type) (int64, error) {
	if micros, ok := parseLocalISO(s); ok {
		return micros, nil
	}
	if infinite, ok := parseInfinity(s); ok {
		return infinite, nil
	}
	p, err := parseFields(string(s), t, nil)
	if err != nil {
		return 0, err
	}
	p.offset = 0
	return p.result()
}

// parseLocalISO parses yyyy-mm-ddThh:mm:ss[.f], with T or a space; ok is false for any other text.
func parseLocalISO(s []byte) (micros int64, ok bool) {
	if !isLocalISO(s) {
		return 0, false
	}
	return parseRFC3339(s)
}

// isLocalISO reports whether s has no time zone, provided that parseRFC3339 accepts it.
func isLocalISO(s []byte) bool {
	n := len(s)
	return n >= 19 && n <= 26 && s[4] == '-' && isDigit(s[n-1]) && !hasByte(s[19:], '+') && !hasByte(s[19:], '-')
}

// parseISODate parses yyyy-mm-dd; ok is false for any other text.
func parseISODate(s []byte) (days int64, ok bool) {
	if len(s) != 10 || s[4] != '-' || s[7] != '-' {
		return 0, false
	}
	century, ok1 := two(s, 0)
	year, ok2 := two(s, 2)
	month, ok3 := two(s, 5)
	day, ok4 := two(s, 8)
	year += century * 100
	if !ok1 || !ok2 || !ok3 || !ok4 || year == 0 || month < 1 || month > 12 || day < 1 || day > daysIn(year, month) {
		return 0, false
	}
	return civilDays(year, month, day), true
}

// parseDate parses a date; a time of day behind it is dropped, as in PostgreSQL.
func parseDate(s []byte) (int64, error) {
	if days, ok := parseISODate(s); ok {
		return days, nil
	}
	if infinite, ok := parseInfinity(s); ok {
		return infinite, nil
	}
	p, err := parseFields(string(s), Date, nil)
	if err != nil {
		return 0, err
	}
	p.offset = 0
	micros, err := p.result()
	return floorDiv(micros, MicrosPerDay), err
}

// parseTime parses a time of day; a date before it and an offset behind it mean nothing, as in PostgreSQL.
func parseTime(s []byte) (int64, error) {
	p, err := parseFields(string(s), Time, nil)
	if err != nil {
		return 0, err
	}
	if !p.hasTime {
		return 0, p.syntax()
	}
	if err := p.meridiem(); err != nil {
		return 0, err
	}
	return p.micros, nil
}
