package ddl

import (
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// checkConstraint parses CHECK (expression).
func checkConstraint(c *cursor.Cursor, name string) (syntax.CheckDef, error) {
	d := syntax.CheckDef{Name: name, At: c.Pos()}
	c.Index++
	if err := c.Require(token.Open, `"(" and the condition`); err != nil {
		return d, err
	}
	start, depth := c.Index, 1
	for ; !c.Done(); c.Index++ {
		switch c.Tokens[c.Index].Kind {
		case token.Open:
			depth++
		case token.Close:
			depth--
		}
		if depth == 0 {
			break
		}
	}
	if c.Index == start || c.Done() {
		return d, c.Expected("the condition and \")\"")
	}
	d.Expr = syntax.Span{From: c.Tokens[start].From, To: c.Tokens[c.Index-1].To}
	c.Index++
	c.Accept("no", "inherit") // nothing inherits
	c.AcceptIgnored(syntax.StateWarning, "the existing rows are checked too", "not", "valid")
	return d, nil
}
