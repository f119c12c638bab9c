package syntax

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// PostgreSQL's grammar has no FOR SYSTEM_TIME AS OF, and no AS OF TICK. They are taken out of the text before that is
// parsed, blanks in their place, so that every position stays what it was. So are the words that Flink's windows have besides.

// extras is what was taken out of a part of the source.
type extras struct {
	text string        // the part, with blanks
	asOf map[int]Span  // FOR SYSTEM_TIME AS OF expression, by the position of the relation's name
	past map[int]*Past // AS OF TICK n and AS OF TIMESTAMP '...', by the same
	asof []asofMark
	rows map[int]typeName // types of rows in casts, by their position
	full map[int]bool     // calls with IGNORE NULLS, by their position
	keys map[int][]Span   // PARTITION BY of Flink's SESSION(TABLE x PARTITION BY key, ...), by the position of the relation's name

	matches []*matchText // MATCH_RECOGNIZE, in the order of the text

	changelogs   map[int]changelogText // by the position of the WITH query's name
	changelogEnd int                   // the last token of the latest one
}

// Span is a part of the source, in bytes.
type Span struct{ From, To int }

// mayHaveExtras tells, without scanning it, that a text has none of the words, as most have.
func mayHaveExtras(lower string) bool {
	for _, word := range []string{"of", "nulls", "match_recognize", "changelog", "struct", "row<", "row(", "row <"} {
		if strings.Contains(lower, word) {
			return true
		}
	}
	return fromFlink(lower)
}

// takeExtras looks for the words of bytes from..to of the source.
func takeExtras(src *Source, from, to int) (*extras, error) {
	x := &extras{text: src.Text[from:to]}
	if !mayHaveExtras(strings.ToLower(x.text)) {
		return x, nil
	}
	all, err := scan(&Source{Text: x.text})
	if err != nil {
		return x, nil // the parser says what is wrong
	}
	for i := range all {
		all[i].from += from
		all[i].to += from
	}
	x.asOf, x.past, x.rows, x.full = map[int]Span{}, map[int]*Past{}, map[int]typeName{}, map[int]bool{}
	x.keys, x.changelogs = map[int][]Span{}, map[int]changelogText{}
	c := newCursor(src, all)
	blank := []byte(x.text)
	erase := func(a, b int) { copy(blank[a-from:b-from], strings.Repeat(" ", b-a)) }
	for c.i < len(c.tokens) {
		if err := c.noteMatch(x); err != nil {
			return nil, err
		}
		begin := c.i
		t, found, err := c.rowCast()
		switch {
		case err != nil:
			return nil, err
		case found: // a type that the grammar has takes its place, and the converter finds the real one by position
			erase(t.At, c.tokens[c.i-1].to)
			copy(blank[t.At-from:], "record")
			x.rows[t.At] = t
			continue
		}
		if found, err = c.changelog(x); err != nil {
			return nil, err
		} else if found {
			erase(c.tokens[begin].from, c.tokens[c.i-1].to)
			copy(blank[c.tokens[begin].from-from:], emptyQuery)
			continue
		}
		found, err = c.extra(x, begin)
		switch {
		case err != nil:
			return nil, err
		case found:
			erase(c.tokens[begin].from, c.tokens[c.i-1].to)
		case !c.erase(erase): // Flink's words, which it goes past itself
			c.i++
		}
	}
	x.takeMatches(blank, from)
	x.text = string(blank)
	return x, nil
}

