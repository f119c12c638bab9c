package cursor

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// HasWords reports whether the words begin at token i.
func (c *Cursor) HasWords(i int, words []string) bool {
	for k, w := range words {
		if c.Word(i+k) != w {
			return false
		}
	}
	return true
}

// Closing returns the index of the token that closes the parenthesis at index open, or -1.
func (c *Cursor) Closing(open int) int {
	depth := 0
	for i := open; i < len(c.Tokens); i++ {
		switch c.Tokens[i].Kind {
		case token.Open:
			depth++
		case token.Close:
			if depth--; depth == 0 {
				return i
			}
		}
	}
	return -1
}

// AcceptIgnored is Accept for a clause that has no effect. It records a message for the client, with a SQLSTATE and a reason.
func (c *Cursor) AcceptIgnored(state, reason string, words ...string) bool {
	at := c.Pos()
	if !c.Accept(words...) {
		return false
	}
	c.Src.NoteIgnored(at, state, strings.ToUpper(strings.Join(words, " ")), reason)
	return true
}

// Cursor is a position among the tokens of one statement. A copy moves independently.
type Cursor struct {
	Src    *syntax.Source
	Tokens []token.Token // a production may remove clauses, but must leave at least one token
	Index  int           // of the next token; a production may set it to skip or backtrack
}

// New returns a cursor at the first of the tokens.
func New(src *syntax.Source, tokens []token.Token) *Cursor { return &Cursor{Src: src, Tokens: tokens} }

// End returns the position after the last token.
func (c *Cursor) End() int { return c.Tokens[len(c.Tokens)-1].To }

// Pos returns the position of the next token, or End if there is none.
func (c *Cursor) Pos() int {
	if c.Index < len(c.Tokens) {
		return c.Tokens[c.Index].From
	}
	return c.End()
}

// Done reports whether all tokens have been consumed.
func (c *Cursor) Done() bool { return c.Index >= len(c.Tokens) }

// Base returns the syntax.Base of a statement that consists of all the tokens.
func (c *Cursor) Base() syntax.Base {
	return syntax.Base{Src: c.Src, From: c.Start(), To: c.End()}
}

// Text returns token i as it was written.
func (c *Cursor) Text(i int) string { return c.Src.Text[c.Tokens[i].From:c.Tokens[i].To] }

// Word returns token i in lower case if it is a keyword or an unquoted name. It returns "" for other tokens, and if i is out of range.
func (c *Cursor) Word(i int) string {
	if i < 0 || i >= len(c.Tokens) {
		return ""
	}
	t := c.Tokens[i]
	if t.Kind != token.Name && !t.IsKeyword() || c.Src.Text[t.From] == '"' {
		return ""
	}
	return syntax.LowerASCII(c.Text(i))
}

// Accept consumes the words if all of them come next, and reports whether it did.
func (c *Cursor) Accept(words ...string) bool {
	for k, w := range words {
		if c.Word(c.Index+k) != w {
			return false
		}
	}
	c.Index += len(words)
	return true
}

// AcceptToken consumes the next token if it is of kind t, and reports whether it did.
func (c *Cursor) AcceptToken(t pgquery.Token) bool {
	if !c.Done() && c.Tokens[c.Index].Kind == t {
		c.Index++
		return true
	}
	return false
}

// Expected returns a syntax error at the next token.
func (c *Cursor) Expected(what string) error {
	if c.Done() {
		return c.Src.Fail(c.End(), syntax.StateSyntax, "expected "+what, "syntax error: unexpected end of statement")
	}
	return c.Src.Fail(c.Pos(), syntax.StateSyntax, "expected "+what, "syntax error near %q", syntax.Shorten(c.Text(c.Index)))
}

// Require consumes a token of kind t, or returns a syntax error.
func (c *Cursor) Require(t pgquery.Token, what string) error {
	if !c.AcceptToken(t) {
		return c.Expected(what)
	}
	return nil
}

// Finish returns a syntax error unless all tokens have been consumed.
func (c *Cursor) Finish() error {
	if !c.Done() {
		return c.Expected("the end of the statement")
	}
	return nil
}

// Name is Identifier for an object that has no schema. It ignores the qualifier public, and rejects others.
func (c *Cursor) Name(what string) (string, int, error) {
	name, pos, err := c.Identifier(what)
	if err != nil || !c.Is(token.Dot) {
		return name, pos, err
	}
	if name == syntax.PublicSchema {
		c.Index++
		return c.Name(what)
	}
	return "", 0, c.Src.Fail(pos, syntax.StateSyntax, "write the name without a schema", "%s cannot be qualified with a schema", what)
}

// Identifier consumes an identifier or an unreserved keyword, and returns the name and its position.
func (c *Cursor) Identifier(what string) (string, int, error) {
	if c.Done() {
		return "", 0, c.Expected(what)
	}
	t := c.Tokens[c.Index]
	switch {
	case t.IsName():
	case t.IsKeyword():
		return "", 0, c.Src.Fail(t.From, syntax.StateSyntax, `write it in double quotes to use it as a name`, "syntax error: expected %s, but %q is a reserved word", what, c.Text(c.Index))
	default:
		return "", 0, c.Expected(what)
	}
	name := syntax.Identifier(c.Text(c.Index))
	c.Index++
	return name, t.From, nil
}

// Start returns the position of the first token.
func (c *Cursor) Start() int { return c.Tokens[0].From }

// Peek returns the Word of the next token, without consuming it.
func (c *Cursor) Peek() string { return c.Word(c.Index) }

// Is reports whether the next token is of the given kind, without consuming it.
func (c *Cursor) Is(kind pgquery.Token) bool { return !c.Done() && c.Tokens[c.Index].Kind == kind }
