package timefn

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// The parts of a POSIX time zone. As in PostgreSQL, a name is any text without digits, commas and signs.
const (
	posixName   = `(<[^>]*>|[^-+,\d<][^-+,\d]*)`
	posixOffset = `([+-]?)(\d{1,3})(?::([0-5]?\d)(?::([0-5]?\d))?)?`
	posixRule   = `,(?:M(?:1[0-2]|[1-9])\.[1-5]\.[0-6]|J?\d{1,3})(?:/[+-]?\d{1,3}(?::[0-5]\d){0,2})?`
)

// posixSpec is a name and an offset, and optionally the same for daylight saving time with the days on which that begins and ends.
var posixSpec = regexp.MustCompile(`^` + posixName + `?` + posixOffset + `(?:` + posixName + `(?:` + posixOffset + `)?(` + posixRule + posixRule + `)?)?$`)

// posixZone returns the zone that a name such as +03, -05:30, UTC+3 or CET-1CEST means, or nil. Positive offsets are west of Greenwich.
func posixZone(name string) *time.Location {
	m := posixSpec.FindStringSubmatch(name)
	if m == nil || m[6] != "" && m[6][0] == ':' { // the minutes are malformed
		return nil
	}
	standard, ok := secondsWest(m[2:6])
	summer, okSummer := secondsWest(m[7:11])
	switch {
	case !ok || !okSummer:
		return nil
	case m[6] == "":
		return time.FixedZone(unquoted(m[1]), -standard)
	case m[8] == "":
		summer = standard - 3600
	}
	// Without rules, PostgreSQL applies those of the United States.
	l, err := zoneByRule(name, -standard, fmt.Sprintf("<%s>%s<%s>%s%s", unquoted(m[1]), clockText(standard), unquoted(m[6]), clockText(summer), cmp.Or(m[11], ",M3.2.0,M11.1.0")))
	if err != nil {
		return nil
	}
	return l
}

func unquoted(name string) string {
	if name != "" && name[0] == '<' {
		return name[1 : len(name)-1]
	}
	return name
}

// secondsWest reads the sign, hours, minutes and seconds of an offset.
func secondsWest(parts []string) (seconds int, ok bool) {
	for _, part := range parts[1:] {
		n, _ := strconv.Atoi(part) // of digits, or nothing
		seconds = seconds*60 + n
	}
	if ok = seconds < 168*3600; parts[0] == "-" { // PostgreSQL's limit
		seconds = -seconds
	}
	return seconds, ok
}

func clockText(seconds int) string {
	if seconds < 0 {
		return "-" + clockText(-seconds)
	}
	return fmt.Sprintf("%d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
}

// zoneByRule returns a zone that follows a POSIX rule. Package time accepts those only as the footer of a TZif file (RFC 8536), so this makes one
// with a single local time type and no transitions.
func zoneByRule(name string, offset int, rule string) (*time.Location, error) {
	const typeCount, charCount = 39, 43 // the last bytes of these fields in the header
	block := make([]byte, 44)
	copy(block, "TZif2")
	block[typeCount], block[charCount] = 1, 1
	block = append(binary.BigEndian.AppendUint32(block, uint32(offset)), 0, 0, 0)
	return time.LoadLocationFromTZData(name, slices.Concat(block, block, []byte("\n"+rule+"\n")))
}
