package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// TemplatePart is a part of an alert's summary: text, or a column whose value stands there.
type TemplatePart struct {
	Text   string
	Column string // empty: Text

	at int // of the column in the template
}

// ParseTemplate splits a summary: {column} is a column's value, {{ and }} are braces. What no column can be, such as a brace that
// isn't closed, is an error.
func ParseTemplate(text string) ([]TemplatePart, error) {
	return (&Source{Text: text}).Template(Option{Value: text, ValueAt: -1})
}

// Template is ParseTemplate for the value of an option, at which its errors point.
func (s *Source) Template(o Option) ([]TemplatePart, error) {
	var out []TemplatePart
	var plain strings.Builder
	flush := func() {
		if plain.Len() > 0 {
			out = append(out, TemplatePart{Text: plain.String()})
			plain.Reset()
		}
	}
	for i := 0; i < len(o.Value); i++ {
		c := o.Value[i]
		double := i+1 < len(o.Value) && o.Value[i+1] == c
		switch {
		case c != '{' && c != '}':
			plain.WriteByte(c)
		case double:
			plain.WriteByte(c)
			i++
		case c == '}':
			return nil, s.Fail(o.ValueAt+1+i, StateSyntax, "write }} for a brace", "summary contains an unmatched }")
		default:
			n := strings.IndexAny(o.Value[i+1:], "{}")
			if n < 0 || o.Value[i+1+n] != '}' {
				return nil, s.Fail(o.ValueAt+1+i, StateSyntax, "write {column}, or {{ for a brace", "summary contains an unmatched {")
			}
			name := strings.TrimSpace(o.Value[i+1 : i+1+n])
			if name == "" {
				return nil, s.Fail(o.ValueAt+1+i, StateSyntax, "write {column}, or {{}} for braces", "summary contains {} without a column name")
			}
			flush()
			out = append(out, TemplatePart{Column: Identifier(name), at: i + 1})
			i += 1 + n
		}
	}
	flush()
	return out, nil
}

// CheckTemplate checks that the columns of a summary are there.
func (s *Source) CheckTemplate(o Option, columns record.Schema) error {
	parts, err := s.Template(o)
	if err != nil {
		return err
	}
	names := NamesOf(columns)
	for _, p := range parts {
		if p.Column != "" && !slices.Contains(names, p.Column) {
			hint := Suggest(p.Column, names)
			if hint == "" {
				hint = "the columns are " + strings.Join(names, ", ") + "; write {{ for a brace"
			}
			return s.Fail(o.ValueAt+1+p.at, StateNoColumn, hint, "summary references unknown column %q", p.Column)
		}
	}
	return nil
}
