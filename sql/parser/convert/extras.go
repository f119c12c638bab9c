package convert

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// extrasParser finds the syntax that PostgreSQL's grammar lacks.
type extrasParser struct {
	*cursor.Cursor
	found *extras
}

// rowCast takes a type of rows behind "::" or AS.
func rowCast(c *cursor.Cursor) (t syntax.TypeName, found bool, err error) {
	if c.Index == 0 || c.Tokens[c.Index-1].Kind != token.Cast && c.Word(c.Index-1) != "as" || !clause.BeginsRowType(c, c.Index) {
		return t, false, nil
	}
	t, err = clause.TypeName(c)
	return t, true, err
}

// PostgreSQL's grammar has no FOR SYSTEM_TIME AS OF, and no AS OF TICK. They are taken out of the text before that is
// parsed, blanks in their place, so that every position stays what it was. So are the words that Flink's windows have besides.

// extras is what was taken out of a part of the source.
type extras struct {
	text string              // the part, with blanks
	asOf map[int]syntax.Span // FOR SYSTEM_TIME AS OF expression, by the position of the relation's name
	past map[int]*pastText   // AS OF TICK n and AS OF TIMESTAMP '...', by the same
	asof []asofMark
	rows map[int]syntax.TypeName // types of rows in casts, by their position
	full map[int]bool            // calls with IGNORE NULLS, by their position
	keys map[int][]syntax.Span   // PARTITION BY of Flink's SESSION(TABLE x PARTITION BY key, ...), by the position of the relation's name

	matches []*matchText // MATCH_RECOGNIZE, in the order of the text

	changelogs   map[int]changelogText // by the position of the WITH query's name
	changelogEnd int                   // the last token of the latest one
}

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
func takeExtras(src *syntax.Source, from, to int) (*extras, error) {
	x := &extras{text: src.Text[from:to]}
	if !mayHaveExtras(strings.ToLower(x.text)) {
		return x, nil
	}
	all, err := (&syntax.Source{Text: x.text}).Scan()
	if err != nil {
		return x, nil // the parser says what is wrong
	}
	for i := range all {
		all[i].From += from
		all[i].To += from
	}
	x.asOf, x.past, x.rows, x.full = map[int]syntax.Span{}, map[int]*pastText{}, map[int]syntax.TypeName{}, map[int]bool{}
	x.keys, x.changelogs = map[int][]syntax.Span{}, map[int]changelogText{}
	c := cursor.New(src, all)
	blank := []byte(x.text)
	erase := func(a, b int) { copy(blank[a-from:b-from], strings.Repeat(" ", b-a)) }
	p := extrasParser{c, x}
	for c.Index < len(c.Tokens) {
		if err := p.noteMatch(); err != nil {
			return nil, err
		}
		begin := c.Index
		t, found, err := rowCast(c)
		switch {
		case err != nil:
			return nil, err
		case found: // a type that the grammar has takes its place, and the converter finds the real one by position
			erase(t.At, c.Tokens[c.Index-1].To)
			copy(blank[t.At-from:], "record")
			x.rows[t.At] = t
			continue
		}
		if found, err = p.changelog(); err != nil {
			return nil, err
		} else if found {
			erase(c.Tokens[begin].From, c.Tokens[c.Index-1].To)
			copy(blank[c.Tokens[begin].From-from:], emptyQuery)
			continue
		}
		found, err = p.extra(begin)
		switch {
		case err != nil:
			return nil, err
		case found:
			erase(c.Tokens[begin].From, c.Tokens[c.Index-1].To)
		case !eraseFlinkWords(c, erase): // Flink's words, which it goes past itself
			c.Index++
		}
	}
	x.takeMatches(blank, from)
	x.text = string(blank)
	return x, nil
}

// extra takes the words at token begin, and notes what they say of the relation before or behind them.
func (p extrasParser) extra(begin int) (found bool, err error) {
	switch {
	case ofNulls(p.Cursor, begin) && p.Accept("ignore", "nulls"):
		call := callBefore(p.Cursor, begin)
		if name := p.Word(call); !slices.Contains(passNulls, name) {
			return false, p.Src.Unsupported(p.Tokens[begin].From, "it applies to "+strings.Join(passNulls, ", "), "IGNORE NULLS of %q is not supported", name)
		}
		p.found.full[p.Tokens[call].From] = true
		return true, nil
	case ofNulls(p.Cursor, begin) && p.Accept("respect", "nulls"): // they always are
		return true, nil
	case p.Accept("for", "system_time"):
		if !p.Accept("as", "of") {
			return false, p.Expected("AS OF")
		}
		e, err := skipExpression(p.Cursor)
		if err != nil {
			return false, err
		}
		if begin == 0 || p.Word(begin-1) == "" && p.Tokens[begin-1].Kind != token.Name {
			return false, p.Src.Fail(p.Tokens[begin].From, syntax.StateSyntax, "write FROM a JOIN b FOR SYSTEM_TIME AS OF a.time AS b ON ...", "FOR SYSTEM_TIME must follow the name of a relation")
		}
		p.found.asOf[p.Tokens[qualifier(p.Cursor, begin-1)].From] = e
		return true, nil
	case p.Accept("as", "of"):
		past, of, err := pastClause(p.Cursor, begin)
		p.found.past[of] = past
		return true, err
	case ofSession(p.Cursor, begin) && p.Accept("partition", "by"):
		return true, sessionKeys(p.Cursor, p.found.keys, begin)
	case acceptAsof(p.Cursor):
		mark, err := asofRightSide(p.Cursor)
		p.found.asof = append(p.found.asof, mark)
		return true, err
	}
	return false, nil
}

// ofNulls tells whether IGNORE NULLS or RESPECT NULLS may stand at token i: within a call's parentheses at their end, or behind them.
func ofNulls(c *cursor.Cursor, i int) bool {
	return i > 0 && (c.Tokens[i-1].Kind == token.Close || i+2 < len(c.Tokens) && c.Tokens[i+2].Kind == token.Close)
}

// passNulls are the functions that take IGNORE NULLS.
var passNulls = []string{"lag", "lead", "first_value", "last_value", "nth_value"}

// callBefore returns the token that names the function whose arguments end before token i, or go on there; -1: there is none.
func callBefore(c *cursor.Cursor, i int) int {
	depth := 1
	if c.Tokens[i-1].Kind == token.Close {
		depth = 0
	}
	for i--; i > 0; i-- {
		switch c.Tokens[i].Kind {
		case token.Close:
			depth++
		case token.Open:
			if depth--; depth == 0 {
				return i - 1
			}
		}
	}
	return -1
}

// skipExpression passes over a column, a call or something in parentheses.
func skipExpression(c *cursor.Cursor) (syntax.Span, error) {
	if c.Done() {
		return syntax.Span{}, c.Expected("a time")
	}
	out := syntax.Span{From: c.Pos()}
	if c.Peek() == "timestamptz" || c.Peek() == "timestamp" {
		c.Index++
	}
	if !c.Done() && c.Tokens[c.Index].Kind != token.Open {
		c.Index++
		for c.Index+1 < len(c.Tokens) && c.Tokens[c.Index].Kind == token.Dot {
			c.Index += 2
		}
	}
	if c.Is(token.Open) {
		for depth := 0; ; c.Index++ {
			if c.Done() {
				return out, c.Expected(`")"`)
			}
			if c.Tokens[c.Index].Kind == token.Open {
				depth++
			} else if c.Tokens[c.Index].Kind == token.Close {
				if depth--; depth == 0 {
					c.Index++
					break
				}
			}
		}
	}
	out.To = c.Tokens[c.Index-1].To
	return out, nil
}
