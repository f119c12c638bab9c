package syntax

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// CreateFunction is CREATE [OR REPLACE] FUNCTION name (arguments) RETURNS type LANGUAGE SQL ... with a body.
type CreateFunction struct {
	Base
	Function
	NameAt  int
	Replace bool
}

const (
	adviceSQL = "use LANGUAGE SQL or LANGUAGE javascript"
)

// makesFunction tells whether CREATE FUNCTION comes.
func (c *cursor) makesFunction() bool {
	return c.word(1) == "function" || c.word(1) == "or" && c.word(2) == "replace" && c.word(3) == "function"
}

func (c *cursor) createSQLFunction() (Statement, error) {
	s := &CreateFunction{Base: c.base()}
	text, err := c.withoutRowTypes()
	if err != nil {
		return nil, err
	}
	tree, err := parseText(text)
	if err != nil {
		return nil, c.src.grammar(err, s.From, s.To)
	}
	n := tree.Stmts[0].Stmt.GetCreateFunctionStmt()
	if n == nil {
		return nil, c.expect("a function")
	}
	s.Replace = n.Replace
	for c.i = 1; !c.accept("function"); c.i++ {
	}
	if err := c.functionLanguage(s, n); err != nil {
		return nil, err
	}
	if err := c.functionName(s); err != nil {
		return nil, err
	}
	if err := c.functionArgs(s, n.Parameters); err != nil {
		return nil, err
	}
	if err := c.functionResult(s, n); err != nil {
		return nil, err
	}
	if err := c.functionOptions(s, n); err != nil {
		return nil, err
	}
	return s, c.functionBody(s, n)
}

// functionName parses the name of a new function or aggregate.
func (c *cursor) functionName(s *CreateFunction) (err error) {
	if s.Name, s.NameAt, err = c.newRelation("the function's name"); err != nil {
		return err
	}
	if err := CheckNameWithin(c.src, s.NameAt, s.Name, MaxStoredName); err != nil {
		return err
	}
	if strings.HasPrefix(s.Name, TemporarySchema) {
		return c.src.Unsupported(s.NameAt, "create a regular function, and drop it afterwards", "a temporary function is not supported")
	}
	return nil
}

// withoutRowTypes is the statement as PostgreSQL's grammar can read it, which has no types of rows but records.
func (c *cursor) withoutRowTypes() (string, error) {
	from := c.tokens[0].from
	text := []byte(c.src.Text[from:c.end()])
	defer func(at int) { c.i = at }(c.i)
	for c.i = 0; !c.done(); c.i++ {
		if !c.beginsRowType(c.i) || c.word(c.i) == "row" && c.tokens[c.i+1].tok == tokenOpen { // ROW(a, b), a value
			continue
		}
		at := c.Pos()
		if _, err := c.typeName(); err != nil {
			return "", err
		}
		c.i--
		for i := at - from; i < c.tokens[c.i].to-from; i++ {
			text[i] = ' '
		}
		copy(text[at-from:], "record")
	}
	return string(text), nil
}

// functionLanguage rejects an unsupported language before anything else of the function.
func (c *cursor) functionLanguage(s *CreateFunction, n *pgquery.CreateFunctionStmt) error {
	language := ""
	if n.SqlBody != nil {
		language = "sql"
	}
	for _, o := range n.Options {
		if d := o.GetDefElem(); d.Defname == "language" {
			language = LowerASCII(d.Arg.GetString_().GetSval())
		}
	}
	switch language {
	case "sql":
		return nil
	case "javascript":
		if n.SqlBody != nil {
			return c.src.Fail(c.tokens[0].from, "42P13", "write the body after AS", "inline SQL function body only valid for language SQL")
		}
		s.JavaScript = true
		return nil
	case "":
		return c.src.Fail(c.tokens[0].from, "42P13", "add LANGUAGE SQL", "no language specified")
	}
	advice := adviceSQL
	if lastName(n.ReturnType.GetNames()) == "trigger" {
		advice = adviceTrigger
	}
	return c.src.Unsupported(c.tokens[0].from, advice, "a function in LANGUAGE %s is not supported", language)
}

