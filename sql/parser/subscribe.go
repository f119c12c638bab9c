package parser

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (sc *script) subscribe(c *cursor.Cursor) (*syntax.Subscribe, error) {
	c.Index = 1
	s := &syntax.Subscribe{Base: c.Base()}
	if !c.Accept("to") {
		return nil, c.Expected("TO and the name of a view")
	}
	var err error
	if c.AcceptToken(token.Open) {
		s.Query, err = sc.subscribedQuery(c)
	} else {
		s.View, _, err = clause.Relation(c, "the name of a view")
	}
	if err == nil {
		err = subscribeOptions(c, s)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case c.Accept("after"):
		if !c.Accept("tick") {
			return nil, c.Expected("TICK and a number")
		}
		s.AfterTick, err = tickNumber(c)
	case c.Accept("as", "of", "tick"):
		s.AsOf, err = tickNumber(c)
	case c.Accept("as", "of"):
		s.AsOf, err = timestampTick(c)
	}
	if err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// subscribedQuery parses a query and its closing parenthesis.
func (sc *script) subscribedQuery(c *cursor.Cursor) (*syntax.Select, error) {
	first := c.Index
	for depth := 1; depth > 0; c.Index++ {
		switch {
		case c.Done():
			return nil, c.Expected(`")"`)
		case c.Tokens[c.Index].Kind == token.Open:
			depth++
		case c.Tokens[c.Index].Kind == token.Close:
			depth--
		}
	}
	part := cursor.New(c.Src, c.Tokens[first:c.Index-1])
	if w := part.Word(0); w == "select" || w == "with" || w == "table" || w == "values" || c.Tokens[first].Kind == token.Open {
		st, err := sc.statement(part)
		if q, ok := st.(*syntax.Select); ok || err != nil {
			return q, err
		}
	}
	c.Index = first
	return nil, c.Expected("a query")
}

func subscribeOptions(c *cursor.Cursor, s *syntax.Subscribe) error {
	options, err := clause.Options(c, []string{"snapshot", "progress"})
	for _, o := range options {
		v, err := syntax.ParseLiteral(c.Src, o.ValueAt, record.Boolean, o.Value)
		switch {
		case err != nil:
			return c.Src.Fail(o.ValueAt, syntax.StateParameter, "use true or false", "option %q requires a Boolean value", o.Name)
		case o.Name == "snapshot":
			s.NoSnapshot = v.Int == 0
		default:
			s.Progress = v.Int != 0
		}
	}
	return err
}

// tickNumber parses the number of a tick.
func tickNumber(c *cursor.Cursor) (uint64, error) {
	if c.Done() || c.Tokens[c.Index].Kind != token.Integer && c.Tokens[c.Index].Kind != token.Float {
		return 0, c.Expected("the number of a tick")
	}
	n, err := strconv.ParseUint(c.Text(c.Index), 10, 64)
	if err != nil {
		return 0, c.Src.Fail(c.Pos(), syntax.StateSyntax, "", "%s is not a tick", c.Text(c.Index))
	}
	c.Index++
	return n, nil
}

// timestampTick parses TIMESTAMP '...' as a tick.
func timestampTick(c *cursor.Cursor) (uint64, error) {
	if !strings.HasPrefix(c.Peek(), "timestamp") {
		return 0, c.Expected("TICK and a number, or TIMESTAMP and a string,")
	}
	if c.Index++; !c.Is(token.String) {
		return 0, c.Expected("a time in quotes")
	}
	pos := c.Pos()
	text, err := clause.StringValue(c, c.Tokens[c.Index])
	if err != nil {
		return 0, err
	}
	v, err := syntax.ParseLiteral(c.Src, pos, record.TimestampTZ, text)
	if err == nil && v.Int <= 0 {
		err = c.Src.Fail(pos, syntax.StateParameter, "", "AS OF needs a time after 1970")
	}
	c.Index++
	return uint64(max(v.Int, 0)), err
}
