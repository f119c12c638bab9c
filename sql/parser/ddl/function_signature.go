package ddl

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// functionArgs parses the arguments in parentheses. PostgreSQL's parser tells which of them have names.
func (p functionParser) functionArgs(params []*pgquery.Node) error {
	if err := p.Require(token.Open, `"(" and the arguments`); err != nil {
		return err
	}
	list, err := argumentTypes(p.Cursor, params)
	if err != nil {
		return err
	}
	if len(list) > syntax.MaxFunctionArgs {
		return p.Src.Fail(p.function.NameAt, "54023", "", "functions cannot have more than %d arguments", syntax.MaxFunctionArgs)
	}
	for i, a := range list {
		if a.Name != "" && slices.ContainsFunc(list[:i], func(o syntax.FunctionArg) bool { return o.Name == a.Name }) {
			return p.Src.Fail(a.ColumnDef.At, "42P13", "", "parameter name %q used more than once", a.Name)
		}
		if i > 0 && a.Default == nil && list[i-1].Default != nil {
			return p.Src.Fail(a.ColumnDef.At, "42P13", "", "input parameters after one with a default value must also have defaults")
		}
	}
	p.function.Args = list
	return nil
}

// argumentTypes parses arguments up to ")".
func argumentTypes(c *cursor.Cursor, params []*pgquery.Node) (out []syntax.FunctionArg, err error) {
	for i := 0; !c.AcceptToken(token.Close); i++ {
		if i > 0 {
			if err := c.Require(token.Comma, `"," or ")"`); err != nil {
				return nil, err
			}
		}
		if i >= len(params) {
			return nil, c.Expected(`")"`)
		}
		p := params[i].GetFunctionParameter()
		at := c.Pos()
		switch p.Mode {
		case pgquery.FunctionParameterMode_FUNC_PARAM_VARIADIC:
			return nil, c.Src.Unsupported(at, "use an array parameter", "VARIADIC is not supported in user-defined functions")
		case pgquery.FunctionParameterMode_FUNC_PARAM_TABLE: // those of RETURNS TABLE stand behind the others
			return nil, c.Expected(`")"`)
		case pgquery.FunctionParameterMode_FUNC_PARAM_OUT, pgquery.FunctionParameterMode_FUNC_PARAM_INOUT:
			return nil, c.Src.Unsupported(at, "use RETURNS with a type; for several values, use STRUCT<a BIGINT, b TEXT>", "an OUT argument is not supported")
		}
		var a syntax.FunctionArg
		c.Accept("in")
		if p.Name != "" {
			a.Name = p.Name
			c.Index++
		}
		c.Accept("in")
		if a.ColumnDef, err = declaredType(c, a.Name, at); err != nil {
			return nil, err
		}
		if a.Identity != 0 {
			return nil, c.Src.Fail(at, syntax.StateNoObject, "", "type serial does not exist")
		}
		if a.Type == record.Unknown && a.Of != nil && strings.HasPrefix(a.Of.Name, "any") {
			return nil, c.Src.Unsupported(at, "create a function for each type", "an argument of the pseudo-type %s is not supported", a.Of.Name)
		}
		span, err := argumentDefault(c)
		if err != nil {
			return nil, err
		}
		if span != (syntax.Span{}) {
			if a.Default, err = convert.Expression(c.Src, span, "a default value"); err != nil {
				return nil, err
			}
			a.DefaultText, a.At = c.Src.Stored(span.From, span.To), c.Src
		}
		out = append(out, a)
	}
	return out, nil
}

// argumentDefault parses DEFAULT expression, or = expression, and returns where that stands; nowhere: there is none.
func argumentDefault(c *cursor.Cursor) (syntax.Span, error) {
	if !c.Accept("default") && !(!c.Done() && c.Text(c.Index) == "=" && c.AcceptToken(c.Tokens[c.Index].Kind)) {
		return syntax.Span{}, nil
	}
	from, open := c.Pos(), 0
	for ; !c.Done(); c.Index++ {
		switch t := c.Tokens[c.Index].Kind; {
		case open == 0 && (t == token.Comma || t == token.Close):
			return syntax.Span{From: from, To: c.Tokens[c.Index-1].To}, nil
		case t == token.Open, c.Text(c.Index) == "[":
			open++
		case t == token.Close, c.Text(c.Index) == "]":
			open--
		}
	}
	return syntax.Span{}, c.Expected(`")"`)
}

// functionResult parses RETURNS type.
func (p functionParser) functionResult(n *pgquery.CreateFunctionStmt) (err error) {
	at := p.Pos()
	if n.ReturnType == nil || !p.Accept("returns") {
		return p.Src.Fail(at, "42P13", "add RETURNS and the type", "function result type must be specified")
	}
	switch word := p.Peek(); {
	case p.Accept("table"):
		return p.functionColumns()
	case word == "trigger" || word == "event_trigger":
		return p.Src.Unsupported(at, adviceTrigger, "trigger functions are not supported")
	case word == "void":
		return p.Src.Unsupported(at, "run the statements in the block separately", "functions that return void are not supported")
	}
	set := p.Accept("setof")
	p.function.Result, err = declaredType(p.Cursor, "", at)
	if set {
		p.function.Rows = []syntax.ColumnDef{p.function.Result}
	}
	if err == nil && p.function.Result.Of != nil && strings.HasPrefix(p.function.Result.Of.Name, "any") {
		return p.Src.Unsupported(at, "create a function for each type", "a result of the pseudo-type %s is not supported", p.function.Result.Of.Name)
	}
	return err
}

// functionColumns parses (column type, ...) of RETURNS TABLE. The first column's type stands for the result's.
func (p functionParser) functionColumns() error {
	if err := p.Require(token.Open, `"(" and the columns`); err != nil {
		return err
	}
	for {
		name, at, err := p.Identifier("a column's name")
		if err != nil {
			return err
		}
		if slices.ContainsFunc(p.function.Rows, func(o syntax.ColumnDef) bool { return o.Name == name }) || slices.ContainsFunc(p.function.Args, func(o syntax.FunctionArg) bool { return o.Name == name }) {
			return p.Src.Fail(at, "42P13", "", "parameter name %q used more than once", name)
		}
		col, err := declaredType(p.Cursor, name, at)
		if err != nil {
			return err
		}
		p.function.Rows = append(p.function.Rows, col)
		if p.AcceptToken(token.Close) {
			p.function.Result = p.function.Rows[0]
			return nil
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}
