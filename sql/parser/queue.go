package parser

import (
	"cmp"
	"strconv"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func receive(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.Receive{Base: c.Base()}
	if c.Index = 1; c.Peek() != "from" {
		if s.Count, err = operand(c, "the number of jobs, or FROM"); err != nil {
			return nil, err
		}
	}
	if !c.Accept("from") {
		return nil, c.Expected("FROM")
	}
	if s.Queue, _, err = clause.Relation(c, "the name of a queue"); err == nil && c.Accept("wait") {
		s.Wait, err = operand(c, "an interval, such as '5 seconds'")
	}
	for more := err == nil && c.Accept("returning"); more; more = err == nil && c.AcceptToken(token.Comma) {
		column := syntax.ReturnedColumn{At: syntax.At(c.Pos())}
		if !c.AcceptToken(pgquery.Token_ASCII_42) {
			if column.Name, _, err = c.Identifier("a column or *"); err == nil && c.Accept("as") {
				column.Alias, _, err = c.Identifier("a name")
			}
		}
		s.Returning = append(s.Returning, column)
	}
	return s, cmp.Or(err, c.Finish())
}

// changeJobs parses CANCEL FROM and RESCHEDULE FROM.
func changeJobs(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ChangeJobs{Base: c.Base(), Verb: syntax.JobVerb(strings.ToUpper(c.Word(0)))}
	if c.Index = 1; !c.Accept("from") {
		return nil, c.Expected("FROM")
	}
	switch s.Queue, s.QueueAt, err = clause.Relation(c, "the name of a queue"); {
	case err != nil:
	case s.Verb == syntax.CancelJobs:
		s.Rows, err = convert.JobSelection(c, 0, "CANCEL FROM, a queue, WHERE and a condition")
	case !c.Accept("at"):
		err = c.Expected("AT and a time")
	default:
		s.Rows, err = convert.JobSelection(c, 1, "RESCHEDULE FROM, a queue, AT, a time, WHERE and a condition")
	}
	return s, err
}

// releasesJobs distinguishes RELEASE of a receipt from RELEASE of a savepoint, which is followed by a name.
func releasesJobs(c *cursor.Cursor) bool {
	return c.Word(0) == "release" && len(c.Tokens) > 1 && (!c.Tokens[1].IsName() && !c.Tokens[1].IsKeyword() || c.Tokens[1].Kind == pgquery.Token_ARRAY)
}

func reportJobs(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ReportJobs{Base: c.Base(), Verb: syntax.JobVerb(strings.ToUpper(c.Word(0)))}
	c.Index = 1
	listed := c.Accept("array") && c.AcceptToken(pgquery.Token_ASCII_91) // some drivers substitute a list in this form
	for more := true; more; more = c.AcceptToken(token.Comma) {
		receipt, err := operand(c, "a receipt in single quotes")
		if err != nil {
			return nil, err
		}
		s.Receipts = append(s.Receipts, receipt)
	}
	if listed && !c.AcceptToken(pgquery.Token_ASCII_93) {
		return nil, c.Expected(`"]"`)
	}
	if s.Verb == syntax.ReleaseJobs && c.Accept("delay") || s.Verb == syntax.ExtendJobs && c.Accept("for") {
		s.Duration, err = operand(c, "an interval, such as '30 seconds'")
	}
	s.WithoutAttempt = err == nil && s.Verb == syntax.ReleaseJobs && c.Accept("without", "attempt")
	if err == nil && (s.Verb == syntax.ReleaseJobs && !s.WithoutAttempt || s.Verb == syntax.RejectJobs) && c.Accept("reason") {
		s.Reason, err = operand(c, "a text in single quotes")
	}
	return s, cmp.Or(err, c.Finish())
}

// operand parses a literal or a parameter. It skips the parentheses and the type that drivers add when they substitute a value.
func operand(c *cursor.Cursor, what string) (o *syntax.Operand, err error) {
	enclosed := c.AcceptToken(token.Open)
	c.Accept("interval")
	o = &syntax.Operand{At: syntax.At(c.Pos())}
	switch {
	case c.AcceptToken(pgquery.Token_ICONST), c.AcceptToken(pgquery.Token_FCONST):
		o.Text = c.Text(c.Index - 1)
	case c.AcceptToken(pgquery.Token_PARAM):
		n, err := strconv.ParseUint(c.Text(c.Index - 1)[1:], 10, 16)
		if o.Parameter = int(n); err != nil || n == 0 {
			return nil, c.Src.Fail(o.Pos(), "42P02", "", "there is no parameter %s", syntax.Shorten(c.Text(c.Index-1)))
		}
	default:
		o.Text, err = clause.QuotedString(c, what)
	}
	if err == nil && c.AcceptToken(pgquery.Token_TYPECAST) {
		_, _, err = c.Identifier("a type")
		if o.Array = err == nil && c.AcceptToken(pgquery.Token_ASCII_91); o.Array {
			err = c.Require(pgquery.Token_ASCII_93, `"]"`)
		}
	}
	if err == nil && enclosed {
		err = c.Require(token.Close, `")"`)
	}
	return o, err
}
