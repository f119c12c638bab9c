package datafile

import (
	"bytes"
	"encoding/json"

	"github.com/millrace/millrace/record/jsonscan"
)

// walkMembers calls f with the name of each member of the object that b begins with, and with b from its value on, until f returns false or b
// ends. The object need not be whole.
func walkMembers(b []byte, f func(name []byte, value []byte) bool) {
	var s jsonscan.ValueScanner
	for i := 1; ; {
		i = skipBlanks(b, i, ',')
		if i >= len(b) || b[i] != '"' {
			return
		}
		s.Reset()
		n, err := s.Scan(b[i:])
		if n == 0 || err != nil {
			return
		}
		name := b[i+1 : i+n-1]
		if i = skipBlanks(b, i+n, ':'); i >= len(b) || !f(plainText(name), b[i:]) {
			return
		}
		if n = valueLen(&s, b[i:]); n == 0 {
			return
		}
		i += n
	}
}

// Names calls f with the names of an object's members.
func Names(object []byte, f func(name []byte)) {
	walkMembers(object, func(name, _ []byte) bool {
		f(name)
		return true
	})
}

// Members calls f with the name and the value of each member of a well-formed object, until f returns false.
func Members(object []byte, f func(name, value []byte) bool) {
	var s jsonscan.ValueScanner
	walkMembers(object, func(name, rest []byte) bool { return f(name, rest[:valueLen(&s, rest)]) })
}

// Unquote returns the text of a well-formed JSON string.
func Unquote(value []byte) []byte { return plainText(value[1 : len(value)-1]) }

// valueLen returns the length of the value that b begins with; 0: it has no end there.
func valueLen(s *jsonscan.ValueScanner, b []byte) int {
	if b[0] == '"' || b[0] == '{' || b[0] == '[' {
		s.Reset()
		n, err := s.Scan(b)
		if err != nil {
			return 0
		}
		return n
	}
	return max(bytes.IndexAny(b, ",]} \t\r\n"), 0)
}

// plainText is the text that stands between quotes.
func plainText(s []byte) []byte {
	if bytes.IndexByte(s, '\\') < 0 {
		return s
	}
	var text string
	if json.Unmarshal(append(append([]byte{'"'}, s...), '"'), &text) != nil {
		return s
	}
	return []byte(text)
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' || c == '\n' || c == '\r' }

// skipBlanks returns the position of the first byte from i on that is neither a blank nor also.
func skipBlanks(b []byte, i int, also byte) int {
	for i < len(b) && (isBlank(b[i]) || b[i] == also) {
		i++
	}
	return i
}

// isList tells whether an array begins b whose first element is an object, and where its elements begin.
func isList(b []byte) (int, bool) {
	if len(b) == 0 || b[0] != '[' {
		return 0, false
	}
	i := skipBlanks(b, 1, ' ')
	return 1, i < len(b) && b[i] == '{'
}

// listIn returns where the elements of the only list of objects begin that object has as a member, as {"records":[{...},{...}]} does. Not ok:
// there is none, or a name is that of a column, so that the object is a record itself. whole: object has its end.
func (c *ColumnNames) listIn(object []byte, whole bool) (at int, ok bool) {
	lists := 0
	walkMembers(object, func(name, value []byte) bool {
		if c.Find(string(name)) >= 0 {
			lists = 2
			return false
		}
		if n, is := isList(value); is {
			lists++
			at = len(object) - len(value) + n
			return whole // else it is the one whose end isn't there
		}
		return true
	})
	return at, lists == 1
}
