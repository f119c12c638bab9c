package ddl

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (p alterParser) setViewOptions() (syntax.Statement, error) {
	set := p.Peek() == "set"
	p.Index++
	named, values, err := plainViewOptions(p.Cursor)
	s := &syntax.SetViewOptions{Base: p.target.Base, Name: p.target.Name, IfExists: p.target.IfExists, Named: named}
	if set {
		s.Values = values
	}
	return s, cmp.Or(err, p.Finish())
}

// plainViewOptions parses the options of a plain view, with their parentheses.
func plainViewOptions(c *cursor.Cursor) (named, values syntax.ViewOptions, err error) {
	if err := c.Require(token.Open, `"("`); err != nil {
		return named, values, err
	}
	for err == nil {
		switch name := c.Peek(); {
		case c.Accept("security_barrier"):
			named.Barrier = true
			values.Barrier, err = booleanOption(c, name)
		case c.Accept("security_invoker"):
			named.Invoker = true
			values.Invoker, err = booleanOption(c, name)
		default:
			err = c.Src.Unsupported(c.Pos(), "the options of a plain view are security_barrier and security_invoker", "the view option %q is not supported", name)
		}
		if err == nil && !c.AcceptToken(token.Comma) {
			return named, values, c.Require(token.Close, `")"`)
		}
	}
	return named, values, err
}

// booleanOption parses the optional value after the name of an option.
func booleanOption(c *cursor.Cursor, name string) (bool, error) {
	if !c.AcceptToken(token.Equals) {
		return true, nil
	}
	if c.Done() {
		return false, c.Expected("true or false")
	}
	v, err := record.ParseText(record.Boolean, strings.Trim(c.Text(c.Index), "'"))
	if err != nil {
		return false, c.Src.Fail(c.Pos(), syntax.StateParameter, "use true or false", "invalid value for option %s", name)
	}
	c.Index++
	return v.Int != 0, nil
}
