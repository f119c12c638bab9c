package plancache

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// Programs that write values into the text of a statement send a new text each time. It has the shape of one with parameters, which is parsed and planned once.

// maxShapeValues is how many values a text may have that is taken for a shape's. Longer lists differ from one text to the next anyway.
const maxShapeValues = 64

// shapeOf returns a text with parameters for some of its literals, and their values. Not ok: there are none, or the text has what this doesn't look into. Only such literals are
// taken as could be parameters in PostgreSQL too, with the same meaning: those beside an operator, and rows of VALUES.
func shapeOf(text string) (shape string, values []record.Value, ok bool) {
	s := shaper{text: text}
	if !s.run() || len(s.values) == 0 || len(s.values) > maxShapeValues {
		return "", nil, false
	}
	s.out.WriteString(text[s.copied:])
	return s.out.String(), s.values, true
}

// shaper goes through a text from token to token.
type shaper struct {
	text   string
	at     int
	copied int // what is in out already
	out    strings.Builder
	values []record.Value

	verb   string // the statement's first word
	takes  bool   // literals may be taken here
	rows   bool   // within VALUES
	depth  int    // of parentheses
	before string // the token before: an operator, a parenthesis or comma; else empty
}

// beside is after which operators a literal is taken.
var beside = map[string]bool{"=": true, "<": true, ">": true, "<=": true, ">=": true, "<>": true, "!=": true, "+": true, "-": true, "*": true}

const operators = "+-*/<>=~!@#%^&|`?"

func (s *shaper) run() bool {
	for s.at < len(s.text) {
		c := s.text[s.at]
		switch {
		case c == ' ' || c == '\n' || c == '\t' || c == '\r':
			s.at++
		case isLetter(c):
			if !s.word() {
				return false
			}
		case isDigit(c):
			s.number()
		case c == '\'':
			if !s.quoted() {
				return false
			}
		case c == '"':
			end := strings.IndexByte(s.text[s.at+1:], '"')
			if end < 0 {
				return false
			}
			s.at, s.before = s.at+end+2, ""
		case c == '(' || c == ')' || c == ',':
			switch c {
			case '(':
				s.depth++
			case ')':
				s.depth--
			}
			s.before = s.text[s.at : s.at+1]
			s.at++
		case strings.IndexByte(operators, c) >= 0:
			from, sign := s.at, s.before != ""
			for s.at < len(s.text) && strings.IndexByte(operators, s.text[s.at]) >= 0 {
				s.at++
			}
			s.before = s.text[from:s.at]
			if strings.Contains(s.before, "--") || strings.Contains(s.before, "/*") {
				return false
			}
			if sign { // of the number that follows, which is one with it
				s.before = "sign"
			}
		case c == '.':
			s.at, s.before = s.at+1, ""
		case c == ';':
			return strings.TrimSpace(s.text[s.at+1:]) == "" && s.verb != ""
		default: // parameters, dollar quotes, casts, subscripts, letters that aren't ASCII
			return false
		}
	}
	return s.verb != ""
}

func isLetter(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' || c == '_' }

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// word takes a keyword or name. False: the statement is of a kind that isn't looked into.
func (s *shaper) word() bool {
	from := s.at
	for s.at < len(s.text) && (isLetter(s.text[s.at]) || isDigit(s.text[s.at])) {
		s.at++
	}
	if s.before = ""; s.at < len(s.text) && s.text[s.at] == '\'' {
		return false // E'...' and its like
	}
	word := strings.ToUpper(s.text[from:s.at])
	if s.verb == "" {
		s.verb = word
		return word == "SELECT" || word == "INSERT" || word == "UPDATE" || word == "DELETE"
	}
	switch word {
	case "AND", "OR", "NOT", "BETWEEN", "LIKE", "IN":
		s.before = word
	case "WHERE":
		s.takes, s.before = s.verb != "INSERT", word
	case "SET":
		s.takes = s.verb == "UPDATE"
	case "VALUES":
		s.takes, s.rows = s.verb == "INSERT", true
	case "FROM":
		return s.verb != "UPDATE" && !s.takes
	case "RETURNING":
		s.takes = false // a literal there has the type that the client sees
	case "SELECT", "JOIN", "GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET", "FETCH", "FOR", "WINDOW", "UNION", "INTERSECT", "EXCEPT", "WITH", "ON", "CASE":
		return false // a number may be a place or a count; and such texts are long to plan, not to parse
	}
	return true
}

// taken tells whether a literal that ends at end becomes a parameter.
func (s *shaper) taken(end int) bool {
	if !s.takes || s.rows && (s.depth != 1 || s.before != "(" && s.before != ",") || !s.rows && !beside[s.before] {
		return false
	}
	rest := strings.TrimLeft(s.text[end:], " \n\t\r")
	return rest == "" || rest[0] == ')' || rest[0] == ',' || rest[0] == ';' || isLetter(rest[0]) || strings.IndexByte("+-*<>=", rest[0]) >= 0
}

// take puts a parameter in the place of the literal that ends at end.
func (s *shaper) take(end int, v record.Value) {
	s.values = append(s.values, v)
	s.out.WriteString(s.text[s.copied:s.at])
	s.out.WriteString("$" + strconv.Itoa(len(s.values)))
	s.copied = end
}

func (s *shaper) number() {
	end := s.at
	for end < len(s.text) && (isLetter(s.text[end]) || isDigit(s.text[end]) || s.text[end] == '.') {
		end++
	}
	if v, err := strconv.ParseInt(s.text[s.at:end], 10, 64); err == nil && s.taken(end) {
		s.take(end, record.Value{Type: record.BigInt, Int: v})
	}
	s.at, s.before = end, ""
}

func (s *shaper) quoted() bool {
	end := strings.IndexByte(s.text[s.at+1:], '\'')
	if end < 0 {
		return false
	}
	end += s.at + 2
	if end < len(s.text) && s.text[end] == '\'' {
		return false // a quote within the text
	}
	if s.taken(end) {
		s.take(end, record.Value{Type: record.Unknown, Bytes: []byte(s.text[s.at+1 : end-1])})
	}
	s.at, s.before = end, ""
	return true
}