// extra takes the words at token begin, and notes what they say of the relation before or behind them.
func (c *cursor) extra(x *extras, begin int) (found bool, err error) {
	switch {
	case c.ofNulls(begin) && c.accept("ignore", "nulls"):
		call := c.callBefore(begin)
		if name := c.word(call); !slices.Contains(passNulls, name) {
			return false, c.src.Unsupported(c.tokens[begin].from, "it applies to "+strings.Join(passNulls, ", "), "IGNORE NULLS of %q is not supported", name)
		}
		x.full[c.tokens[call].from] = true
		return true, nil
	case c.ofNulls(begin) && c.accept("respect", "nulls"): // they always are
		return true, nil
	case c.accept("for", "system_time"):
		if !c.accept("as", "of") {
			return false, c.expect("AS OF")
		}
		e, err := c.skipExpression()
		if err != nil {
			return false, err
		}
		if begin == 0 || c.word(begin-1) == "" && c.tokens[begin-1].tok != pgquery.Token_IDENT {
			return false, c.src.Fail(c.tokens[begin].from, StateSyntax, "write FROM a JOIN b FOR SYSTEM_TIME AS OF a.time AS b ON ...", "FOR SYSTEM_TIME must follow the name of a relation")
		}
		x.asOf[c.tokens[c.qualifier(begin-1)].from] = e
		return true, nil
	case c.accept("as", "of"):
		p, of, err := c.past(begin)
		x.past[of] = p
		return true, err
	case c.ofSession(begin) && c.accept("partition", "by"):
		return true, c.sessionKeys(x.keys, begin)
	case c.asofJoin():
		mark, err := c.joined()
		x.asof = append(x.asof, mark)
		return true, err
	}
	return false, nil
}

// ofNulls tells whether IGNORE NULLS or RESPECT NULLS may stand at token i: within a call's parentheses at their end, or behind them.
func (c *cursor) ofNulls(i int) bool {
	return i > 0 && (c.tokens[i-1].tok == tokenClose || i+2 < len(c.tokens) && c.tokens[i+2].tok == tokenClose)
}

// passNulls are the functions that take IGNORE NULLS.
var passNulls = []string{"lag", "lead", "first_value", "last_value", "nth_value"}

// callBefore returns the token that names the function whose arguments end before token i, or go on there; -1: there is none.
func (c *cursor) callBefore(i int) int {
	depth := 1
	if c.tokens[i-1].tok == tokenClose {
		depth = 0
	}
	for i--; i > 0; i-- {
		switch c.tokens[i].tok {
		case tokenClose:
			depth++
		case tokenOpen:
			if depth--; depth == 0 {
				return i - 1
			}
		}
	}
	return -1
}

// skipExpression passes over a column, a call or something in parentheses.
func (c *cursor) skipExpression() (Span, error) {
	if c.done() {
		return Span{}, c.expect("a time")
	}
	out := Span{From: c.Pos()}
	if c.word(c.i) == "timestamptz" || c.word(c.i) == "timestamp" {
		c.i++
	}
	if !c.done() && c.tokens[c.i].tok != tokenOpen {
		c.i++
		for c.i+1 < len(c.tokens) && c.tokens[c.i].tok == tokenDot {
			c.i += 2
		}
	}
	if !c.done() && c.tokens[c.i].tok == tokenOpen {
		for depth := 0; ; c.i++ {
			if c.done() {
				return out, c.expect(`")"`)
			}
			if c.tokens[c.i].tok == tokenOpen {
				depth++
			} else if c.tokens[c.i].tok == tokenClose {
				if depth--; depth == 0 {
					c.i++
					break
				}
			}
		}
	}
	out.To = c.tokens[c.i-1].to
	return out, nil
}

// ParseExpression parses bytes from..to of the source as an expression.
func ParseExpression(src *Source, s Span, what string) (Expr, error) {
	const prefix = "SELECT "
	tree, err := parseText(prefix + src.Text[s.From:s.To])
	if err != nil {
		return nil, src.Fail(s.From, StateSyntax, "write a column, or an expression in parentheses", "syntax error: malformed %s", what)
	}
	items := tree.Stmts[0].Stmt.GetSelectStmt().GetTargetList()
	if len(tree.Stmts) != 1 || len(items) != 1 {
		return nil, src.Fail(s.From, StateSyntax, "", "expected one expression for %s", what)
	}
	c := &converter{src: src, base: s.From - len(prefix), to: s.To}
	return c.expr(items[0].GetResTarget().Val)
}
