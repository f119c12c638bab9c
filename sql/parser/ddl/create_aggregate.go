package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// ignoredAggregateOptions only select faster ways to the same result in PostgreSQL.
var ignoredAggregateOptions = []string{
	"sspace", "finalfunc_modify", "combinefunc", "serialfunc", "deserialfunc", "msfunc", "minvfunc", "mstype", "msspace", "mfinalfunc",
	"mfinalfunc_extra", "mfinalfunc_modify", "minitcond", "sortop", "parallel",
}

func makesAggregate(c *cursor.Cursor) bool {
	return c.Word(1) == "aggregate" || c.Word(1) == "or" && c.Word(2) == "replace" && c.Word(3) == "aggregate"
}

// createAggregate parses CREATE [OR REPLACE] AGGREGATE name (arguments) (SFUNC = f, STYPE = type, ...).
func createAggregate(c *cursor.Cursor, parse ParseFunc) (syntax.Statement, error) {
	s := &syntax.CreateFunction{Base: c.Base(), Replace: c.Word(1) == "or"}
	s.Aggregate, s.Volatility, s.Parallel, s.Atomic = &syntax.Aggregate{}, "immutable", "unsafe", true
	text, err := withoutRowTypes(c)
	if err != nil {
		return nil, err
	}
	tree, err := pgparser.Parse(text)
	if err != nil {
		return nil, c.Src.GrammarError(err, s.From, s.To)
	}
	for c.Index = 1; !c.Accept("aggregate"); c.Index++ {
	}
	p := functionParser{c, s}
	if err := p.newFunctionName(); err != nil {
		return nil, err
	}
	n := tree.Stmts[0].Stmt.GetDefineStmt()
	if n.GetOldstyle() || len(n.GetArgs()) != 2 || n.Args[0].GetList() == nil || n.Args[1].GetInteger().GetIval() >= 0 {
		return nil, c.Src.Unsupported(c.Pos(), "write CREATE AGGREGATE name (type, ...) (SFUNC = function, STYPE = type)",
			"an aggregate without arguments, with BASETYPE or with ORDER BY in its arguments is not supported")
	}
	if err := p.functionArgs(n.Args[0].GetList().Items); err != nil {
		return nil, err
	}
	c.Index++ // the grammar has seen "("
	for more := true; more; more = c.AcceptToken(token.Comma) {
		if err := aggregateOption(c, s.Aggregate); err != nil {
			return nil, err
		}
	}
	if err := c.Require(token.Close, `"," or ")"`); err != nil {
		return nil, err
	}
	return s, aggregateBody(s, c.Src, parse)
}

func aggregateOption(c *cursor.Cursor, a *syntax.Aggregate) (err error) {
	at, name := c.Pos(), syntax.LowerASCII(c.Text(c.Index))
	if c.Index++; c.Text(c.Index) == "=" {
		c.Index++
	}
	from := c.Pos()
	switch {
	case name == "stype":
		a.State, err = declaredType(c, "", from)
		return err
	case name == "sfunc" || name == "finalfunc":
		if _, _, err = clause.QualifiedName(c, "the name of a function", syntax.NameCalled); err != nil {
			return err
		}
		if written := c.Src.Text[from:c.Tokens[c.Index-1].To]; name == "sfunc" {
			a.Step = written
		} else {
			a.Final = written
		}
		return nil
	case name != "initcond" && !slices.Contains(ignoredAggregateOptions, name):
		return c.Src.Unsupported(at, "use SFUNC, STYPE, INITCOND and FINALFUNC", "aggregate option %s is not supported", strings.ToUpper(name))
	}
	for depth := 0; depth > 0 || c.Tokens[c.Index].Kind != token.Comma && c.Tokens[c.Index].Kind != token.Close; c.Index++ {
		switch c.Tokens[c.Index].Kind {
		case token.Open:
			depth++
		case token.Close:
			depth--
		}
	}
	if name == "initcond" {
		a.Init, err = initialCondition(c, from)
	} else {
		c.Src.NoteIgnored(at, syntax.StateNotice, strings.ToUpper(name), "an aggregate is computed with SFUNC and FINALFUNC alone")
	}
	return err
}

// initialCondition returns the string or number between from and the cursor.
func initialCondition(c *cursor.Cursor, from int) (*string, error) {
	text := c.Src.Text[min(from, c.Tokens[c.Index-1].To):c.Tokens[c.Index-1].To]
	if number := strings.Join(strings.Fields(text), ""); number != "" && strings.ContainsAny(number[:1], "+-.0123456789") {
		return &number, nil
	}
	if e, err := convert.Expression(c.Src, syntax.Span{From: from, To: from + len(text)}, "INITCOND"); text != "" && err == nil {
		if value, ok := e.(*syntax.Constant); ok && value.Kind == syntax.LitString {
			return &value.Text, nil
		}
	}
	return nil, c.Src.Fail(from, syntax.StateSyntax, "write the initial state as a string, such as INITCOND = '0', or omit it for NULL", "invalid INITCOND")
}

// aggregateBody checks that the required options are present, and builds the body.
func aggregateBody(s *syntax.CreateFunction, src *syntax.Source, parse ParseFunc) error {
	a := s.Aggregate
	switch {
	case a.Step == "":
		return src.Fail(s.NameAt, "42P13", "add SFUNC = function", "aggregate sfunc must be specified")
	case a.State.At == 0:
		return src.Fail(s.NameAt, "42P13", "add STYPE = type", "aggregate stype must be specified")
	}
	body := "SELECT " + a.Step + "($1"
	for i := range s.Args {
		body += ", $" + syntax.Itoa(int32(i+2))
	}
	if err := ParseFunctionBody(s, parse, body+"), "+a.Final+"($1)"); err != nil {
		return err
	}
	// A keyword such as ROW parses as something else than a call.
	_, step := s.Body.Items[0].Expr.(*syntax.Call)
	if _, final := s.Body.Items[1].Expr.(*syntax.Call); !step || !final && a.Final != "" {
		return src.Fail(s.NameAt, syntax.StateNoFunction, "", "SFUNC and FINALFUNC must be the names of functions")
	}
	return nil
}
