package jsonscan

import (
	"encoding/binary"
	"math/bits"
	"unicode/utf8"
)

// What follows reads well-formed JSON several times as fast as jsontext, eight bytes at a time, and gives up on everything
// else: on what is malformed, and on the little that it would need more care for (escaped surrogates, deep nesting). jsontext then says what it is.
// So a mistake here could only take what isn't JSON, which TestScanJSON and FuzzDecodeJSON look for.

// MaxScanDepth is how deep arrays and objects may nest for the scanner.
const MaxScanDepth = 32

// The functions below take the index at which something begins, or -1 or len(b) where nothing does, and return the one behind it; -1: they gave up.

// SkipColon returns the index of the value whose name ends at i, or -1.
func SkipColon(b []byte, i int) int {
	if i = SkipSpace(b, i); i == len(b) || b[i] != ':' {
		return -1
	}
	return SkipSpace(b, i+1)
}

// ValueEnd returns the index after the value that starts at i, or -1. The value may have up to depth levels.
func ValueEnd(b []byte, i, depth int) int {
	if uint(i) >= uint(len(b)) {
		return -1
	}
	switch c := b[i]; c {
	case '"':
		return StringEnd(b, i)
	case '{', '[':
		if depth == 0 {
			return -1
		}
		return scanNested(b, i, c+2, depth-1) // both brackets close with the character two behind
	case 't':
		return scanWord(b, i, "true")
	case 'f':
		return scanWord(b, i, "false")
	case 'n':
		return scanWord(b, i, "null")
	}
	return scanNumber(b, i)
}

func scanWord(b []byte, i int, word string) int {
	if len(b)-i < len(word) || string(b[i:i+len(word)]) != word {
		return -1
	}
	return i + len(word)
}

// scanNested scans an array or object that ends with the bracket last.
func scanNested(b []byte, i int, last byte, depth int) int {
	i = SkipSpace(b, i+1)
	if i < len(b) && b[i] == last {
		return i + 1
	}
	for {
		if last == '}' {
			if i = StringEnd(b, i); i < 0 {
				return -1
			}
			i = SkipColon(b, i)
		}
		if i = ValueEnd(b, i, depth); i < 0 {
			return -1
		}
		if i = SkipSpace(b, i); i == len(b) {
			return -1
		}
		switch b[i] {
		case ',':
			i = SkipSpace(b, i+1)
		case last:
			return i + 1
		default:
			return -1
		}
	}
}

// scanNumber leaves it to its caller to see that something follows that may stand behind a number.
func scanNumber(b []byte, i int) int {
	if i < len(b) && b[i] == '-' {
		i++
	}
	start := i
	if i = scanDigits(b, i); i == start || b[start] == '0' && i > start+1 {
		return -1
	}
	if i < len(b) && b[i] == '.' {
		start = i + 1
		if i = scanDigits(b, start); i == start {
			return -1
		}
	}
	if i < len(b) && b[i]|0x20 == 'e' {
		if i++; i < len(b) && (b[i] == '+' || b[i] == '-') {
			i++
		}
		start = i
		if i = scanDigits(b, start); i == start {
			return -1
		}
	}
	return i
}

func scanDigits(b []byte, i int) int {
	for ; i+8 <= len(b); i += 8 {
		if other := notDigits(binary.LittleEndian.Uint64(b[i:])); other != 0 {
			return i + bits.TrailingZeros64(other)>>3
		}
	}
	for i < len(b) && isDigit(b[i]) {
		i++
	}
	return i
}

// ParseDigits returns the value of up to 18 decimal digits. If s has another character, ok is false.
func ParseDigits(s []byte) (n int64, ok bool) {
	for ; len(s) >= 8; s = s[8:] {
		x := binary.LittleEndian.Uint64(s)
		if notDigits(x) != 0 {
			return 0, false
		}
		// Pairs of digits, then pairs of those, and both halves.
		x -= '0' * eachByte
		x = x*10 + x>>8
		x = (x&0xff000000ff*(100+1_000_000<<32) + x>>16&0xff000000ff*(1+10_000<<32)) >> 32
		n = n*100_000_000 + int64(x&0xffffffff)
	}
	for _, c := range s {
		if !isDigit(c) {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return n, true
}

const (
	eachByte = 0x0101010101010101
	highBits = 0x8080808080808080
)

// endsRun marks, in its lowest set bit, the first of eight bytes that ends a run of plain characters in a string: a quote, a backslash, or one below 0x20.
func endsRun(x uint64) uint64 {
	quote, escape := x^'"'*eachByte, x^'\\'*eachByte
	return ((quote-eachByte)&^quote | (escape-eachByte)&^escape | (x-0x20*eachByte)&^x) & highBits
}

// notDigits marks, in its lowest set bit, the first of eight bytes that is no digit.
func notDigits(x uint64) uint64 {
	x ^= '0' * eachByte
	return (x + 0x76*eachByte | x) & highBits
}

// StringEnd returns the index after the string that starts at i, or -1.
func StringEnd(b []byte, i int) int {
	if uint(i) >= uint(len(b)) || b[i] != '"' {
		return -1
	}
	i++
	start := i
	other := uint64(0) // of all bytes: whether one isn't ASCII
	for {
		for i+8 <= len(b) {
			x := binary.LittleEndian.Uint64(b[i:])
			if end := endsRun(x); end != 0 {
				n := bits.TrailingZeros64(end) &^ 7
				other |= x & (1<<n - 1)
				i += n >> 3
				break
			}
			other |= x
			i += 8
		}
		for i < len(b) && b[i] != '"' && b[i] != '\\' && b[i] >= 0x20 { // of the last eight bytes of b
			other |= uint64(b[i])
			i++
		}
		if i == len(b) {
			return -1
		}
		switch {
		case b[i] == '"':
			if other&highBits != 0 && !utf8.Valid(b[start:i]) {
				return -1
			}
			return i + 1
		case b[i] != '\\':
			return -1
		}
		if i = scanEscape(b, i+1); i < 0 {
			return -1
		}
	}
}

// scanEscape scans what follows a backslash.
func scanEscape(b []byte, i int) int {
	if i == len(b) {
		return -1
	}
	switch b[i] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return i + 1
	case 'u':
		if r, ok := hex4(b, i+1); ok && (r < 0xd800 || r > 0xdfff) {
			return i + 5
		}
	}
	return -1
}

// scanDocument returns the one value that b holds, without the white space around it. False: it gave up.
func scanDocument(b []byte) ([]byte, bool) {
	start := SkipSpace(b, 0)
	end := ValueEnd(b, start, MaxScanDepth)
	return b[start:max(start, end)], end >= 0 && SkipSpace(b, end) == len(b)
}

func isDigit(c byte) bool { return c-'0' <= 9 }

// IsInteger reports whether a JSON number has neither a fraction nor an exponent.
func IsInteger(token []byte) bool {
	for _, c := range token[1:] {
		if !isDigit(c) {
			return false
		}
	}
	return true
}
