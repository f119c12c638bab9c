package syntax

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// past takes TICK n or TIMESTAMP '...' after AS OF, which begins at token begin, behind the name of a relation, or behind
// late_records('view'). It returns the position of that name too.
func (c *cursor) past(begin int) (p *Past, of int, err error) {
	p = &Past{At: At(c.tokens[begin].from)}
	switch {
	case c.accept("tick"):
		p.Tick = true
	case strings.HasPrefix(c.word(c.i), "timestamp"):
		c.i++
	default:
		return nil, 0, c.expect("TICK and a number, or TIMESTAMP and a string,")
	}
	named := c.named(begin)
	if named < 0 {
		return nil, 0, c.src.Fail(p.Pos(), StateSyntax, "write FROM relation AS OF TICK n [AS alias]", "AS OF must follow the name of a relation")
	}
	if c.done() {
		return nil, 0, c.expect("the time")
	}
	switch t := c.tokens[c.i]; t.tok {
	case pgquery.Token_ICONST, pgquery.Token_FCONST, pgquery.Token_SCONST, pgquery.Token_PARAM:
		p.text = Span{t.from, t.to}
		c.i++
		return p, c.tokens[named].from, nil
	}
	return nil, 0, c.expect("a constant or a parameter: the time")
}

// named returns the token before token end that is a relation's name, or the first argument of late_records, or -1.
func (c *cursor) named(end int) int {
	switch {
	case end == 0:
		return -1
	case c.word(end-1) != "" || c.tokens[end-1].tok == pgquery.Token_IDENT:
		return c.qualifier(end - 1)
	case c.tokens[end-1].tok != tokenClose:
		return -1
	}
	open := end - 2
	for open > 0 && c.tokens[open].tok != tokenOpen {
		open--
	}
	if open > 0 && c.word(open-1) == "late_records" {
		return open + 1
	}
	return -1
}

// qualifier returns the token that the name begins with of which token i is the last part.
func (c *cursor) qualifier(i int) int {
	for i > 1 && c.tokens[i-1].tok == tokenDot {
		i -= 2
	}
	return i
}

// takePast returns the AS OF behind the name at pos.
func (c *converter) takePast(pos int) *Past {
	p := c.past[pos]
	if p != nil {
		p.used = true
	}
	return p
}

// pastUsed refuses an AS OF that stands behind anything but a relation's name, and a misplaced ASOF.
func (c *converter) pastUsed() error {
	for _, p := range c.past {
		if !p.used {
			return c.src.Fail(p.Pos(), StateSyntax, "write FROM relation AS OF TICK n [AS alias]", "AS OF must follow the name of a relation")
		}
	}
	return c.asofUsed()
}
