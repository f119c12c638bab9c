package record

import (
	"math"
	"strconv"
	"unsafe"

	"github.com/millrace/millrace/internal/excerpt"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record/jsonscan"
)

// shortDouble converts a JSON number of up to 15 digits without an exponent. Its digits and the power of ten are then exact as doubles, so
// their quotient is correctly rounded (William Clinger, "How to read floating point numbers accurately").
func shortDouble(token []byte) (float64, bool) {
	sign := 1.0
	if token[0] == '-' {
		sign, token = -1, token[1:]
	}
	if len(token) > 15 {
		return 0, false
	}
	digits, decimals := int64(0), 0
	for i, c := range token {
		switch {
		case isDigit(c):
			digits = digits*10 + int64(c-'0')
		case c == '.':
			decimals = len(token) - 1 - i
		default:
			return 0, false
		}
	}
	return sign * float64(digits) / math.Pow10(decimals), true
}

func hasExponent(token []byte) bool {
	for _, c := range token {
		if c|0x20 == 'e' {
			return true
		}
	}
	return false
}

func notInteger(t Type, token []byte) error {
	s := string(token)
	if n := digitsLen(s[1:]); n+1 == len(s) { // all digits
		return RangeError(t, s)
	}
	return fault.SQL(fault.Invalid, "22P02", "a value of type %s must be an integer in its range: %s", t, excerpt.Quote(s))
}

// IntegerOf returns the value of a JSON number if it is an integer that fits, even if it is written with a fraction or an exponent.
func IntegerOf(token []byte) (int64, bool) {
	neg, i := token[0] == '-', 0
	if neg {
		i = 1
	}
	if len(token)-i <= 18 {
		if n, ok := jsonscan.ParseDigits(token[i:]); ok {
			if neg {
				n = -n
			}
			return n, true
		}
	} else if jsonscan.IsInteger(token) {
		n, err := strconv.ParseInt(unsafeString(token), 10, 64)
		return n, err == nil
	}
	if i = 0; neg {
		i = 1
	}
	return integralOf(token[i:], neg)
}

// integralOf returns the integer that a decimal number without sign is, if it is one.
func integralOf(s []byte, neg bool) (int64, bool) {
	var digits [19]byte // significant ones, without zeros at the end
	n, point, zeros := 0, 0, 0
	seen, exp := false, 0
	for i, c := range s {
		if c == '.' {
			seen = true
			continue
		}
		if !isDigit(c) {
			exp, _ = parseExponent(s[i+1:])
			break
		}
		if !seen {
			point++
		}
		switch {
		case c == '0' && n == 0:
			point-- // a zero in front counts for nothing, and one after the point moves it
		case c == '0':
			zeros++
		case n+zeros >= len(digits):
			return 0, false // more digits than an int64 has, before or after the point
		default:
			for ; zeros > 0; zeros-- {
				digits[n] = '0'
				n++
			}
			digits[n] = c
			n++
		}
	}
	if n == 0 {
		return 0, true
	}
	// The number is 0.digits x 10^(point+exp).
	if point += exp; point < n || point > len(digits) {
		return 0, false
	}
	var buf [20]byte
	out := buf[:0]
	if neg {
		out = append(out, '-')
	}
	out = append(out, digits[:n]...)
	for range point - n {
		out = append(out, '0')
	}
	v, err := strconv.ParseInt(unsafeString(out), 10, 64)
	return v, err == nil
}

// unsafeString is b as a string for as long as a call takes that doesn't keep it.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
