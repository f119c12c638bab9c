package syntax

import (
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/sql/token"
)

// Everything stands in one database. Names may be written with it, as PostgreSQL's may.

// The schemas of PostgreSQL's system catalog.
const (
	CatalogSchema     = "pg_catalog"
	InformationSchema = "information_schema"
)

// IsSystemSchema reports whether a schema belongs to PostgreSQL's system catalog.
func IsSystemSchema(name string) bool { return name == CatalogSchema || name == InformationSchema }

// withoutDatabase takes the session's database out of names such as database.public.name: there is no place that it could change the meaning of,
// and texts are kept of which another session, with another name for it, makes something. What stands there becomes blanks, so that positions
// stay.
func (s *Source) withoutDatabase(tokens []token.Token, database string) []token.Token {
	if database == "" || !strings.Contains(s.Text, ".") || !strings.Contains(LowerASCII(s.Text), LowerASCII(database)) {
		return tokens
	}
	text := []byte(s.Text)
	out := tokens[:0:0]
	for i := 0; i < len(tokens); i++ {
		if i+4 < len(tokens) && tokens[i+1].Kind == token.Dot && tokens[i+3].Kind == token.Dot && (i == 0 || tokens[i-1].Kind != token.Dot) &&
			Unquote(s.Text[tokens[i].From:tokens[i].To]) == database && s.inDatabase(database, Unquote(s.Text[tokens[i+2].From:tokens[i+2].To])) {
			for at := tokens[i].From; at < tokens[i+1].To; at++ {
				text[at] = ' '
			}
			i++
			continue
		}
		out = append(out, tokens[i])
	}
	s.Text = string(text)
	return out
}

// inDatabase tells whether name, which stands behind the database's, is a schema, and not a relation in a schema that is called as the database is.
func (s *Source) inDatabase(database, name string) bool {
	if IsBuiltInSchema(name) || s.Names == nil {
		return IsBuiltInSchema(name)
	}
	s.apart = true
	return s.Names.HasSchema(name) && (s.Known == nil || !s.Names.HasSchema(database) || !s.Known(StoredName(database, name)))
}

// IsBuiltInSchema reports whether a schema exists in every cluster: it is public, or a system schema.
func IsBuiltInSchema(name string) bool {
	return name == PublicSchema || IsSystemSchema(name)
}

// CrossDatabaseError returns the error for a name that is qualified with another database than the session's.
func (s *Source) CrossDatabaseError(pos int, name string) error {
	return s.Unsupported(pos, "omit the database name", "cross-database references are not implemented: %q", name)
}

// CutName is what counts of a name: as PostgreSQL does, its first MaxNameBytes, and no half character.
func CutName(name string) string {
	if len(name) <= MaxNameBytes {
		return name
	}
	end := MaxNameBytes
	for !utf8.RuneStart(name[end]) {
		end--
	}
	return name[:end]
}

// longName is a name of a text that is longer than MaxNameBytes. Of most PostgreSQL's first bytes count; topics of Kafka's clients have their names whole.
type longName struct {
	from  int // of its token
	Name  string
	whole bool
}

// findLong notes the names that are too long for PostgreSQL.
func (s *Source) findLong(tokens []token.Token) {
	for _, t := range tokens {
		if t.To-t.From > MaxNameBytes && (t.Kind == token.Name || s.Text[t.From] == '"') {
			if name := Unquote(s.Text[t.From:t.To]); len(name) > MaxNameBytes {
				s.apart = true
				s.long = append(s.long, longName{from: t.From, Name: name, whole: s.Known != nil && s.Known(name)})
			}
		}
	}
}

// ReportTruncated calls a function for each name that was truncated to MaxNameBytes, with the full and the truncated name.
func (s *Source) ReportTruncated(tell func(name, left string)) {
	for _, l := range s.long {
		if !l.whole {
			tell(l.Name, CutName(l.Name))
		}
	}
}

// LongAt returns the first name that is too long for PostgreSQL's parser at a position or behind it, of which it has left what is given; nil: there is none.
// It needn't stand at the position itself, where there may be the name's schema.
func (s *Source) LongAt(pos int, left string) *longName {
	for i := range s.long {
		if l := &s.long[i]; l.from >= pos && CutName(l.Name) == left {
			return l
		}
	}
	return nil
}

// unquotedName returns the name of a relation that stands at a position without the double quotes that it needs, such as that of the topic orders.v1;
// empty: none does, or the error is about something else.
func (s *Source) unquotedName(pos int, state string) string {
	if s.Known == nil || state != StateSyntax && state != StateUnsupported && state != StateNoRelation && state != stateNoSchema {
		return ""
	}
	part := func(b byte) bool {
		return b == '.' || b == '-' || b == '_' || '0' <= b && b <= '9' || 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z'
	}
	from, to := min(pos, len(s.Text)), min(pos, len(s.Text))
	for from > 0 && part(s.Text[from-1]) && to-from <= MaxStreamName {
		from--
	}
	for to < len(s.Text) && part(s.Text[to]) && to-from <= MaxStreamName {
		to++
	}
	name := s.Text[from:to]
	if from > 0 && s.Text[from-1] == '"' || name == "" || !s.Known(name) || NameText(name) == name {
		return ""
	}
	return name
}

// ExistingName returns the name of the existing relation at a position. It restores a truncated name, unless only the truncated name exists.
func (s *Source) ExistingName(pos int, schema, name string) string {
	if l := s.LongAt(pos, name); l != nil && (l.whole || s.Known != nil && !s.Known(StoredName(schema, name))) {
		l.whole = true
		return l.Name
	}
	return name
}

// UntruncatedName restores the truncated name at a position, if it is short enough for a stream.
func (s *Source) UntruncatedName(pos int, name string) string {
	if l := s.LongAt(pos, name); l != nil && len(l.Name) <= MaxStreamName {
		l.whole = true
		return l.Name
	}
	return name
}

// Identifier returns the name that an identifier token denotes: the result of Unquote, truncated to MaxNameBytes.
func Identifier(text string) string { return CutName(Unquote(text)) }

// Unquote removes the double quotes from an identifier, or folds it to lower case if it has none.
func Unquote(text string) string {
	if len(text) >= 2 && text[0] == '"' {
		return strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)
	}
	return LowerASCII(text)
}

// LowerASCII is s with the letters A to Z in lower case, as PostgreSQL has names.
func LowerASCII(s string) string {
	for i := range len(s) {
		if 'A' <= s[i] && s[i] <= 'Z' {
			b := []byte(s)
			for j := i; j < len(b); j++ {
				if 'A' <= b[j] && b[j] <= 'Z' {
					b[j] += 'a' - 'A'
				}
			}
			return string(b)
		}
	}
	return s
}
