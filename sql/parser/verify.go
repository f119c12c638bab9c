package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

func verify(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.Verify{Base: c.Base()}
	c.Index = 1
	switch {
	case c.Accept("table"):
		s.Kind = syntax.ObjectTable
	case c.Accept("sink"):
		s.Kind = syntax.ObjectSink
	case c.Accept("view"), c.Accept("materialized", "view"), c.Accept("alert"):
		return verifyView(c, s.Base)
	default:
		return nil, c.Expected("VIEW, ALERT, TABLE or SINK")
	}
	n, _, err := clause.RelationRef(c, "the name of a "+string(s.Kind))
	if err != nil {
		return nil, err
	}
	s.Name = n.Stored
	return s, c.Finish()
}

func verifyView(c *cursor.Cursor, base syntax.Base) (syntax.Statement, error) {
	n, at, err := clause.RelationRef(c, "the name of a materialized view or alert")
	if err != nil {
		return nil, err
	}
	s := &syntax.VerifyView{Base: base, Name: n.Stored, NameAt: at}
	if !c.Accept("where") {
		return s, c.Finish()
	}
	if c.Done() {
		return nil, c.Expected("a condition on the view's columns")
	}
	s.Where = syntax.Span{From: c.Pos(), To: c.End()}
	s.Condition, err = convert.Expression(c.Src, s.Where, "condition")
	return s, err
}
