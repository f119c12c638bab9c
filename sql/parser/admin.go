package parser

import (
	"strconv"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

func cancelStatement(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.CancelStatement{Base: c.Base()}
	if c.Index = 1; c.Accept("job") {
		return cancelJob(c)
	}
	if !c.Accept("statement") {
		return nil, c.Expected("STATEMENT, JOB or FROM")
	}
	var err error
	if s.ID, err = clause.QuotedString(c, "the statement's id in single quotes, from SHOW STATEMENTS"); err != nil {
		return nil, err
	}
	return s, c.Finish()
}

func cancelJob(c *cursor.Cursor) (syntax.Statement, error) {
	const what = "the number of a job, as listed by SHOW JOBS"
	if c.Done() {
		return nil, c.Expected(what)
	}
	id, err := strconv.ParseUint(c.Text(c.Index), 10, 63)
	if err != nil {
		return nil, c.Expected(what)
	}
	c.Index++
	return &syntax.CancelJob{Base: c.Base(), ID: id}, c.Finish()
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
