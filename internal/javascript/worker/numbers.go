package worker

import (
	"regexp"
	"strings"
)

// JSON.parse and JSON.stringify round numbers to doubles. A number with more digits therefore passes through them as a string that begins with NUL,
// which no SQL value can contain.
const (
	numberMark = `"\u0000`
	// exactDigits is the number of decimal digits that a double always preserves.
	exactDigits = 15
)

// quoteLongNumbers marks the numbers in a JSON text that a double may not preserve.
func quoteLongNumbers(text string) string {
	var out []byte
	copied, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case !inString && (c == '-' || '0' <= c && c <= '9'):
			end := len(text) - len(strings.TrimLeft(text[i:], "0123456789+-.eE"))
			if end-i > exactDigits {
				out, copied = append(append(out, text[copied:i]...), numberMark+text[i:end]+`"`...), end
			}
			i = end - 1
		}
	}
	if copied == 0 {
		return text
	}
	return string(out) + text[copied:]
}

var markedNumber = regexp.MustCompile(regexp.QuoteMeta(numberMark) + `(-?[0-9][0-9+\-.eE]*)"`)

// unquoteNumbers reverses quoteLongNumbers.
func unquoteNumbers(text string) string {
	if !strings.Contains(text, numberMark) {
		return text
	}
	return markedNumber.ReplaceAllString(text, "$1")
}