// functionOptions takes what stands between the result and the body.
func (c *cursor) functionOptions(s *CreateFunction, n *pgquery.CreateFunctionStmt) error {
	s.Volatility, s.Parallel = "volatile", "unsafe"
	for _, o := range n.Options {
		d := o.GetDefElem()
		at := s.From + int(d.Location)
		if slices.Contains([]string{"rows", "cost", "parallel", "leakproof"}, d.Defname) {
			c.src.noEffect(at, harmless, upper(d.Defname), "the planner examines the function's body instead")
		}
		switch d.Defname {
		case "language", "as", "rows":
		case "strict":
			s.Strict = d.Arg.GetBoolean().GetBoolval()
		case "volatility":
			s.Volatility = d.Arg.GetString_().GetSval()
		case "parallel":
			if s.Parallel = LowerASCII(d.Arg.GetString_().GetSval()); !slices.Contains([]string{"safe", "restricted", "unsafe"}, s.Parallel) {
				return c.src.Fail(at, StateSyntax, "", `parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE`)
			}
		case "cost":
			if s.Cost = d.Arg.GetFloat().GetFval(); s.Cost == "" {
				s.Cost = Itoa(d.Arg.GetInteger().GetIval())
			}
			if strings.HasPrefix(s.Cost, "-") || strings.Trim(s.Cost, "0.") == "" {
				return c.src.Fail(at, StateParameter, "", "COST must be positive")
			}
		case "leakproof":
			s.Leakproof = d.Arg.GetBoolean().GetBoolval()
		case "security":
			if d.Arg.GetBoolean().GetBoolval() {
				return c.src.Unsupported(at, "create a VIEW, which reads with its owner's privileges", "SECURITY DEFINER is not supported")
			}
		case "set":
			return c.src.Unsupported(at, "omit it; names in the body are resolved when the function is created", "the SET clause of a function is not supported")
		default:
			return c.src.Unsupported(at, "omit it", "the function option %s is not supported", upper(d.Defname))
		}
	}
	return nil
}

// functionBody takes the query that the function is: a text, or what stands behind the options.
func (c *cursor) functionBody(s *CreateFunction, n *pgquery.CreateFunctionStmt) error {
	for _, o := range n.Options {
		if d := o.GetDefElem(); d.Defname == "as" {
			items := d.Arg.GetList().GetItems()
			if len(items) != 1 || n.SqlBody != nil {
				return c.src.Fail(s.From+int(d.Location), "42P13", "", "only one AS item needed for language \"sql\"")
			}
			s.Written = items[0].GetString_().GetSval()
			if s.JavaScript {
				return s.setJavaScript(s.Written)
			}
			return s.parseBody(c.src.Parser(), s.Written)
		}
	}
	if n.SqlBody == nil {
		return c.src.Fail(s.From, "42P13", "add RETURN and the expression", "no function body specified")
	}
	for !c.accept("return") && !c.accept("begin", "atomic") {
		c.i++
	}
	s.Atomic = true
	from, to := c.tokens[c.i-1].to, c.end()
	text := c.src.Text[:to]
	s.Written = c.src.Text[c.tokens[c.i-2].from:to]
	if c.word(c.i-1) == "return" {
		from = c.tokens[c.i-1].from
		s.Written = c.src.Text[from:to]
		text = text[:from] + "SELECT" + text[from+len("RETURN"):]
	} else {
		to = c.tokens[len(c.tokens)-1].from // END
	}
	blank := []byte(text[:from]) // so that positions are those of the statement
	for i := range blank {
		if blank[i] != '\n' {
			blank[i] = ' '
		}
	}
	list, err := c.src.Parser().Parse(string(blank) + text[from:to])
	if err != nil {
		return err
	}
	return s.setBody(list)
}

// parseBody parses a body that is a text of its own.
func (s *CreateFunction) parseBody(p *Parser, text string) error {
	list, err := p.Parse(text)
	if err == nil {
		err = s.setBody(list)
	}
	return InFunction(s.Name, err)
}

func (s *CreateFunction) setBody(list []Statement) error {
	if len(list) == 1 {
		if q, ok := list[0].(*Select); ok {
			s.Body, s.Reads, s.Calls = q, s.Aggregate == nil && !q.isExpression(), q.Src.called
			return nil
		}
	}
	if len(list) == 0 {
		return s.Src.Fail(s.NameAt, "42P13", "write RETURN and the expression", "return type mismatch in function declared to return %s", s.Result.TypeText())
	}
	return s.Src.Unsupported(s.NameAt, "run the other statements separately", "a function body must be a single SELECT")
}

// StoredBody returns the body as the catalog stores it, with the schemas of the objects that it names.
func (s *CreateFunction) StoredBody() string {
	if s.JavaScript {
		return s.Written
	}
	return s.Body.Text()
}

// SetBody replaces the body by the result of StoredBody.
func (s *CreateFunction) SetBody(text string) error {
	if s.JavaScript {
		return nil
	}
	return s.parseBody(&Parser{}, text)
}

// Tag returns the command tag of the statement.
func (s *CreateFunction) Tag() string {
	if s.Aggregate != nil {
		return "CREATE AGGREGATE"
	}
	return "CREATE FUNCTION"
}
