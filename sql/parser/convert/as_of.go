package convert

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// pastText is an AS OF clause that was removed from the text.
type pastText struct {
	syntax.Past
	text syntax.Span // of the time
	used bool        // a relation has taken the clause
}

// pastClause takes TICK n or TIMESTAMP '...' after AS OF, which begins at token begin, behind the name of a relation, or behind
// late_records('view'). It returns the position of that name too.
func pastClause(c *cursor.Cursor, begin int) (p *pastText, of int, err error) {
	p = &pastText{Past: syntax.Past{At: syntax.At(c.Tokens[begin].From)}}
	switch {
	case c.Accept("tick"):
		p.Tick = true
	case strings.HasPrefix(c.Peek(), "timestamp"):
		c.Index++
	default:
		return nil, 0, c.Expected("TICK and a number, or TIMESTAMP and a string,")
	}
	named := nameBefore(c, begin)
	if named < 0 {
		return nil, 0, c.Src.Fail(p.Pos(), syntax.StateSyntax, "write FROM relation AS OF TICK n [AS alias]", "AS OF must follow the name of a relation")
	}
	if c.Done() {
		return nil, 0, c.Expected("the time")
	}
	switch t := c.Tokens[c.Index]; t.Kind {
	case token.Integer, token.Float, token.String, token.Param:
		p.text = syntax.Span{From: t.From, To: t.To}
		c.Index++
		return p, c.Tokens[named].From, nil
	}
	return nil, 0, c.Expected("a constant or a parameter: the time")
}

// nameBefore returns the token before token end that is a relation's name, or the first argument of late_records, or -1.
func nameBefore(c *cursor.Cursor, end int) int {
	switch {
	case end == 0:
		return -1
	case c.Word(end-1) != "" || c.Tokens[end-1].Kind == token.Name:
		return qualifier(c, end-1)
	case c.Tokens[end-1].Kind != token.Close:
		return -1
	}
	open := end - 2
	for open > 0 && c.Tokens[open].Kind != token.Open {
		open--
	}
	if open > 0 && c.Word(open-1) == "late_records" {
		return open + 1
	}
	return -1
}

// qualifier returns the token that the name begins with of which token i is the last part.
func qualifier(c *cursor.Cursor, i int) int {
	for i > 1 && c.Tokens[i-1].Kind == token.Dot {
		i -= 2
	}
	return i
}

// takePast returns the AS OF behind the name at pos.
func (c *converter) takePast(pos int) *syntax.Past {
	p := c.past[pos]
	if p == nil {
		return nil
	}
	p.used = true
	return &p.Past
}

// pastUsed refuses an AS OF that stands behind anything but a relation's name, and a misplaced ASOF.
func (c *converter) pastUsed() error {
	for _, p := range c.past {
		if !p.used {
			return c.src.Fail(p.Pos(), syntax.StateSyntax, "write FROM relation AS OF TICK n [AS alias]", "AS OF must follow the name of a relation")
		}
	}
	return c.asofUsed()
}
