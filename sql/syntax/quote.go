package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/token"
)

// LiteralText writes a text as a literal.
func LiteralText(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// NameList writes names with commas between them, in quotes where they need them.
func NameList(names []string) string {
	out := make([]string, len(names))
	for i, n := range names {
		out[i] = NameText(n)
	}
	return strings.Join(out, ", ")
}

// NameText writes a name as CREATE takes it: in quotes where the grammar would read something else.
func NameText(s string) string {
	src := &Source{Text: s}
	if tokens, err := src.Scan(); err == nil && len(tokens) == 1 {
		if t := tokens[0]; t.IsName() && Identifier(s[t.From:t.To]) == s {
			return s
		}
	}
	return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
}

// QuoteName puts quotes around a name that needs them.
func QuoteName(s string) string {
	for i, r := range s {
		if !('a' <= r && r <= 'z' || r == '_' || i > 0 && '0' <= r && r <= '9') {
			if strings.ContainsAny(s, "()#'") {
				return s // not a name but a whole expression
			}
			return `"` + strings.ReplaceAll(s, `"`, `""`) + `"`
		}
	}
	return s
}

// Renamed returns the text with another name for a column, which is named at some places. The table's name before it goes: that may change, too.
func (s *Source) Renamed(places []int, from, to string) (*Source, error) {
	tokens, err := s.Scan()
	if err != nil {
		return nil, err
	}
	named := func(i int) bool { return i < len(tokens) && Identifier(s.Text[tokens[i].From:tokens[i].To]) == from }
	var out strings.Builder
	end := 0
	for i, t := range tokens {
		if !slices.Contains(places, t.From) {
			continue
		}
		if i+2 < len(tokens) && tokens[i+1].Kind == token.Dot && named(i+2) {
			t.To = tokens[i+2].To
		} else if !named(i) {
			continue
		}
		out.WriteString(s.Text[end:t.From])
		out.WriteString(NameText(to))
		end = t.To
	}
	out.WriteString(s.Text[end:])
	return s.Again(out.String()), nil
}

// PlainNames returns an expression with its names as PostgreSQL writes them out: in lower case, and in quotes only where they need some.
func PlainNames(text string) string {
	src := &Source{Text: text}
	tokens, err := src.Scan()
	if err != nil {
		return text
	}
	var out strings.Builder
	at := 0
	for _, t := range tokens {
		word := text[t.From:t.To]
		switch {
		case t.Kind != token.Name && !t.IsKeyword():
			continue
		case word[0] == '"':
			word = NameText(strings.ReplaceAll(word[1:len(word)-1], `""`, `"`))
		default:
			word = LowerASCII(word)
		}
		out.WriteString(text[at:t.From] + word)
		at = t.To
	}
	return out.String() + text[at:]
}

// DurationText writes microseconds as an interval: 01:30:00.
func DurationText(us int64) string {
	return string(record.AppendTextValue(nil, record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: us}}))
}
