package infer

import (
	"bytes"
	"math"
	"net/netip"
	"strconv"
	"strings"
)

// The two ways to read a number, as indexes of a choice.
const (
	comma = iota
	point
)

var decimalMarks = [2]byte{comma: ',', point: '.'}

// traits describe the numbers of a column.
type traits uint16

const (
	fraction     traits = 1 << iota
	floating            // an exponent, NaN, an infinity, or as many digits as a printed double has
	inexact             // a double would lose digits
	huge                // an integer beyond 64 bits
	long                // an integer of 16 or more digits, such as a hash
	code                // a leading zero, or a plus sign before an integer: a postal code or phone number
	bareExponent        // 12E3, which may be a product code
	certain             // unlike 123 456 789, 192.168.100.200 or NaN, it is nothing but a number
)

// maxDigits bounds the length of a number, in bytes.
const maxDigits = 1000

// numbers is the evidence of a column's numbers.
type numbers struct {
	marks      choice
	commaDoubt bool      // a value in doubt contains a comma
	traits     [2]traits // if the column is read in each way
	code       example

	epochs int64 // the number of leading values that are plausible Unix timestamps
	span   span
}

// observe reports whether a value is a number, and adds it if so.
func (n *numbers) observe(kind Kind, text []byte, at Position) bool {
	if isNotFinite(kind, text) {
		t := floating
		if kind == Number {
			t |= certain
		}
		n.traits[comma] |= t
		n.traits[point] |= t
		return true
	}
	if kind == String {
		return false
	}
	var buf [40]byte
	var found [2]traits
	var ok [2]bool
	_, found[point], ok[point] = scanNumber(buf[:0], text, '.')
	marked := kind == Untyped && (bytes.IndexByte(text, '.') >= 0 || bytes.IndexByte(text, ',') >= 0)
	if kind == Number {
		found[point] &^= bareExponent
	}
	found[comma], ok[comma] = found[point], ok[point]
	if marked {
		_, found[comma], ok[comma] = scanNumber(buf[:0], text, ',')
	}
	switch {
	case !ok[comma] && !ok[point]:
		return false
	case !ok[point]:
		n.marks.only[comma].keep(text, at)
	case !ok[comma]:
		n.marks.only[point].keep(text, at)
	case marked:
		n.marks.doubt.keep(text, at)
		n.commaDoubt = n.commaDoubt || bytes.IndexByte(text, ',') >= 0
	}
	n.traits[comma] |= found[comma]
	n.traits[point] |= found[point]
	if (found[comma]|found[point])&code != 0 {
		n.code.keep(text, at)
	}
	return true
}

// pointsOnly reports whether only values such as 702.611.503 suggest a decimal comma.
func (n *numbers) pointsOnly() bool {
	return n.marks.only[comma].found && n.traits[comma]&fraction == 0
}

func (n *numbers) observeEpoch(text []byte) {
	if micros, ok := Epoch(string(text)); ok {
		n.epochs++
		n.span.add(micros)
	}
}

func isNotFinite(kind Kind, text []byte) bool {
	switch string(text) {
	case "NaN", "Infinity", "-Infinity":
		return true
	case "nan", "inf", "-inf", "Inf", "-Inf":
		return kind == Untyped
	}
	return false
}

// AppendNumber appends, in JSON's syntax, a number that has the given decimal separator and may have thousands separators.
func AppendNumber(dst, text []byte, decimal byte) ([]byte, bool) {
	out, t, ok := scanNumber(dst, text, decimal)
	if !ok || t&code != 0 {
		return dst, false
	}
	return out, true
}

// scanNumber appends a number without its thousands separators and with a decimal point, and describes it.
func scanNumber(dst, text []byte, decimal byte) (out []byte, t traits, ok bool) {
	if len(text) == 0 || len(text) > maxDigits {
		return dst, 0, false
	}
	rest, plus := text, text[0] == '+'
	switch {
	case plus:
		rest = rest[1:]
	case text[0] == '-':
		dst, rest = append(dst, '-'), rest[1:]
	case bytes.HasPrefix(text, []byte("\u2212")):
		dst, rest = append(dst, '-'), rest[len("\u2212"):]
	}
	start := len(dst)
	dst, rest, separator := scanGroups(dst, rest, decimal)
	whole := len(dst) - start
	if whole > 1 && dst[start] == '0' {
		t |= code
	}
	if len(rest) > 1 && rest[0] == decimal && isDigit(rest[1]) {
		if whole == 0 {
			dst = append(dst, '0')
		}
		n := 1 + digitsLen(rest[1:])
		dst, rest, t = append(append(dst, '.'), rest[1:n]...), rest[n:], t|fraction
	} else if whole == 0 {
		return dst, 0, false
	}
	mantissa := len(dst)
	if len(rest) > 0 {
		if !isExponent(rest) || separator != 0 {
			return dst, 0, false
		}
		if t |= floating; t&fraction == 0 && isDigit(rest[1]) {
			t |= bareExponent
		}
		dst = append(dst, rest...)
	}
	if plus && t&(fraction|floating) == 0 {
		t |= code
	}
	if t&fraction != 0 || separator != ' ' && (separator != '.' || !isAddress(text)) {
		t |= certain
	}
	if mantissa-start > 15 || t&floating != 0 {
		t |= precision(string(dst[start:]), mantissa-start, start > 0 && dst[start-1] == '-', t)
	}
	return dst, t, true
}

// scanGroups appends the digits before the decimal separator. It stops before a separator that does not start a group of three digits.
func scanGroups(dst, text []byte, decimal byte) (out, rest []byte, separator byte) {
	n := digitsLen(text)
	dst, rest = append(dst, text[:n]...), text[n:]
	if n == 0 || n > 3 || text[0] == '0' {
		return dst, rest, 0
	}
	for len(rest) > 3 && rest[0] != decimal && (separator == 0 || rest[0] == separator) {
		size := 0
		for _, s := range [...]string{",", ".", " ", "'", "\u00a0", "\u202f", "\u2019"} {
			if string(rest[:len(s)]) == s {
				size = len(s)
			}
		}
		if size == 0 || digitsLen(rest[size:]) != 3 {
			break
		}
		separator = rest[0]
		dst, rest = append(dst, rest[size:size+3]...), rest[size+3:]
	}
	return dst, rest, separator
}

func isExponent(text []byte) bool {
	if len(text) < 2 || text[0]|0x20 != 'e' {
		return false
	}
	if text = text[1:]; text[0] == '+' || text[0] == '-' {
		text = text[1:]
	}
	return len(text) > 0 && len(text) <= 3 && digitsLen(text) == len(text)
}

func isAddress(text []byte) bool {
	_, err := netip.ParseAddr(string(text))
	return err == nil
}

// precision reports which types hold an unsigned number whose first mantissa bytes precede its exponent.
func precision(number string, mantissa int, negative bool, known traits) (t traits) {
	if known&(fraction|floating) == 0 {
		if n, err := strconv.ParseUint(number, 10, 64); err != nil || n > math.MaxInt64 && !(negative && n == 1<<63) {
			t |= huge
		}
		return t | long | inexact
	}
	significant := func(s string) string { return strings.Trim(strings.Replace(s, ".", "", 1), "0") }
	digits := significant(number[:mantissa])
	f, err := strconv.ParseFloat(number, 64)
	shortest, _, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	switch {
	case err != nil || significant(shortest) != digits:
		return inexact
	case len(digits) > 15:
		return floating
	}
	return 0
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func digitsLen(text []byte) int {
	for i, c := range text {
		if !isDigit(c) {
			return i
		}
	}
	return len(text)
}
