package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/token"
)

// QualifiedName is the name of a relation, with its schema if that is not public.
type QualifiedName struct{ Schema, Name string }

// RenameRelations returns the whole text of a statement's source with other names for relations; see parser.ReplaceRelations. The statement must
// have been parsed with Names.
func RenameRelations(st Statement, renamed map[string]QualifiedName) string {
	src := st.(interface{ base() *Base }).base().Src
	text := src.Text
	var out strings.Builder
	at := 0
	for _, n := range src.namings {
		now, ok := renamed[n.Stored]
		if !ok || n.Use != NameRead && n.Use != NameType || n.From < at {
			continue
		}
		name := NameText(now.Name)
		switch {
		case n.Literal:
			name = LiteralText(StoredName(now.Schema, now.Name))
		case now.Schema != "":
			name = NameText(now.Schema) + "." + name
		}
		out.WriteString(text[at:n.From] + name)
		at = n.To
		if n.Use == NameRead && !n.Literal && now.Name != n.Name && src.mentions(n.Name) {
			if end, ok := src.aliasPosition(n); ok {
				out.WriteString(text[at:end] + " AS " + NameText(n.Name))
				at = end
			}
		}
	}
	return out.String() + text[at:]
}

// ReadNames returns the stored names of the relations that the queries in a statement's source read. The statement must have been parsed with Names.
func ReadNames(st Statement) []string {
	var names []string
	for _, n := range st.(interface{ base() *Base }).base().Src.namings {
		if n.Use == NameRead {
			names = append(names, n.Stored)
		}
	}
	return names
}

// mentions reports whether the text has an identifier outside the places that name a relation or function.
func (s *Source) mentions(name string) bool {
	return slices.ContainsFunc(s.tokens, func(t token.Token) bool {
		return Identifier(s.Text[t.From:t.To]) == name && !slices.ContainsFunc(s.namings, func(n NameRef) bool { return n.From <= t.From && t.To <= n.To })
	})
}

// aliasPosition returns where the alias of a FROM item belongs: after the relation's name, or after the call if the relation is the argument of a window
// function such as TUMBLE. It returns false if the item has an alias or cannot have one.
func (s *Source) aliasPosition(n NameRef) (int, bool) {
	word := func(i int) string {
		if i < 0 || i >= len(s.tokens) {
			return ""
		}
		return strings.ToLower(s.Text[s.tokens[i].From:s.tokens[i].To])
	}
	first := slices.IndexFunc(s.tokens, func(t token.Token) bool { return t.From == n.From })
	last := slices.IndexFunc(s.tokens, func(t token.Token) bool { return t.To == n.To })
	switch {
	case first < 0 || last < 0 || word(first-1) == "table" || slices.Contains(s.changelogs, n.From):
		return 0, false
	case word(first-1) != "(":
	case WindowUsage[word(first-2)] != "":
		for depth := 1; depth > 0 && last+1 < len(s.tokens); {
			switch last++; word(last) {
			case "(":
				depth++
			case ")":
				depth--
			}
		}
	case word(last+1) == ")" || word(last+1) == ",": // the argument of another function
		return 0, false
	}
	aliased := word(last+1) == "as" || last+1 < len(s.tokens) && s.tokens[last+1].Kind == token.Name
	return s.tokens[last].To, !aliased
}
