package parser

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
)

// sessionStatement parses the statements that concern a session rather than data: transactions, cursors, prepared
// statements, COPY, DISCARD, NOTIFY. ok is false when it is none of them.
func (sc *script) sessionStatement(c *cursor.Cursor) (st syntax.Statement, ok bool, err error) {
	switch c.Word(0) {
	case "begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release":
		return orNil(transaction(c))
	case "copy":
		st, err = sc.copyStatement(c)
	case "declare":
		st, err = sc.declareCursor(c)
	case "fetch", "move":
		st, err = fetch(c)
	case "close":
		st, err = closeCursor(c)
	case "prepare":
		st, err = sc.prepare(c)
	case "execute":
		st, err = executePrepared(c)
	case "deallocate":
		st, err = deallocate(c)
	case "discard":
		st, err = discard(c)
	case "listen":
		st, err = listen(c)
	case "unlisten":
		st, err = unlisten(c)
	case "notify":
		st, err = notify(c)
	default:
		return nil, false, nil
	}
	if err != nil {
		return nil, true, err
	}
	return st, true, nil
}

func orNil(t *syntax.Transaction, ok bool, err error) (syntax.Statement, bool, error) {
	if t == nil || err != nil {
		return nil, ok, err
	}
	return t, ok, nil
}

// inner parses the rest of the tokens as a statement of its own.
func (sc *script) inner(c *cursor.Cursor, what string) (syntax.Statement, error) {
	if c.Done() {
		return nil, c.Expected(what)
	}
	switch w := c.Peek(); w { // which bounds how deep statements stand in each other
	case "declare", "prepare", "copy", "explain":
		return nil, c.Src.Unsupported(c.Pos(), "", "%s of %s is not supported", strings.ToUpper(c.Word(0)), strings.ToUpper(w))
	}
	return sc.statement(cursor.New(c.Src, c.Tokens[c.Index:]))
}

func discard(c *cursor.Cursor) (*syntax.Discard, error) {
	d := &syntax.Discard{Base: c.Base()}
	c.Index = 1
	switch d.What = c.Word(1); d.What {
	case "all", "plans", "sequences", "temp":
	case "temporary":
		d.What = "temp"
	default:
		return nil, c.Expected("ALL, PLANS, SEQUENCES or TEMP")
	}
	c.Index = 2
	return d, c.Finish()
}
