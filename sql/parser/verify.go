package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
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
	default:
		return nil, c.Expected("TABLE or SINK")
	}
	n, _, err := clause.RelationRef(c, "the name of a "+string(s.Kind))
	if err != nil {
		return nil, err
	}
	s.Name = n.Stored
	return s, c.Finish()
}
