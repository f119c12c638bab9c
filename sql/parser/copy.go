package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (sc *script) copyStatement(c *cursor.Cursor) (*syntax.Copy, error) {
	s := &syntax.Copy{Base: c.Base(), Format: syntax.CopyText}
	c.Index = 1
	if err := sc.copySource(c, s); err != nil {
		return nil, err
	}
	switch { // either word stands for the client, as in PostgreSQL: PHP's library sends COPY ... TO STDIN
	case c.Accept("from", "stdin"), c.Accept("from", "stdout"):
		s.From = true
		if s.Query != nil {
			return nil, c.Src.Fail(c.Start(), syntax.StateSyntax, "", "syntax error: a query cannot be the target of COPY FROM")
		}
	case c.Accept("to", "stdout"), c.Accept("to", "stdin"):
	case c.Peek() == "from" || c.Peek() == "to":
		return nil, c.Src.Unsupported(c.Pos(), "copy FROM STDIN or TO STDOUT", "COPY from or to files and programs is not supported")
	default:
		return nil, c.Expected("FROM STDIN or TO STDOUT")
	}
	o := &copyOptions{Copy: s, given: map[string]bool{}, pos: c.Start()}
	if err := (copyParser{c, o}).optionList(); err != nil {
		return nil, err
	}
	return s, o.fill(c)
}

// copySource parses a relation with its columns, or a query in parentheses.
func (sc *script) copySource(c *cursor.Cursor, s *syntax.Copy) error {
	var err error
	if !c.AcceptToken(token.Open) {
		if s.Relation, _, err = clause.Relation(c, "a stream, a view or a query in parentheses"); err != nil {
			return err
		}
		if !c.AcceptToken(token.Open) {
			return nil
		}
		for {
			name, _, err := c.Name("a column")
			if err != nil {
				return err
			}
			s.Columns = append(s.Columns, name)
			if c.AcceptToken(token.Close) {
				return nil
			}
			if err := c.Require(token.Comma, `"," or ")"`); err != nil {
				return err
			}
		}
	}
	first, depth := c.Index, 1
	for ; ; c.Index++ {
		if c.Done() {
			return c.Expected(`")"`)
		}
		if t := c.Tokens[c.Index].Kind; t == token.Open {
			depth++
		} else if t == token.Close {
			if depth--; depth == 0 {
				break
			}
		}
	}
	if c.Index == first {
		return c.Expected("a query")
	}
	end := c.Index
	part := cursor.New(c.Src, c.Tokens[:end])
	part.Index = first
	s.Query, err = sc.inner(part, "a query")
	c.Index++
	return err
}
