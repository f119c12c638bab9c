package jsonscan

import (
	"fmt"
)

// ValueScanner finds the end of a JSON value that arrives in parts. It checks only the order of the tokens, so that a truncated value fails early
// instead of consuming the rest of the input. The caller validates the complete value. The zero value is ready for use.
type ValueScanner struct {
	pos     int
	open    []byte // brackets that are open
	last    byte   // the last token: a bracket, ',', ':', 'v' after a value or name, 't' within a number or word; 0: none
	text    bool   // within a string
	escaped bool
}

// maxValueDepth bounds the nesting of arrays and objects for a ValueScanner.
const maxValueDepth = 10000

// Reset prepares the scanner for another value.
func (s *ValueScanner) Reset() { *s = ValueScanner{open: s.open[:0]} }

// ResetInObject prepares the scanner for the rest of an object, after the value of one of its members.
func (s *ValueScanner) ResetInObject() { *s = ValueScanner{open: append(s.open[:0], '{'), last: 'v'} }

// Offset returns the position at which Scan has stopped. After an error, it is that of the offending byte.
func (s *ValueScanner) Offset() int { return s.pos }

// Scan returns the length of the value at the start of b, which must begin with a bracket or a quote. It returns 0 if the value continues after b.
// The next call must then pass the same bytes followed by more, and resumes where this one stopped.
func (s *ValueScanner) Scan(b []byte) (int, error) {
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

// fits reports whether c may follow the last token.
func (s *ValueScanner) fits(c byte) bool {
	inObject := len(s.open) > 0 && s.open[len(s.open)-1] == '{'
	ended := s.last == 'v' || s.last == 't'
	switch c {
	case '"':
		return !ended
	case '{', '[':
		return !ended && len(s.open) < maxValueDepth && (!inObject || s.last == ':')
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

// mark consumes a byte that is neither whitespace nor part of a string.
func (s *ValueScanner) mark(c byte) {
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
