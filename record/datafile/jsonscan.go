package datafile

import (
	"fmt"
)

// valueScanner finds the end of a JSON value, going on where it stopped when there is more of it. It checks only the order of the marks, so
// that a value that lacks its end isn't looked for in all that follows; whether the value is well-formed is checked when it is whole.
type valueScanner struct {
	pos     int
	open    []byte // brackets that are open
	last    byte   // the last mark: a bracket, ',', ':', 'v' after a value or name, 't' within a number or word; 0: none
	text    bool   // within a text
	escaped bool
}

// maxDepth is how deep brackets nest.
const maxDepth = 10000

func (s *valueScanner) reset() { *s = valueScanner{open: s.open[:0]} }

// scan returns the length of the value that b begins with, or 0 if it goes on after b. It must begin with a bracket or quote.
func (s *valueScanner) scan(b []byte) (int, error) {
	for ; s.pos < len(b); s.pos++ {
		c := b[s.pos]
		switch {
		case s.text:
			switch {
			case s.escaped:
				s.escaped = false
			case c == '\\':
				s.escaped = true
			case c == '"':
				s.text, s.last = false, 'v'
				if len(s.open) == 0 {
					return s.pos + 1, nil
				}
			case c < ' ':
				return 0, fmt.Errorf("a string contains a line break")
			}
		case c == ' ' || c == '\n' || c == '\r' || c == '\t':
			if s.last == 't' {
				s.last = 'v'
			}
		default:
			if !s.fits(c) {
				return 0, fmt.Errorf("unexpected %q", rune(c))
			}
			if s.mark(c); len(s.open) == 0 && !s.text {
				s.pos++
				return s.pos, nil
			}
		}
	}
	return 0, nil
}

// fits tells whether c may follow what was last.
func (s *valueScanner) fits(c byte) bool {
	inObject := len(s.open) > 0 && s.open[len(s.open)-1] == '{'
	ended := s.last == 'v' || s.last == 't'
	switch c {
	case '"':
		return !ended
	case '{', '[':
		return !ended && len(s.open) < maxDepth && (!inObject || s.last == ':')
	case '}':
		return inObject && s.last != ':'
	case ']':
		return len(s.open) > 0 && !inObject
	case ',':
		return ended
	case ':':
		return inObject && s.last == 'v'
	}
	return s.last == 't' || !ended && (!inObject || s.last == ':')
}

// mark takes in a byte outside of texts that isn't a blank.
func (s *valueScanner) mark(c byte) {
	s.last = c
	switch c {
	case '"':
		s.text = true
	case '{', '[':
		s.open = append(s.open, c)
	case '}', ']':
		s.open = s.open[:len(s.open)-1]
		s.last = 'v'
	case ',', ':':
	default:
		s.last = 't'
	}
}

// notNumbers are what some programs write for numbers that JSON doesn't have, and what stands for them.
var notNumbers = map[string]string{
	"NaN": `"NaN"`, "-NaN": `"NaN"`, "nan": `"NaN"`, "Infinity": `"Infinity"`, "-Infinity": `"-Infinity"`, "inf": `"Infinity"`, "-inf": `"-Infinity"`,
}

// AppendQuotedNaN appends value, which is JSON but for NaN and infinities, with these in quotes. Not ok: it has none.
func AppendQuotedNaN(dst, value []byte) (out []byte, ok bool) {
	text := false
	for i := 0; i < len(value); {
		c := value[i]
		if text || !isWord(c) {
			dst = append(dst, c)
			if c == '\\' && i+1 < len(value) {
				i++
				dst = append(dst, value[i])
			} else if c == '"' {
				text = !text
			}
			i++
			continue
		}
		end := i
		for end < len(value) && isWord(value[end]) {
			end++
		}
		if quoted, is := notNumbers[string(value[i:end])]; is {
			dst, ok = append(dst, quoted...), true
		} else {
			dst = append(dst, value[i:end]...)
		}
		i = end
	}
	return dst, ok
}

func isWord(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '+' || c == '.'
}
