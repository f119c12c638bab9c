package record

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
)

// meant returns the value of s, which isn't in PostgreSQL's syntax of type t, where there is no doubt what it is. Else the error is err with
// what to write instead.
func (r *Reading) meant(t Type, s string, err error) (Value, error) {
	v := Value{Type: t}
	word := trimSpace(s)
	switch t {
	case BigInt: // 2.0, as data frames write a whole number beside missing ones
		digits := strings.TrimLeft(word, "+-")
		if whole, frac, ok := strings.Cut(digits, "."); ok && len(word)-len(digits) <= 1 && isDigits(whole) && strings.Trim(frac, "0") == "" {
			if n, ok := integralOf([]byte(whole), word[0] == '-'); ok {
				v.Int = n
				return v, nil
			}
			return v, RangeError(t, s)
		}
	case Boolean:
		if b, ok := sheetBooleans[strings.ToLower(word)]; ok {
			if b {
				v.Int = 1
			}
			return v, nil
		}
	}
	return v, withAdvice(err, advice(t, word))
}

// sheetBooleans are what spreadsheets in other languages call TRUE and FALSE. None of them means the other in any of these.
var sheetBooleans = map[string]bool{
	"wahr": true, "vrai": true, "verdadero": true, "verdadeiro": true, "vero": true, "waar": true, "prawda": true, "истина": true,
	"falsch": false, "faux": false, "falso": false, "onwaar": false, "fałsz": false, "ложь": false,
}

func isDigits(s string) bool { return s != "" && digitsLen(s) == len(s) }

// withAdvice returns an error that also says what to do.
func withAdvice(err error, advice string) error {
	if advice == "" {
		return err
	}
	var e *fault.Error
	if !errors.As(err, &e) {
		return err
	}
	out := *e
	out.Message += "; " + advice
	return &out
}

// advice says what to write instead of s, which is no value of type t.
func advice(t Type, s string) string {
	comma := strings.IndexByte(s, ',') >= 0
	if t.IsArray() {
		return "write it as a JSON array, or as {a,b}"
	}
	switch t {
	case BigInt:
		switch {
		case s == "":
			return "omit the value or send null"
		case comma:
			return "write only digits, as in 1234"
		case strings.ContainsAny(s, "eE") && isDigit(s[len(s)-1]):
			return "write all digits; a number with an exponent may have been rounded"
		case strings.IndexByte(s, '.') >= 0 || isDigits(strings.TrimLeft(s, "+-")): // the latter is out of range
			return "send a 64-bit integer, or declare the column NUMERIC"
		}
		return "send an integer"
	case Double, Numeric:
		switch {
		case s == "":
			return "omit the value or send null"
		case comma:
			return "write it with a decimal point and without thousands separators, as in 1234.5"
		}
		return "send a number"
	case Boolean:
		return "send true or false"
	case Time:
		return "write it as 23:59:59"
	case IntervalT:
		return "write it as '1 day 02:03:04' or P1DT2H3M4S"
	case UUID:
		return "write it as 32 hexadecimal digits with hyphens"
	case Inet:
		return "write it as 192.0.2.7 or 2001:db8::7, without a port"
	case CIDR:
		return "write it as 192.0.2.0/24 or 2001:db8::/32"
	}
	return ""
}

// plainNumber returns a number whose fraction stands behind the mark decimal without what groups its thousands. Not ok: its groups aren't
// of three digits, so that the marks may mean something else.
func plainNumber(s string, decimal byte) (string, bool) {
	s = strings.NewReplacer("\u00a0", " ", "\u202f", " ", "\u2019", "'").Replace(trimSpace(s))
	whole, frac, hasFrac := strings.Cut(s, string(decimal))
	sign := ""
	if whole != "" && (whole[0] == '-' || whole[0] == '+') {
		sign, whole = whole[:1], whole[1:]
	}
	other := byte('.')
	if decimal == '.' {
		other = ','
	}
	group := byte(0)
	if i := digitsLen(whole); i > 0 && i < len(whole) {
		group = whole[i]
	}
	if group != 0 && group|0x20 != 'e' {
		if group != other && group != ' ' && group != '\'' {
			return s, false
		}
		parts := strings.Split(whole, string(group))
		for i, p := range parts {
			if !isDigits(p) || len(p) > 3 || i > 0 && len(p) != 3 {
				return s, false
			}
		}
		whole = strings.Join(parts, "")
	}
	if hasFrac {
		whole += "." + frac
	}
	return sign + whole, true
}
