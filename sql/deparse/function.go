package deparse

import (
	"strings"

	"github.com/millrace/millrace/sql/syntax"
)

// FunctionArguments returns the argument list of a function as PostgreSQL writes it. Without defaults, the list identifies the function in ALTER and
// DROP.
func FunctionArguments(f *syntax.Function, defaults bool) string {
	args := make([]string, len(f.Args))
	for i, a := range f.Args {
		if args[i] = shownType(&a.ColumnDef); a.Name != "" {
			args[i] = syntax.NameText(a.Name) + " " + args[i]
		}
		if defaults && a.DefaultText != "" {
			args[i] += " DEFAULT " + a.DefaultText
		}
	}
	return strings.Join(args, ", ")
}

// FunctionResult returns the text after RETURNS in a function's definition.
func FunctionResult(f *syntax.Function) string {
	switch {
	case f.Rows == nil:
		return shownType(&f.Result)
	case f.Rows[0].Name == "":
		return "SETOF " + shownType(&f.Result)
	}
	columns := make([]string, len(f.Rows))
	for i := range f.Rows {
		columns[i] = syntax.NameText(f.Rows[i].Name) + " " + shownType(&f.Rows[i])
	}
	return "TABLE(" + strings.Join(columns, ", ") + ")"
}

// longTypes are the types that PostgreSQL writes out.
var longTypes = map[string]string{"timestamptz": "timestamp with time zone", "timestamp": "timestamp without time zone", "time": "time without time zone"}

// shownType is a type as it can be written.
func shownType(c *syntax.ColumnDef) string {
	name, array := strings.CutSuffix(c.TypeText(), "[]")
	if c.User == nil {
		if long := longTypes[name]; long != "" {
			name = long
		}
		if array {
			name += "[]"
		}
		return name
	}
	if schema, bare, ok := strings.Cut(name, "."); ok {
		name = syntax.NameText(schema) + "." + syntax.NameText(bare)
	} else {
		name = syntax.NameText(name)
	}
	if array {
		name += "[]"
	}
	return name
}

// FunctionDefinition returns the statement that creates a function, in the format of pg_get_functiondef.
func FunctionDefinition(schema, name string, f *syntax.Function) string {
	if f.Aggregate != nil {
		return aggregateDefinition(syntax.NameText(schema)+"."+syntax.NameText(name), f)
	}
	var out strings.Builder
	out.WriteString("CREATE OR REPLACE FUNCTION " + syntax.NameText(schema) + "." + syntax.NameText(name) + "(" + FunctionArguments(f, true) + ")\n RETURNS " + FunctionResult(f) + "\n LANGUAGE " + FunctionLanguage(f) + "\n")
	var options []string
	if f.Volatility != "volatile" {
		options = append(options, strings.ToUpper(f.Volatility))
	}
	if f.Parallel != "unsafe" {
		options = append(options, "PARALLEL "+strings.ToUpper(f.Parallel))
	}
	if f.Strict {
		options = append(options, "STRICT")
	}
	if f.Definer {
		options = append(options, "SECURITY DEFINER")
	}
	if f.Leakproof {
		options = append(options, "LEAKPROOF")
	}
	if f.Cost != "" {
		options = append(options, "COST "+f.Cost)
	}
	if len(options) > 0 {
		out.WriteString(" " + strings.Join(options, " ") + "\n")
	}
	if f.SearchPath != nil {
		out.WriteString(" SET search_path TO " + f.PathText() + "\n")
	}
	if f.Atomic {
		return out.String() + f.Written + "\n"
	}
	quote := "$function$"
	for strings.Contains(f.Written, quote) {
		quote = quote[:len(quote)-1] + "x$"
	}
	return out.String() + "AS " + quote + f.Written + quote + "\n"
}

// FunctionLanguage returns the name of a function's language.
func FunctionLanguage(f *syntax.Function) string {
	if f.JavaScript {
		return "javascript"
	}
	return "sql"
}

func aggregateDefinition(name string, f *syntax.Function) string {
	// The body has the functions' names with their schemas.
	function := func(item int) string {
		call := f.Body.Items[item].Expr.(*syntax.Call)
		if schema, ok := strings.CutSuffix(call.Made, "."+call.Name); ok {
			return syntax.NameText(schema) + "." + syntax.NameText(call.Name)
		}
		return syntax.NameText(call.Name)
	}
	options := []string{"SFUNC = " + function(0), "STYPE = " + shownType(&f.Aggregate.State)}
	if init := f.Aggregate.Init; init != nil {
		options = append(options, "INITCOND = '"+strings.ReplaceAll(*init, "'", "''")+"'")
	}
	if f.Aggregate.Final != "" {
		options = append(options, "FINALFUNC = "+function(1))
	}
	return "CREATE OR REPLACE AGGREGATE " + name + "(" + FunctionArguments(f, false) + ") (" + strings.Join(options, ", ") + ")\n"
}
