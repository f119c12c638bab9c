package syntax

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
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
	if tokens, err := scan(src); err == nil && len(tokens) == 1 {
		if name, _, err := newCursor(src, tokens).name(""); err == nil && name == s {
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
	tokens, err := scan(s)
	if err != nil {
		return nil, err
	}
	named := func(i int) bool { return i < len(tokens) && identifier(s.Text[tokens[i].from:tokens[i].to]) == from }
	var out strings.Builder
	end := 0
	for i, t := range tokens {
		if !slices.Contains(places, t.from) {
			continue
		}
		if i+2 < len(tokens) && tokens[i+1].tok == tokenDot && named(i+2) {
			t.to = tokens[i+2].to
		} else if !named(i) {
			continue
		}
		out.WriteString(s.Text[end:t.from])
		out.WriteString(NameText(to))
		end = t.to
	}
	out.WriteString(s.Text[end:])
	return s.Again(out.String()), nil
}

// PlainNames returns an expression with its names as PostgreSQL writes them out: in lower case, and in quotes only where they need some.
func PlainNames(text string) string {
	src := &Source{Text: text}
	tokens, err := scan(src)
	if err != nil {
		return text
	}
	var out strings.Builder
	at := 0
	for _, t := range tokens {
		word := text[t.from:t.to]
		switch {
		case t.tok != pgquery.Token_IDENT && t.keyword == pgquery.KeywordKind_NO_KEYWORD:
			continue
		case word[0] == '"':
			word = NameText(strings.ReplaceAll(word[1:len(word)-1], `""`, `"`))
		default:
			word = LowerASCII(word)
		}
		out.WriteString(text[at:t.from] + word)
		at = t.to
	}
	return out.String() + text[at:]
}
