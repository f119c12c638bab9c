package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func setStatement(c *cursor.Cursor) (syntax.Statement, error) {
	if c.Word(1) == "constraints" && !clause.IsAssignment(c, 2) {
		return setConstraints(c)
	}
	s, err := clause.Set(c)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func setConstraints(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.SetConstraints{Base: c.Base()}
	c.Index = 2
	for more := !c.Accept("all"); more; more = c.AcceptToken(token.Comma) {
		name, pos, err := c.Name("ALL or the name of a constraint")
		if err != nil {
			return nil, err
		}
		s.Names = append(s.Names, syntax.ColumnRef{At: syntax.At(pos), Name: name})
	}
	if s.Deferred = c.Accept("deferred"); !s.Deferred && !c.Accept("immediate") {
		return nil, c.Expected("DEFERRED or IMMEDIATE")
	}
	return s, c.Finish()
}
