package ddl

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (p alterParser) setBarrier() (syntax.Statement, error) {
	set := p.Peek() == "set"
	p.Index++
	on, err := barrierOption(p.Cursor)
	return &syntax.SetBarrier{Base: p.target.Base, Name: p.target.Name, IfExists: p.target.IfExists, Barrier: set && on}, cmp.Or(err, p.Finish())
}

// barrierOption parses the options of a plain view, with their parentheses.
func barrierOption(c *cursor.Cursor) (on bool, err error) {
	if err := c.Require(token.Open, `"("`); err != nil {
		return false, err
	}
	for {
		if !c.Accept("security_barrier") {
			return false, c.Src.Unsupported(c.Pos(), "the only option of a plain view is security_barrier", "the view option %q is not supported", c.Peek())
		}
		if on = true; c.AcceptToken(token.Equals) {
			at := c.Pos()
			if c.Done() {
				return false, c.Expected("true or false")
			}
			v, err := record.ParseText(record.Boolean, strings.Trim(c.Text(c.Index), "'"))
			if err != nil {
				return false, c.Src.Fail(at, syntax.StateParameter, "use true or false", "invalid value for option security_barrier")
			}
			on, c.Index = v.Int != 0, c.Index+1
		}
		if !c.AcceptToken(token.Comma) {
			return on, c.Require(token.Close, `")"`)
		}
	}
}
