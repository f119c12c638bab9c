package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// selectInto returns what SELECT ... INTO [TEMPORARY | UNLOGGED] [TABLE] name ... stands for, which is CREATE TABLE ... AS; nil: it is another query.
func selectInto(c *cursor.Cursor) (syntax.Statement, error) {
	at := -1
	for i, depth := 0, 0; i < len(c.Tokens) && at < 0; i++ {
		switch before := c.Word(i - 1); {
		case c.Tokens[i].Kind == token.Open:
			depth++
		case c.Tokens[i].Kind == token.Close:
			depth--
		case depth == 0 && c.Word(i) == "into" && before != "insert" && before != "merge":
			at = i
		case depth == 0 && c.Word(i) == "from":
			return nil, nil
		}
	}
	if at < 0 {
		return nil, nil
	}
	c.Index = at + 1
	what := "CREATE TABLE "
	if _ = c.Accept("local") || c.Accept("global"); c.Accept("temporary") || c.Accept("temp") {
		what = "CREATE TEMPORARY TABLE "
	}
	c.AcceptIgnored(syntax.StateNotice, "every table has a log", "unlogged")
	c.Accept("table")
	name := c.Pos()
	if _, _, err := clause.NewRelation(c, "the table's name"); err != nil {
		return nil, err
	}
	end := c.Tokens[c.Index-1].To
	text := what + c.Src.Text[name:end] + " AS " + c.Src.Text[c.Start():c.Tokens[at].From] + c.Src.Text[end:c.End()]
	list, err := For(c.Src).Parse(text)
	if err != nil {
		return nil, err
	}
	return list[0], nil
}
