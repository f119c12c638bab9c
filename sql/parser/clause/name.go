package clause

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// CreatesTemporary reports whether the statement begins with CREATE [OR REPLACE] [LOCAL | GLOBAL] TEMP or TEMPORARY.
func CreatesTemporary(c *cursor.Cursor) bool {
	at := 1
	if c.Word(1) == "or" && c.Word(2) == "replace" {
		at = 3
	}
	if w := c.Word(at); w == "local" || w == "global" {
		at++
	}
	return c.Word(0) == "create" && slices.Contains([]string{"temp", "temporary"}, c.Word(at))
}

// ResolveRangeVar is Relation for a name at pos in PostgreSQL's parse tree. It does not move the cursor.
func ResolveRangeVar(c *cursor.Cursor, r *pgquery.RangeVar, pos int) string {
	return c.Src.Resolve(RangeVarRef(c.Src, r, pos, c.Src.ExistingName(pos, r.Schemaname, r.Relname), syntax.NameChanged))
}

// Relation parses the name of an existing relation, and returns the stored name and its position.
func Relation(c *cursor.Cursor, what string) (string, int, error) {
	n, pos, err := RelationRef(c, what)
	return n.Stored, pos, err
}

// RelationRef is like Relation, but returns the resolved reference.
func RelationRef(c *cursor.Cursor, what string) (syntax.NameRef, int, error) {
	n, pos, err := QualifiedName(c, what, existingUse(c))
	if err != nil {
		return n, pos, err
	}
	n.Name = c.Src.ExistingName(pos, n.Schema, n.Name)
	n.Stored = c.Src.Resolve(n)
	return n, pos, nil
}

// NewStream is NewRelation for a stream, whose name may be as long as a topic's.
func NewStream(c *cursor.Cursor, what string) (string, int, error) {
	n, pos, err := QualifiedName(c, what, syntax.NameNew)
	if err != nil {
		return "", pos, err
	}
	if c.Src.Known == nil || !c.Src.Known(syntax.StoredName(n.Schema, n.Name)) {
		n.Name = c.Src.UntruncatedName(pos, n.Name)
	}
	return c.Src.Resolve(n), pos, nil
}

// QualifiedName parses [[database.]schema.]name. It returns the unresolved reference and the position of its last part.
func QualifiedName(c *cursor.Cursor, what string, use syntax.NameUse) (syntax.NameRef, int, error) {
	n := syntax.NameRef{From: c.Pos(), Use: use}
	name, pos, err := c.Identifier(what)
	if err != nil {
		return n, pos, err
	}
	parts := []string{name}
	for len(parts) < 3 && c.Index+1 < len(c.Tokens) && c.Tokens[c.Index].Kind == token.Dot {
		t := c.Tokens[c.Index+1]
		if t.Kind != token.Name && !t.IsKeyword() {
			c.Index++
			return n, pos, c.Expected(what)
		}
		parts, pos = append(parts, syntax.Identifier(c.Text(c.Index+1))), t.From
		c.Index += 2
	}
	if len(parts) == 3 {
		if parts[0] != c.Src.Database() {
			return n, pos, c.Src.CrossDatabaseError(n.From, strings.Join(parts, "."))
		}
		parts = parts[1:]
	}
	if n.Name = parts[len(parts)-1]; len(parts) == 2 {
		n.Schema = parts[0]
	}
	n.To = c.Tokens[c.Index-1].To
	return n, pos, nil
}

// existingUse is how a statement that isn't a query uses the relation that is named next.
func existingUse(c *cursor.Cursor) syntax.NameUse {
	for i := 1; i < c.Index; i++ {
		if c.Word(i-1) == "if" && c.Word(i) == "exists" {
			return syntax.NameIfExists
		}
	}
	return syntax.NameChanged
}

// NewRelation parses the name of an object that the statement creates, and returns the stored name and its position.
func NewRelation(c *cursor.Cursor, what string) (string, int, error) {
	use := syntax.NameNew
	if CreatesTemporary(c) {
		use = syntax.NameTemporary
	}
	n, pos, err := QualifiedName(c, what, use)
	if err != nil {
		return "", pos, err
	}
	return c.Src.Resolve(n), pos, nil
}

// NameInString returns the stored name of the relation that a string at bytes from..to names. The text is a stored name, or a name as a query writes it.
func NameInString(s *syntax.Source, text string, from, to int, use syntax.NameUse) string {
	if s.Names == nil || s.Known != nil && strings.Contains(text, ".") && s.Known(text) {
		return text
	}
	n := syntax.NameRef{From: from, To: to, Name: text, Use: use, Literal: true}
	part := s.Fragment(text)
	if strings.Contains(text, ".") {
		s.PreventSharing()
	}
	if tokens, err := part.Scan(); err == nil && len(tokens) > 0 && strings.ContainsAny(text, `."`) {
		c := cursor.New(part, tokens)
		if in, _, err := QualifiedName(c, "", use); err == nil && c.Done() {
			n.Schema, n.Name = in.Schema, in.Name
		}
	}
	return s.Resolve(n)
}

// RangeVarRef returns the unresolved reference for a name at pos in PostgreSQL's parse tree. r supplies only the qualifiers.
func RangeVarRef(s *syntax.Source, r *pgquery.RangeVar, pos int, name string, use syntax.NameUse) syntax.NameRef {
	n := syntax.NameRef{From: pos, To: pos, Schema: r.Schemaname, Name: name, Use: use}
	at, ok := slices.BinarySearchFunc(s.Tokens(), pos, func(t token.Token, pos int) int { return t.From - pos })
	for _, before := range []string{r.Catalogname, r.Schemaname} {
		if before != "" {
			at += 2
		}
	}
	if ok && at < len(s.Tokens()) {
		n.To = s.Tokens()[at].To
	}
	return n
}
