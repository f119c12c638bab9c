package parser

import (
	"regexp"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
)

var doBody = regexp.MustCompile(`(?is)^\s*BEGIN\s+(.+?;)\s*(?:EXCEPTION\s+WHEN\s+([\w\s]+?)\s+THEN\s+(?:NULL\s*;)?\s*)?END\s*;?\s*$`)

// conditions are PL/pgSQL's names of errors after which what was to be made is there, or what was to go isn't.
var conditions = map[string]string{
	"duplicate_object": "42710", "duplicate_table": "42P07", "duplicate_column": "42701", "duplicate_schema": "42P06", "unique_violation": "23505",
	"undefined_object": "42704", "undefined_table": "42P01", "undefined_column": "42703", "invalid_table_definition": "42P16",
}

func doBlock(c *cursor.Cursor) (syntax.Statement, error) {
	from, to := c.Start(), c.End()
	refused := func() error {
		return c.Src.Unsupported(from, "run the statements in the block separately", "DO is supported only with a single SQL statement between BEGIN and END")
	}
	tree, err := pgparser.Parse(c.Src.Text[from:to])
	if err != nil {
		return nil, c.Src.GrammarError(err, from, to)
	}
	body := ""
	for _, a := range tree.Stmts[0].Stmt.GetDoStmt().GetArgs() {
		switch e := a.GetDefElem(); {
		case e.GetDefname() == "as":
			body = e.GetArg().GetString_().GetSval()
		case !strings.EqualFold(e.GetArg().GetString_().GetSval(), "plpgsql"):
			return nil, c.Src.Unsupported(from, "run the statements in the block separately", "DO is supported only for the language PL/pgSQL")
		}
	}
	m := doBody.FindStringSubmatch(body)
	if m == nil {
		return nil, refused()
	}
	d := &syntax.DoBlock{Base: c.Base()}
	for _, name := range strings.Fields(syntax.LowerASCII(m[2])) {
		state := conditions[name]
		switch {
		case name == "or":
		case state == "":
			return nil, c.Src.Unsupported(from, "", "EXCEPTION WHEN %s in DO is not supported", name)
		default:
			d.Forgiven = append(d.Forgiven, state)
		}
	}
	within, err := For(c.Src).Parse(m[1])
	if err != nil || len(within) != 1 { // PL/pgSQL's own statements aren't any that could be sent
		return nil, refused()
	}
	switch d.Body = within[0]; d.Body.(type) {
	case *syntax.Select, *syntax.Transaction, *syntax.DoBlock:
		return nil, refused()
	}
	return d, nil
}
