package syntax

import (
	"slices"
	"strings"
)

// Aggregate is what CREATE AGGREGATE defines besides the name and the arguments. The function's Body is a query that is never run: it
// selects the call of the transition function and the call of the final function, in which $1 is the state. The names are therefore
// resolved, stored and tracked as those of any other body.
type Aggregate struct {
	State ColumnDef
	Init  *string // INITCOND; nil: the state begins as NULL
	// Step and Final are the names of the functions as the statement wrote them; Final may be empty.
	Step, Final string
}

// ignoredAggregateOptions only select faster ways to the same result in PostgreSQL.
var ignoredAggregateOptions = []string{
	"sspace", "finalfunc_modify", "combinefunc", "serialfunc", "deserialfunc", "msfunc", "minvfunc", "mstype", "msspace", "mfinalfunc",
	"mfinalfunc_extra", "mfinalfunc_modify", "minitcond", "sortop", "parallel",
}

func (c *cursor) makesAggregate() bool {
	return c.word(1) == "aggregate" || c.word(1) == "or" && c.word(2) == "replace" && c.word(3) == "aggregate"
}

// createAggregate parses CREATE [OR REPLACE] AGGREGATE name (arguments) (SFUNC = f, STYPE = type, ...).
func (c *cursor) createAggregate() (Statement, error) {
	s := &CreateFunction{Base: c.base(), Replace: c.word(1) == "or"}
	s.Aggregate, s.Volatility, s.Parallel, s.Atomic = &Aggregate{}, "immutable", "unsafe", true
	text, err := c.withoutRowTypes()
	if err != nil {
		return nil, err
	}
	tree, err := parseText(text)
	if err != nil {
		return nil, c.src.grammar(err, s.From, s.To)
	}
	for c.i = 1; !c.accept("aggregate"); c.i++ {
	}
	if err := c.functionName(s); err != nil {
		return nil, err
	}
	n := tree.Stmts[0].Stmt.GetDefineStmt()
	if n.GetOldstyle() || len(n.GetArgs()) != 2 || n.Args[0].GetList() == nil || n.Args[1].GetInteger().GetIval() >= 0 {
		return nil, c.src.Unsupported(c.Pos(), "write CREATE AGGREGATE name (type, ...) (SFUNC = function, STYPE = type)",
			"an aggregate without arguments, with BASETYPE or with ORDER BY in its arguments is not supported")
	}
	if err := c.functionArgs(s, n.Args[0].GetList().Items); err != nil {
		return nil, err
	}
	c.i++ // the grammar has seen "("
	for more := true; more; more = c.acceptToken(tokenComma) {
		if err := c.aggregateOption(s.Aggregate); err != nil {
			return nil, err
		}
	}
	if err := c.need(tokenClose, `"," or ")"`); err != nil {
		return nil, err
	}
	return s, s.aggregateBody(c.src)
}

func (c *cursor) aggregateOption(a *Aggregate) (err error) {
	at, name := c.Pos(), LowerASCII(c.text(c.i))
	if c.i++; c.text(c.i) == "=" {
		c.i++
	}
	from := c.Pos()
	switch {
	case name == "stype":
		a.State, err = c.declaredType("", from)
		return err
	case name == "sfunc" || name == "finalfunc":
		if _, _, err = c.qualified("the name of a function", nameCalled); err != nil {
			return err
		}
		if written := c.src.Text[from:c.tokens[c.i-1].to]; name == "sfunc" {
			a.Step = written
		} else {
			a.Final = written
		}
		return nil
	case name != "initcond" && !slices.Contains(ignoredAggregateOptions, name):
		return c.src.Unsupported(at, "use SFUNC, STYPE, INITCOND and FINALFUNC", "aggregate option %s is not supported", upper(name))
	}
	for depth := 0; depth > 0 || c.tokens[c.i].tok != tokenComma && c.tokens[c.i].tok != tokenClose; c.i++ {
		switch c.tokens[c.i].tok {
		case tokenOpen:
			depth++
		case tokenClose:
			depth--
		}
	}
	if name == "initcond" {
		a.Init, err = c.initialCondition(from)
	} else {
		c.src.noEffect(at, harmless, upper(name), "an aggregate is computed with SFUNC and FINALFUNC alone")
	}
	return err
}

// initialCondition returns the string or number between from and the cursor.
func (c *cursor) initialCondition(from int) (*string, error) {
	text := c.src.Text[min(from, c.tokens[c.i-1].to):c.tokens[c.i-1].to]
	if number := strings.Join(strings.Fields(text), ""); number != "" && strings.ContainsAny(number[:1], "+-.0123456789") {
		return &number, nil
	}
	if e, err := ParseExpression(c.src, Span{From: from, To: from + len(text)}, "INITCOND"); text != "" && err == nil {
		if value, ok := e.(*Constant); ok && value.Kind == LitString {
			return &value.Text, nil
		}
	}
	return nil, c.src.Fail(from, StateSyntax, "write the initial state as a string, such as INITCOND = '0', or omit it for NULL", "invalid INITCOND")
}

// aggregateBody checks that the required options are present, and builds the body.
func (s *CreateFunction) aggregateBody(src *Source) error {
	a := s.Aggregate
	switch {
	case a.Step == "":
		return src.Fail(s.NameAt, "42P13", "add SFUNC = function", "aggregate sfunc must be specified")
	case a.State.At == 0:
		return src.Fail(s.NameAt, "42P13", "add STYPE = type", "aggregate stype must be specified")
	}
	body := "SELECT " + a.Step + "($1"
	for i := range s.Args {
		body += ", $" + Itoa(int32(i+2))
	}
	if err := s.parseBody(src.Parser(), body+"), "+a.Final+"($1)"); err != nil {
		return err
	}
	// A keyword such as ROW parses as something else than a call.
	_, step := s.Body.Items[0].Expr.(*Call)
	if _, final := s.Body.Items[1].Expr.(*Call); !step || !final && a.Final != "" {
		return src.Fail(s.NameAt, StateNoFunction, "", "SFUNC and FINALFUNC must be the names of functions")
	}
	return nil
}
