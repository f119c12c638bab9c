package ddl

import (
	"strconv"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// maxSilence bounds how long a silence lasts, in microseconds: 366 days.
const maxSilence = 366 * 24 * 3600 * 1_000_000

// Silence parses SILENCE.
func Silence(c *cursor.Cursor) (*syntax.Silence, error) {
	c.Index = 1
	s := &syntax.Silence{Base: c.Base()}
	var err error
	if s.Alert, _, err = clause.Relation(c, "the name of an alert"); err != nil {
		return nil, err
	}
	if c.Accept("where") {
		from, depth := c.Index, 0
		for ; !c.Done() && (depth > 0 || c.Peek() != "for"); c.Index++ {
			switch c.Tokens[c.Index].Kind {
			case token.Open:
				depth++
			case token.Close:
				depth--
			}
		}
		if c.Index == from {
			return nil, c.Expected("a condition over the alert's columns")
		}
		s.Where = syntax.Span{From: c.Tokens[from].From, To: c.Tokens[c.Index-1].To}
		s.Condition = c.Src.Text[s.Where.From:s.Where.To]
		if _, err := convert.Expression(c.Src, s.Where, "the condition of SILENCE"); err != nil {
			return nil, err
		}
	}
	if !c.Accept("for") {
		return nil, c.Expected("FOR INTERVAL '2 hours'")
	}
	if s.For, err = silenceLength(c); err != nil {
		return nil, err
	}
	if c.Accept("comment") {
		pos := c.Pos()
		if !c.Is(token.String) {
			return nil, c.Expected("the comment in quotes")
		}
		if s.Comment, err = clause.StringValue(c, c.Tokens[c.Index]); err != nil {
			return nil, err
		}
		if len(s.Comment) > syntax.MaxSummaryBytes {
			return nil, c.Src.Fail(pos, syntax.StateTooLong, "", "comment of %d bytes is over the limit of %d bytes", len(s.Comment), syntax.MaxSummaryBytes)
		}
		c.Index++
	}
	return s, c.Finish()
}

// silenceLength parses INTERVAL '2 hours', INTERVAL '2' HOUR or '2 hours'.
func silenceLength(c *cursor.Cursor) (int64, error) {
	c.Accept("interval")
	if !c.Is(token.String) {
		return 0, c.Expected("INTERVAL '2 hours'")
	}
	pos := c.Pos()
	text, err := clause.StringValue(c, c.Tokens[c.Index])
	if err != nil {
		return 0, err
	}
	c.Index++
	if text, err = clause.TimeUnit(c, pos, text); err != nil {
		return 0, err
	}
	us, err := c.Src.Duration(pos, text)
	if err == nil && (us == 0 || us > maxSilence) {
		err = c.Src.Fail(pos, syntax.StateParameter, "it must be greater than zero and at most 366 days", "silence duration %q is out of range", text)
	}
	return us, err
}

// dropSilence parses the numbers of silences, as SHOW SILENCES has them.
func dropSilence(c *cursor.Cursor, d *syntax.Drop) (*syntax.Drop, error) {
	d.Kind, d.IfExists = syntax.ObjectSilence, c.Accept("if", "exists")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		if !c.Is(token.Integer) {
			return nil, c.Expected("the number of a silence, as listed by SHOW SILENCES")
		}
		n, err := strconv.ParseUint(c.Text(c.Index), 10, 64)
		if err != nil {
			return nil, c.Expected("the number of a silence, as listed by SHOW SILENCES")
		}
		d.Names = append(d.Names, strconv.FormatUint(n, 10))
		c.Index++
	}
	return d, c.Finish()
}
