package parser

import (
	"slices"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func lockTable(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.LockTable{Base: c.Base(), Mode: syntax.LockAll}
	c.Index = 1
	c.Accept("table")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		c.Accept("only")
		name, _, err := clause.Relation(c, "the name of a table")
		if err != nil {
			return nil, err
		}
		s.Names = append(s.Names, name)
	}
	if c.Accept("in") {
		from := c.Index
		for !c.Done() && c.Peek() != "mode" {
			c.Index++
		}
		is := func(words ...string) bool { return c.Index-from == len(words) && c.HasWords(from, words) }
		switch {
		case is("access", "share"), is("row", "share"), is("row", "exclusive"):
			s.Mode = syntax.LockNothing
		case is("share"):
			s.Mode = syntax.LockShared
		case is("share", "update", "exclusive"):
			s.Mode = syntax.LockLockers
		case !slices.ContainsFunc([][]string{{"share", "row", "exclusive"}, {"exclusive"}, {"access", "exclusive"}}, func(w []string) bool { return is(w...) }):
			c.Index = from
			return nil, c.Expected("a mode, such as EXCLUSIVE MODE")
		}
		if !c.Accept("mode") {
			return nil, c.Expected("MODE")
		}
	}
	s.NoWait = c.Accept("nowait")
	return s, c.Finish()
}
