package parser

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// channel parses the name behind the first word.
func channel(c *cursor.Cursor) (string, error) {
	c.Index = 1
	name, _, err := c.Identifier("the name of a channel")
	return name, err
}

func listen(c *cursor.Cursor) (*syntax.Listen, error) {
	st := &syntax.Listen{Base: c.Base()}
	var err error
	if st.Channel, err = channel(c); err != nil {
		return nil, err
	}
	return st, c.Finish()
}

func unlisten(c *cursor.Cursor) (*syntax.Unlisten, error) {
	st := &syntax.Unlisten{Base: c.Base()}
	if c.Index = 1; c.AcceptToken(token.Star) {
		return st, c.Finish()
	}
	var err error
	if st.Channel, err = channel(c); err != nil {
		return nil, err
	}
	return st, c.Finish()
}

func notify(c *cursor.Cursor) (*syntax.Notify, error) {
	st := &syntax.Notify{Base: c.Base()}
	var err error
	if st.Channel, err = channel(c); err != nil {
		return nil, err
	}
	if c.AcceptToken(token.Comma) {
		if !c.Is(token.String) {
			return nil, c.Expected("the payload as a string; pg_notify(channel, payload) takes any expression")
		}
		if st.Payload, err = clause.StringValue(c, c.Tokens[c.Index]); err != nil {
			return nil, err
		}
		c.Index++
	}
	return st, c.Finish()
}
