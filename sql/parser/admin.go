package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

func cancelStatement(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CancelStatement{Base: c.Base()}
	if c.Index = 1; !c.Accept("statement") {
		return nil, c.Expected("STATEMENT")
	}
	var err error
	if s.ID, err = clause.QuotedString(c, "the statement's id in single quotes, from SHOW STATEMENTS"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

func testReceiver(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.TestReceiver{Base: c.Base()}
	if c.Index = 1; !c.Accept("receiver") {
		return nil, c.Expected("RECEIVER")
	}
	var err error
	if s.Name, _, err = c.Name("the name of a receiver"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}
