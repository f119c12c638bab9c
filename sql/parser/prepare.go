package parser

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (sc *script) prepare(c *cursor.Cursor) (*syntax.PrepareStatement, error) {
	p := &syntax.PrepareStatement{Base: c.Base()}
	c.Index = 1
	var err error
	if p.Name, _, err = c.Name("the name of a prepared statement"); err != nil {
		return nil, err
	}
	if c.AcceptToken(token.Open) {
		if p.Types, err = typeNames(c); err != nil {
			return nil, err
		}
	}
	if !c.Accept("as") {
		return nil, c.Expected("AS and a statement")
	}
	p.Inner, err = sc.inner(c, "a statement")
	return p, err
}

// typeNames parses the names up to the closing parenthesis. Those of arrays end with [], whatever their dimensions.
func typeNames(c *cursor.Cursor) ([]string, error) {
	var out, words []string
	array := ""
	for depth := 0; ; c.Index++ {
		if c.Done() {
			return nil, c.Expected(`")"`)
		}
		switch t := c.Tokens[c.Index].Kind; {
		case t == token.Open:
			depth++
		case t == token.Close && depth > 0:
			depth--
		case depth > 0:
		case t == token.Close, t == token.Comma:
			if len(words) == 0 {
				return nil, c.Expected("the name of a type")
			}
			out, words, array = append(out, strings.Join(words, " ")+array), nil, ""
			if t == token.Close {
				c.Index++
				return out, nil
			}
		case t == token.Dot:
			words = words[:0]
		case t == token.OpenBracket, c.Peek() == "array" && len(words) > 0:
			array = "[]"
		case array != "": // a length, and the closing bracket
		default:
			words = append(words, syntax.Identifier(c.Text(c.Index)))
		}
	}
}

func executePrepared(c *cursor.Cursor) (*syntax.ExecutePrepared, error) {
	e := &syntax.ExecutePrepared{Base: c.Base()}
	c.Index = 1
	var err error
	if e.Name, _, err = c.Name("the name of a prepared statement"); err != nil {
		return nil, err
	}
	if !c.AcceptToken(token.Open) {
		return e, c.Finish()
	}
	for {
		a, err := argument(c)
		if err != nil {
			return nil, err
		}
		e.Args = append(e.Args, a)
		if c.AcceptToken(token.Close) {
			return e, c.Finish()
		}
		if err := c.Require(token.Comma, `"," or ")" after an argument`); err != nil {
			return nil, err
		}
	}
}

// argument parses one up to the comma or parenthesis behind it.
func argument(c *cursor.Cursor) (syntax.Argument, error) {
	ends := func() bool {
		return !c.Done() && (c.Tokens[c.Index].Kind == token.Comma || c.Tokens[c.Index].Kind == token.Close)
	}
	begin := c.Index
	if c.Accept("null") && ends() {
		return syntax.Argument{Null: true}, nil
	}
	c.Index = begin
	if plain := []pgquery.Token{token.String, token.Integer, token.Float, pgquery.Token_TRUE_P, pgquery.Token_FALSE_P, token.Minus}; !c.Done() && slices.Contains(plain, c.Tokens[begin].Kind) {
		if text, err := clause.Value(c); err == nil && ends() {
			return syntax.Argument{Text: text}, nil
		}
		c.Index = begin
	}
	for depth := 0; !c.Done() && (depth > 0 || !ends()); c.Index++ {
		switch c.Tokens[c.Index].Kind {
		case token.Open, token.OpenBracket:
			depth++
		case token.Close, token.CloseBracket:
			depth--
		}
	}
	if c.Index == begin {
		return syntax.Argument{}, c.Expected("an argument")
	}
	return syntax.Argument{Text: c.Src.Text[c.Tokens[begin].From:c.Tokens[c.Index-1].To], Expr: true}, nil
}

func deallocate(c *cursor.Cursor) (*syntax.Deallocate, error) {
	d := &syntax.Deallocate{Base: c.Base()}
	c.Index = 1
	c.Accept("prepare")
	if c.Accept("all") {
		return d, c.Finish()
	}
	var err error
	if d.Name, _, err = c.Name("the name of a prepared statement"); err != nil {
		return nil, err
	}
	return d, c.Finish()
}
