package ddl

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// connectorOption is an option with the name of a secret for its value, or a value.
func connectorOption(c *cursor.Cursor) (o syntax.Option, secret bool, err error) {
	if o, err = anyOptionName(c); err != nil {
		return o, false, err
	}
	if !c.AcceptToken(token.Equals) { // what stands here may be a password
		return o, false, c.Src.Fail(o.At, syntax.StateSyntax, "write "+o.Name+" = '...'", "syntax error: expected %q after option %q", "=", o.Name)
	}
	o.ValueAt = c.Pos()
	next := c.Index + 1
	if c.Peek() == "secret" && next < len(c.Tokens) && c.Tokens[next].Kind != token.Comma && c.Tokens[next].Kind != token.Close {
		c.Index++
		o.Value, _, err = c.Name("the name of a secret")
		o.ValueEnd = c.Tokens[c.Index-1].To
		return o, true, err
	}
	interval := c.Accept("interval")
	if o.Value, err = clause.Value(c); err == nil && interval {
		o.Value, err = clause.TimeUnit(c, o.ValueAt, o.Value)
	}
	o.ValueEnd = c.Tokens[c.Index-1].To
	return o, false, err
}

// anyOptionName parses any name of an option: a word, words with dots between them, or a text in either kind of quotes.
func anyOptionName(c *cursor.Cursor) (syntax.Option, error) {
	if c.Done() {
		return syntax.Option{}, c.Expected("the name of an option")
	}
	o := syntax.Option{At: c.Pos()}
	switch t := c.Tokens[c.Index]; {
	case t.Kind == token.String:
		name, err := clause.StringValue(c, t)
		if err != nil {
			return o, err
		}
		o.Name = name
		c.Index++
	case t.Kind == token.Name && c.Src.Text[t.From] == '"':
		o.Name = syntax.Identifier(c.Text(c.Index))
		c.Index++
	default:
		for {
			w := c.Peek()
			if w == "" {
				return o, c.Expected("the name of an option")
			}
			o.Name += w
			if c.Index++; !c.AcceptToken(token.Dot) {
				break
			}
			o.Name += "."
		}
	}
	if o.Name = syntax.LowerASCII(strings.TrimSpace(o.Name)); o.Name == "" {
		return o, c.Src.Fail(o.At, syntax.StateSyntax, "", "option name must not be empty")
	}
	return o, nil
}

// connectorOptions parses WITH (...). The options in own aren't the connector's and are returned apart; typ is the option that says the type.
func connectorOptions(c *cursor.Cursor, typ string, own []string) (*syntax.Connector, []syntax.Option, error) {
	k := syntax.NewConnector(c.Base(), c.Pos(), typ, own)
	if !c.Accept("with") {
		return nil, nil, c.Expected("WITH (" + typ + " = '...', ...)")
	}
	if err := c.Require(token.Open, `"("`); err != nil {
		return nil, nil, err
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		o, secret, err := connectorOption(c)
		if err != nil {
			return nil, nil, err
		}
		if err := k.Add(o, secret); err != nil {
			return nil, nil, err
		}
	}
	return k, k.StatementOptions(), c.Require(token.Close, `"," or ")"`)
}

// connects tells whether the options of the statement name a connector or a connection.
func connects(c *cursor.Cursor) bool {
	with := 0
	for with < len(c.Tokens) && !(c.Word(with) == "with" && with+1 < len(c.Tokens) && c.Tokens[with+1].Kind == token.Open) {
		with++
	}
	for i := with + 2; i+1 < len(c.Tokens) && c.Tokens[i].Kind != token.Close; i++ {
		before := c.Tokens[i-1].Kind
		if name := strings.Trim(syntax.LowerASCII(c.Text(i)), `'"`); c.Tokens[i+1].Kind == token.Equals && (before == token.Open || before == token.Comma) &&
			(name == syntax.OptionConnector || name == syntax.OptionConnection) {
			return true
		}
	}
	return false
}
