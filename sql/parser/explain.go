package parser

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/parser/ddl"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

func (sc *script) explain(c *cursor.Cursor) (*syntax.ExplainStatement, error) {
	e := &syntax.ExplainStatement{Base: c.Base()}
	c.Index = 1
	if err := explainOptions(c, e); err != nil {
		return nil, err
	}
	if c.Done() {
		return nil, c.Expected("a statement, or the name of a view")
	}
	alone := c.Index == len(c.Tokens)-1 // a name, however much it looks like a misspelled statement
	if w := c.Peek(); w != "values" && w != "table" && w != "with" && (w != "execute" || alone) && !slices.Contains(ddl.StatementWords, w) && c.Tokens[c.Index].Kind != token.Open && (alone || syntax.Suggest(w, ddl.StatementWords) == "") {
		var err error
		e.View, e.ViewAt, err = clause.Relation(c, "a statement, or the name of a view")
		if err == nil {
			err = c.Finish()
		}
		return e, err
	}
	pos := c.Pos()
	inner, err := sc.statement(cursor.New(c.Src, c.Tokens[c.Index:]))
	if err != nil {
		return nil, err
	}
	switch inner.(type) {
	case *syntax.Select, *syntax.ExecutePrepared:
		e.Statement = inner
		return e, nil
	case *syntax.CreateView, *syntax.ChangeView, *syntax.RebuildView, *syntax.CreateAlert, *syntax.Insert, *syntax.Update, *syntax.Delete, *syntax.Merge:
		if e.Analyze {
			return nil, c.Src.Unsupported(pos, "EXPLAIN ANALYZE accepts a SELECT or the name of a view", "EXPLAIN ANALYZE of this statement is not supported")
		}
		e.Statement = inner
		return e, nil
	}
	return nil, c.Src.Unsupported(pos, "EXPLAIN accepts SELECT, CREATE or ALTER MATERIALIZED VIEW, CREATE ALERT, INSERT, UPDATE, DELETE, MERGE or the name of a view", "EXPLAIN of this statement is not supported")
}

// explainDetails are options of PostgreSQL's that say how much is told. EXPLAIN tells all that there is.
var explainDetails = []string{"verbose", "costs", "settings", "generic_plan", "buffers", "wal", "timing", "summary", "memory"}

// explainOptions parses ANALYZE and VERBOSE, or (ANALYZE, BUFFERS, ...).
func explainOptions(c *cursor.Cursor, e *syntax.ExplainStatement) error {
	open := len(c.Tokens) > 1 && c.Tokens[1].Kind == token.Open
	if w := c.Word(2); open && w != "select" && w != "values" && w != "with" && w != "table" && c.Tokens[min(2, len(c.Tokens)-1)].Kind != token.Open {
		for c.Index++; ; {
			if err := explainOption(c, e); err != nil {
				return err
			}
			if c.AcceptToken(token.Close) {
				return nil
			}
			if err := c.Require(token.Comma, `"," or ")"`); err != nil {
				return err
			}
		}
	}
	e.Analyze = c.Accept("analyze") || c.Accept("analyse")
	c.AcceptIgnored(syntax.StateNotice, "EXPLAIN has one level of detail", "verbose")
	return nil
}

func explainOption(c *cursor.Cursor, e *syntax.ExplainStatement) error {
	name, pos := c.Peek(), c.Pos()
	c.Index++
	value := ""
	if !c.Done() && c.Tokens[c.Index].Kind != token.Comma && c.Tokens[c.Index].Kind != token.Close {
		var err error
		if value, err = clause.Value(c); err != nil {
			return err
		}
	}
	off := slices.Contains([]string{"false", "off", "0"}, syntax.LowerASCII(value))
	switch {
	case name == "analyze" || name == "analyse":
		e.Analyze = !off
	case name == "format" && syntax.LowerASCII(value) == "text":
	case slices.Contains(explainDetails, name):
		if !off {
			c.Src.NoteIgnored(pos, syntax.StateNotice, strings.ToUpper(name), "EXPLAIN has one level of detail")
		}
	case name == "format" && syntax.LowerASCII(value) == "json":
		e.JSON = true
	case name == "format":
		return c.Src.Unsupported(pos, "omit FORMAT, or use FORMAT JSON", "FORMAT %s of EXPLAIN is not supported", strings.ToUpper(value))
	default:
		return c.Src.Fail(pos, syntax.StateSyntax, "write EXPLAIN or EXPLAIN ANALYZE and the statement", "unrecognized EXPLAIN option %q", name)
	}
	return nil
}
