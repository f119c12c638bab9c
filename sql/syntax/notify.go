package syntax

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// Listen is LISTEN channel.
type Listen struct {
	Base
	Channel string
}

// Unlisten is UNLISTEN channel.
type Unlisten struct {
	Base
	Channel string // empty: *
}

// Notify is NOTIFY channel [, 'payload'].
type Notify struct {
	Base
	Channel, Payload string
}

// channel takes the name behind the first word.
func (c *cursor) channel() (string, error) {
	c.i = 1
	name, _, err := c.part("the name of a channel")
	return name, err
}

func (c *cursor) listen() (*Listen, error) {
	st := &Listen{Base: c.base()}
	var err error
	if st.Channel, err = c.channel(); err != nil {
		return nil, err
	}
	return st, c.finish()
}

func (c *cursor) unlisten() (*Unlisten, error) {
	st := &Unlisten{Base: c.base()}
	if c.i = 1; c.acceptToken(tokenStar) {
		return st, c.finish()
	}
	var err error
	if st.Channel, err = c.channel(); err != nil {
		return nil, err
	}
	return st, c.finish()
}

func (c *cursor) notify() (*Notify, error) {
	st := &Notify{Base: c.base()}
	var err error
	if st.Channel, err = c.channel(); err != nil {
		return nil, err
	}
	if c.acceptToken(tokenComma) {
		if c.done() || c.tokens[c.i].tok != pgquery.Token_SCONST {
			return nil, c.expect("the payload as a string; pg_notify(channel, payload) takes any expression")
		}
		if st.Payload, err = c.stringValue(c.tokens[c.i]); err != nil {
			return nil, err
		}
		c.i++
	}
	return st, c.finish()
}
