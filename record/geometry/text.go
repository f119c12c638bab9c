package geometry

import (
	"bytes"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
)

// AppendFromText appends the geometry that text describes in any of the type's input formats: WKT, EWKT, hexadecimal WKB or EWKB, or GeoJSON. GeoJSON
// without a crs member gets the unknown SRID, so that AppendJSON's output is read back unchanged.
func AppendFromText(dst []byte, text string) ([]byte, error) {
	text = strings.Trim(text, whitespace)
	if strings.HasPrefix(text, "{") {
		return AppendFromGeoJSON(dst, []byte(text), 0)
	}
	srid, rest, err := cutSRID(text)
	if err != nil {
		return dst, err
	}
	if !strings.HasPrefix(rest, "0") {
		return AppendFromWKT(dst, text)
	}
	data, err := hex.DecodeString(rest)
	if err != nil {
		return dst, malformed("hexadecimal WKB must consist of pairs of hexadecimal digits")
	}
	if srid == 0 {
		return AppendFromWKB(dst, data)
	}
	g, err := AppendFromWKB(nil, data)
	if err != nil {
		return dst, err
	}
	return AppendWithSRID(dst, g, srid)
}

const whitespace = " \t\r\n"

// cutSRID removes the prefix SRID=n; if text has one.
func cutSRID(text string) (srid int64, rest string, err error) {
	const prefix = "SRID="
	if len(text) < len(prefix) || !strings.EqualFold(text[:len(prefix)], prefix) {
		return 0, text, nil
	}
	number, rest, found := strings.Cut(text[len(prefix):], ";")
	if srid, err = strconv.ParseInt(strings.TrimRight(number, whitespace), 10, 32); err != nil || !found {
		return 0, "", malformed("SRID= must be followed by an integer and a semicolon")
	}
	return srid, rest, nil
}

// AppendHex appends the type's text output: EWKB in upper-case hexadecimal digits.
func AppendHex(dst []byte, g Geometry) []byte {
	const digits = "0123456789ABCDEF"
	for _, b := range g {
		dst = append(dst, digits[b>>4], digits[b&15])
	}
	return dst
}

// allDecimals is a number of decimal places at which appendCoordinate never rounds.
const allDecimals = math.MaxInt32

// appendCoordinate appends v as PostGIS does: the shortest digits that identify it, rounded to at most the given number of decimal places, and with an
// exponent if it is very small or large.
func appendCoordinate(dst []byte, v float64, decimals int) []byte {
	var buf [40]byte
	abs := math.Abs(v)
	format := byte('f')
	if abs != 0 && (abs <= 1e-8 || abs >= 1e15) {
		format = 'e'
	}
	// The leading zero absorbs a carry.
	digits, exponent, _ := bytes.Cut(strconv.AppendFloat(append(buf[:0], '0'), abs, format, -1, 64), []byte("e"))
	digits = roundDecimal(digits, max(decimals, 0))
	if digits[0] == '0' {
		digits = digits[1:]
	}
	if v < 0 && string(digits) != "0" {
		dst = append(dst, '-')
	}
	dst = append(dst, digits...)
	if format == 'e' {
		dst = append(append(dst, 'e', exponent[0]), bytes.TrimLeft(exponent[1:], "0")...)
	}
	return dst
}

// roundDecimal rounds a decimal number in place, half to even, and removes trailing zeros from its fraction. The number begins with a spare zero, and its
// fraction does not end with one.
func roundDecimal(digits []byte, decimals int) []byte {
	point := bytes.IndexByte(digits, '.')
	if point < 0 || len(digits)-point-1 <= decimals {
		return digits
	}
	kept, dropped := digits[:point+1+decimals], digits[point+1+decimals:]
	last := len(kept) - 1
	if decimals == 0 {
		last--
	}
	up := dropped[0] > '5' || dropped[0] == '5' && (len(dropped) > 1 || kept[last]&1 == 1)
	for i := last; up; i-- {
		switch kept[i] {
		case '.':
		case '9':
			kept[i] = '0'
		default:
			kept[i]++
			up = false
		}
	}
	return bytes.TrimSuffix(bytes.TrimRight(kept, "0"), []byte("."))
}

// scanner is the part of the WKT and GeoJSON parsers that reads tokens.
type scanner struct {
	builder
	rest string
}

func (s *scanner) skipSpace() {
	for s.rest != "" && (s.rest[0] == ' ' || s.rest[0] == '\t' || s.rest[0] == '\r' || s.rest[0] == '\n') {
		s.rest = s.rest[1:]
	}
}

func (s *scanner) accept(c byte) bool {
	if s.skipSpace(); s.rest == "" || s.rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func (s *scanner) expect(c byte) {
	if !s.accept(c) {
		s.expected(strconv.Quote(string(c)))
	}
}

func (s *scanner) expected(what string) {
	if s.err != nil {
		return
	}
	if s.rest == "" {
		s.fail(malformed("expected %s, but the text ends", what))
	} else {
		s.fail(malformed("expected %s at %.20q", what, s.rest))
	}
}

// atNumber reports whether the next token can be a number.
func (s *scanner) atNumber() bool {
	s.skipSpace()
	return s.rest != "" && (s.rest[0] == '-' || s.rest[0] == '.' || s.rest[0]-'0' <= 9)
}

func (s *scanner) number() float64 {
	n := 0
	if s.atNumber() {
		for n < len(s.rest) && (s.rest[n]-'0' <= 9 || strings.IndexByte("+-.eE", s.rest[n]) >= 0) {
			n++
		}
	}
	v, err := strconv.ParseFloat(s.rest[:n], 64)
	if err != nil && !math.IsInf(v, 0) { // position rejects an overflow
		s.expected("a finite number")
		return 0
	}
	s.rest = s.rest[n:]
	return v
}
