package xlsx

import (
	"encoding/xml"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// maxStyles bounds the cell styles and the number formats. Excel allows 65,490.
const maxStyles = 100_000

// style is what a cell's number format says about the meaning of its number.
type style struct {
	date, clock bool
	elapsed     bool  // a duration, such as [h]:mm
	digits      uint8 // the width to which a format such as 00000 pads a code
}

func (w *Workbook) readStyles(part string) error {
	custom := map[string]style{}
	inCells := false
	return w.eachElement(part, func(_ *parser, e xml.StartElement) error {
		switch id := attribute(e, "numFmtId"); e.Name.Local {
		case "numFmt":
			if !inCells && len(w.styles) == 0 { // later ones belong to conditional formats
				custom[id] = parseFormat(attribute(e, "formatCode"))
			}
		case "cellXfs", "cellStyleXfs":
			inCells = e.Name.Local == "cellXfs"
		case "xf":
			s, ok := custom[id]
			if !ok {
				s = builtInFormat(id)
			}
			if inCells {
				w.styles = append(w.styles, s)
			}
		}
		return atMost(max(len(custom), len(w.styles)), maxStyles, "styles")
	})
}

// builtInFormat describes the number formats that a workbook uses without defining them.
func builtInFormat(id string) style {
	switch n, _ := strconv.Atoi(id); {
	case n == 22:
		return style{date: true, clock: true}
	case n == 46:
		return style{elapsed: true}
	case n >= 18 && n <= 21, n == 32, n == 33, n == 45, n == 47:
		return style{clock: true}
	case n >= 14 && n <= 17, n >= 27 && n <= 36, n >= 50 && n <= 58:
		return style{date: true}
	}
	return style{}
}

var (
	elapsedUnit = regexp.MustCompile(`\[(h+|m+|s+)\]`)
	// literal matches the parts of a format that show no field: text, colors, conditions, locales and padding.
	literal = regexp.MustCompile(`"[^"]*"|\[[^\]]*\]|[\\_*].|general|am/pm|a/p`)
)

func parseFormat(code string) style {
	code = strings.ToLower(code)
	if len(code) > 1 && len(code) <= 30 && strings.Trim(code, "0") == "" {
		return style{digits: uint8(len(code))}
	}
	if elapsedUnit.MatchString(code) {
		return style{elapsed: true}
	}
	code = literal.ReplaceAllString(code, "")
	if strings.ContainsAny(code, "#?") {
		return style{}
	}
	clock := strings.ContainsAny(code, "hs")
	return style{date: strings.ContainsAny(code, "yd") || !clock && strings.Contains(code, "m"), clock: clock}
}

// lastDay is the serial number of 9999-12-31.
const lastDay = 2_958_465

// appendNumber appends a cell's number as its style means it: dates and times in ISO 8601, and numbers in JSON's syntax.
func (w *Workbook) appendNumber(dst []byte, stored string, s style) ([]byte, Kind) {
	f, err := strconv.ParseFloat(stored, 64)
	temporal := (s.date || s.clock || s.elapsed) && f >= 0 && f < lastDay+1
	switch isInteger := strings.Trim(stored, "0123456789") == "" && (stored[0] != '0' || len(stored) == 1); {
	case err != nil || math.IsNaN(f) || math.IsInf(f, 0):
		return append(dst, stored...), Text
	case temporal:
		return w.appendTime(dst, f, s), Text
	case isInteger && len(stored) < int(s.digits):
		return append(append(dst, strings.Repeat("0", int(s.digits)-len(stored))...), stored...), Text
	case isInteger: // it may have more digits than a double
		return append(dst, stored...), Number
	case f != 0 && (math.Abs(f) < 1e-7 || math.Abs(f) >= 1e21):
		return strconv.AppendFloat(dst, f, 'e', -1, 64), Number
	}
	return strconv.AppendFloat(dst, f, 'f', -1, 64), Number // Excel stores 12.34 as 12.339999999999999
}

// appendTime appends a number of days. It rounds to milliseconds, which is the precision of spreadsheets.
func (w *Workbook) appendTime(dst []byte, days float64, s style) []byte {
	const day = 24 * 60 * 60 * 1000
	millis := int64(math.Round(days * day))
	epoch := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
	switch {
	case w.from04:
		epoch = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
	case days < 60: // Excel counts a February 29 in 1900
		epoch = epoch.AddDate(0, 0, 1)
	}
	at := time.UnixMilli(epoch.UnixMilli() + millis).UTC()
	switch {
	case s.elapsed || !s.date && millis < day:
		return at.AppendFormat(fmt.Appendf(dst, "%02d", millis/(day/24)), ":04:05.999")
	case !s.clock && millis%day == 0:
		return at.AppendFormat(dst, time.DateOnly)
	}
	return at.AppendFormat(dst, time.DateTime+".999")
}
