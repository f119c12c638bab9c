package clause

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// KafkaName parses the name of a group, topic or subject. It is a word, or any text in either kind of quotes, and is never truncated.
func KafkaName(c *cursor.Cursor, what string) (name string, err error) {
	if c.Done() {
		return "", c.Expected(what)
	}
	pos := c.Pos()
	if c.Tokens[c.Index].Kind == token.Name {
		name = syntax.Unquote(c.Text(c.Index))
		c.Index++
	} else if name, err = Value(c); err == nil && name == "" {
		err = c.Src.Fail(pos, syntax.StateSyntax, "", "%s must not be empty", what)
	}
	return name, err
}

// QuotedString parses a string literal, and returns its value.
func QuotedString(c *cursor.Cursor, what string) (string, error) {
	if !c.Is(token.String) {
		return "", c.Expected(what)
	}
	c.Index++
	return StringValue(c, c.Tokens[c.Index-1])
}

// Value parses the value of an option or setting: a string, a number or a word.
func Value(c *cursor.Cursor) (string, error) {
	if c.Done() {
		return "", c.Expected("a value")
	}
	t := c.Tokens[c.Index]
	switch t.Kind {
	case token.String:
		s, err := StringValue(c, t)
		c.Index++
		return s, err
	case token.Integer, token.Float:
		c.Index++
		return c.Src.Text[t.From:t.To], nil
	case token.Minus:
		c.Index++
		if !c.Done() && (c.Tokens[c.Index].Kind == token.Integer || c.Tokens[c.Index].Kind == token.Float) {
			c.Index++
			return "-" + c.Text(c.Index-1), nil
		}
		return "", c.Expected("a number")
	case token.Name:
		c.Index++
		return syntax.Identifier(c.Text(c.Index - 1)), nil
	}
	if t.IsKeyword() {
		c.Index++
		return syntax.LowerASCII(c.Text(c.Index - 1)), nil
	}
	return "", c.Expected("a value")
}

// StringValue returns the value of a string literal, in any of PostgreSQL's notations. It does not move the cursor.
func StringValue(c *cursor.Cursor, t token.Token) (string, error) {
	const prefix = "SELECT "
	raw := c.Src.Text[t.From:t.To]
	if len(raw) >= 2 && raw[0] == '\'' && strings.Count(raw, "'") == 2 {
		return raw[1 : len(raw)-1], nil
	}
	tree, err := pgparser.Parse(prefix + raw)
	if err == nil && len(tree.Stmts) == 1 {
		if items := tree.Stmts[0].Stmt.GetSelectStmt().GetTargetList(); len(items) == 1 {
			if k := items[0].GetResTarget().GetVal().GetAConst(); k.GetSval() != nil {
				return k.GetSval().GetSval(), nil
			}
		}
	}
	return "", c.Src.Fail(t.From, syntax.StateSyntax, "write it in single quotes", "malformed string")
}

// TimeUnits are the words that TimeUnit accepts.
var TimeUnits = []string{"year", "month", "day", "hour", "minute", "second"}

// TimeUnit parses the optional unit of INTERVAL '5' MINUTE, and returns the interval's text, which is at pos, with the unit added.
func TimeUnit(c *cursor.Cursor, pos int, text string) (string, error) {
	unit := c.Peek()
	if !slices.Contains(TimeUnits, unit) {
		return text, nil
	}
	c.Index++
	return syntax.WithUnit(c.Src, pos, text, unit)
}
