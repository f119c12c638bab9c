package ddl

import (
	"regexp"
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// functionParser parses the signature, options and body of a function or aggregate.
type functionParser struct {
	*cursor.Cursor
	function *syntax.CreateFunction
}

// ParseFunc parses the body of a function, which is a text of its own.
type ParseFunc func(text string) ([]syntax.Statement, error)

const (
	adviceSQL = "use LANGUAGE SQL or LANGUAGE javascript"
)

// makesFunction tells whether CREATE FUNCTION comes.
func makesFunction(c *cursor.Cursor) bool {
	return c.Word(1) == "function" || c.Word(1) == "or" && c.Word(2) == "replace" && c.Word(3) == "function"
}

func createFunction(c *cursor.Cursor, parse ParseFunc) (syntax.Statement, error) {
	s := &syntax.CreateFunction{Base: c.Base()}
	text, err := withoutRowTypes(c)
	if err != nil {
		return nil, err
	}
	tree, err := pgparser.Parse(text)
	if err != nil {
		return nil, c.Src.GrammarError(err, s.From, s.To)
	}
	n := tree.Stmts[0].Stmt.GetCreateFunctionStmt()
	if n == nil {
		return nil, c.Expected("a function")
	}
	s.Replace = n.Replace
	for c.Index = 1; !c.Accept("function"); c.Index++ {
	}
	p := functionParser{c, s}
	if err := p.functionLanguage(n); err != nil {
		return nil, err
	}
	if err := p.newFunctionName(); err != nil {
		return nil, err
	}
	if err := p.functionArgs(n.Parameters); err != nil {
		return nil, err
	}
	if err := p.functionResult(n); err != nil {
		return nil, err
	}
	if err := p.functionOptions(n); err != nil {
		return nil, err
	}
	return s, p.functionBody(n, parse)
}

// newFunctionName parses the name of a new function or aggregate.
func (p functionParser) newFunctionName() (err error) {
	if p.function.Name, p.function.NameAt, err = clause.NewRelation(p.Cursor, "the function's name"); err != nil {
		return err
	}
	if err := syntax.CheckNameWithin(p.Src, p.function.NameAt, p.function.Name, syntax.MaxStoredName); err != nil {
		return err
	}
	if strings.HasPrefix(p.function.Name, syntax.TemporarySchema) {
		return p.Src.Unsupported(p.function.NameAt, "create a regular function, and drop it afterwards", "a temporary function is not supported")
	}
	return nil
}

// withoutRowTypes is the statement as PostgreSQL's grammar can read it, which has no types of rows but records.
func withoutRowTypes(c *cursor.Cursor) (string, error) {
	from := c.Start()
	text := []byte(c.Src.Text[from:c.End()])
	defer func(at int) { c.Index = at }(c.Index)
	for c.Index = 0; !c.Done(); c.Index++ {
		if !clause.BeginsRowType(c, c.Index) || c.Peek() == "row" && c.Tokens[c.Index+1].Kind == token.Open { // ROW(a, b), a value
			continue
		}
		at := c.Pos()
		if _, err := clause.TypeName(c); err != nil {
			return "", err
		}
		c.Index--
		for i := at - from; i < c.Tokens[c.Index].To-from; i++ {
			text[i] = ' '
		}
		copy(text[at-from:], "record")
	}
	return string(text), nil
}

// functionLanguage rejects an unsupported language before anything else of the function.
func (p functionParser) functionLanguage(n *pgquery.CreateFunctionStmt) error {
	language := ""
	if n.SqlBody != nil {
		language = "sql"
	}
	for _, o := range n.Options {
		if d := o.GetDefElem(); d.Defname == "language" {
			language = syntax.LowerASCII(d.Arg.GetString_().GetSval())
		}
	}
	switch language {
	case "sql":
		return nil
	case "javascript":
		if n.SqlBody != nil {
			return p.Src.Fail(p.Start(), "42P13", "write the body after AS", "inline SQL function body only valid for language SQL")
		}
		p.function.JavaScript = true
		return nil
	case "":
		return p.Src.Fail(p.Start(), "42P13", "add LANGUAGE SQL", "no language specified")
	}
	advice := adviceSQL
	if convert.LastName(n.ReturnType.GetNames()) == "trigger" {
		advice = adviceTrigger
	}
	return p.Src.Unsupported(p.Start(), advice, "a function in LANGUAGE %s is not supported", language)
}

// functionOptions parses what stands between the result and the body.
func (p functionParser) functionOptions(n *pgquery.CreateFunctionStmt) error {
	p.function.Volatility, p.function.Parallel = "volatile", "unsafe"
	p.function.OptionsAt = p.optionsEnd(n)
	for i, o := range n.Options {
		d := o.GetDefElem()
		at := p.function.From + int(d.Location)
		p.function.OptionsAt = min(p.function.OptionsAt, at)
		if slices.Contains([]string{"rows", "cost", "parallel", "leakproof"}, d.Defname) {
			p.Src.NoteIgnored(at, syntax.StateNotice, strings.ToUpper(d.Defname), "the planner examines the function's body instead")
		}
		switch d.Defname {
		case "language", "as", "rows":
		case "strict":
			p.function.Strict = d.Arg.GetBoolean().GetBoolval()
		case "volatility":
			p.function.Volatility = d.Arg.GetString_().GetSval()
		case "parallel":
			if p.function.Parallel = syntax.LowerASCII(d.Arg.GetString_().GetSval()); !slices.Contains([]string{"safe", "restricted", "unsafe"}, p.function.Parallel) {
				return p.Src.Fail(at, syntax.StateSyntax, "", `parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE`)
			}
		case "cost":
			if p.function.Cost = d.Arg.GetFloat().GetFval(); p.function.Cost == "" {
				p.function.Cost = syntax.Itoa(d.Arg.GetInteger().GetIval())
			}
			if strings.HasPrefix(p.function.Cost, "-") || strings.Trim(p.function.Cost, "0.") == "" {
				return p.Src.Fail(at, syntax.StateParameter, "", "COST must be positive")
			}
		case "leakproof":
			p.function.Leakproof = d.Arg.GetBoolean().GetBoolval()
		case "security", "set":
			if err := securityOption(p.Src, d, at, &p.function.FunctionSecurity); err != nil {
				return err
			}
			to := p.optionsEnd(n)
			if i+1 < len(n.Options) {
				to = p.function.From + int(n.Options[i+1].GetDefElem().Location)
			}
			p.function.SecurityAt = append(p.function.SecurityAt, syntax.Span{From: at, To: to})
		default:
			return p.Src.Unsupported(at, "omit it", "the function option %s is not supported", strings.ToUpper(d.Defname))
		}
	}
	return nil
}

// optionsEnd returns the position of RETURN or BEGIN ATOMIC, or else the end of the statement.
func (p functionParser) optionsEnd(n *pgquery.CreateFunctionStmt) int {
	for i := p.Index; n.SqlBody != nil && i < len(p.Tokens); i++ {
		if p.Word(i) == "return" || p.Word(i) == "begin" && p.Word(i+1) == "atomic" {
			return p.Tokens[i].From
		}
	}
	return p.End()
}

// securityOption applies an option SECURITY, SET or RESET at a position.
func securityOption(src *syntax.Source, d *pgquery.DefElem, at int, to *syntax.FunctionSecurity) error {
	if d.Defname == "security" {
		to.Definer = d.Arg.GetBoolean().GetBoolval()
		return nil
	}
	set := d.Arg.GetVariableSetStmt()
	switch {
	case set.GetKind() == pgquery.VariableSetKind_VAR_SET_CURRENT:
		return src.Unsupported(at, "list the schemas", "SET ... FROM CURRENT is not supported for a function")
	case set.GetKind() != pgquery.VariableSetKind_VAR_RESET_ALL && syntax.LowerASCII(set.GetName()) != "search_path":
		return src.Unsupported(at, "omit it; a function can set only search_path", "SET %s is not supported for a function", set.GetName())
	}
	to.SearchPath = nil
	for _, schema := range set.GetArgs() {
		to.SearchPath = append(to.SearchPath, schema.GetAConst().GetSval().GetSval())
	}
	return nil
}

// functionBody parses the query that the function is: a text, or what stands behind the options.
func (p functionParser) functionBody(n *pgquery.CreateFunctionStmt, parse ParseFunc) error {
	for _, o := range n.Options {
		if d := o.GetDefElem(); d.Defname == "as" {
			items := d.Arg.GetList().GetItems()
			if len(items) != 1 || n.SqlBody != nil {
				return p.Src.Fail(p.function.From+int(d.Location), "42P13", "", "only one AS item needed for language \"sql\"")
			}
			p.function.Written = items[0].GetString_().GetSval()
			if p.function.JavaScript {
				return setJavaScript(p.function, p.function.Written)
			}
			return ParseFunctionBody(p.function, parse, p.function.Written)
		}
	}
	if n.SqlBody == nil {
		return p.Src.Fail(p.function.From, "42P13", "add RETURN and the expression", "no function body specified")
	}
	for !p.Accept("return") && !p.Accept("begin", "atomic") {
		p.Index++
	}
	p.function.Atomic = true
	from, to := p.Tokens[p.Index-1].To, p.End()
	text := p.Src.Text[:to]
	p.function.Written = p.Src.Text[p.Tokens[p.Index-2].From:to]
	if p.Word(p.Index-1) == "return" {
		from = p.Tokens[p.Index-1].From
		p.function.Written = p.Src.Text[from:to]
		text = text[:from] + "SELECT" + text[from+len("RETURN"):]
	} else {
		to = p.Tokens[len(p.Tokens)-1].From // END
	}
	blank := []byte(text[:from]) // so that positions are those of the statement
	for i := range blank {
		if blank[i] != '\n' {
			blank[i] = ' '
		}
	}
	list, err := parse(string(blank) + text[from:to])
	if err != nil {
		return err
	}
	return setBody(p.function, list)
}

// ParseFunctionBody parses a text, and makes it the body of a function in LANGUAGE SQL.
func ParseFunctionBody(s *syntax.CreateFunction, parse ParseFunc, text string) error {
	list, err := parse(text)
	if err == nil {
		err = setBody(s, list)
	}
	return syntax.InFunction(s.Name, err)
}

func setBody(s *syntax.CreateFunction, list []syntax.Statement) error {
	if len(list) == 1 {
		if q, ok := list[0].(*syntax.Select); ok {
			s.Body, s.Reads, s.Calls = q, s.Aggregate == nil && !isExpression(q), q.Src.Calls()
			return nil
		}
	}
	if len(list) == 0 {
		return s.Src.Fail(s.NameAt, "42P13", "write RETURN and the expression", "return type mismatch in function declared to return %s", s.Result.TypeText())
	}
	return s.Src.Unsupported(s.NameAt, "run the other statements separately", "a function body must be a single SELECT")
}

// isExpression tells whether a function's body is an expression over nothing but its arguments.
func isExpression(s *syntax.Select) bool {
	queries := 0
	for i, c := 0, cursor.New(s.Src, s.Src.Tokens()); i < len(c.Tokens); i++ {
		if slices.Contains([]string{"select", "values", "table"}, c.Word(i)) {
			queries++
		}
	}
	if queries != 1 || len(s.With) > 0 || s.Set != nil || s.Given != nil || len(s.From) > 0 || s.Where != nil || len(s.GroupBy) > 0 || s.Having != nil || len(s.OrderBy) > 0 ||
		s.Limit != nil || s.Offset != nil || s.Lock != nil {
		return false
	}
	if s.Values != nil {
		return len(s.Values) == 1 && len(s.Values[0]) == 1
	}
	return len(s.Items) == 1 && !s.Distinct
}

// javaScriptName matches the argument names that can be parameters of a JavaScript function. The script's parser rejects reserved words.
var javaScriptName = regexp.MustCompile(`^[\pL_$][\pL\pN_$]*$`)

// setJavaScript makes text the body of a function in LANGUAGE javascript.
func setJavaScript(s *syntax.CreateFunction, text string) error {
	if s.Rows != nil {
		return s.Src.Unsupported(s.NameAt, "return an array, and call unnest() on the result", "a JavaScript function that returns a set is not supported")
	}
	for _, a := range s.Args {
		if a.Name != "" && !javaScriptName.MatchString(a.Name) {
			return s.Src.Fail(a.ColumnDef.At, "42P13", "use letters, digits and underscores", "argument name %q is not a valid JavaScript name", a.Name)
		}
	}
	s.Written = text
	return nil
}
