package convert

import (
	"slices"
	"strconv"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

const (
	pathFormals  = "target path vars={} silent=false"
	clockFormals = "year month mday hour min sec"
)

// formals are the functions whose arguments have names, with what an argument is where it isn't given.
var formals = map[string]string{
	"make_interval": "years=0 months=0 weeks=0 days=0 hours=0 mins=0 secs=0",
	"make_date":     "year month day", "make_time": "hour min sec",
	"make_timestamp": clockFormals, "make_timestamptz": clockFormals + " timezone",
	"jsonb_set": "jsonb_in path replacement create_if_missing=true", "jsonb_insert": "jsonb_in path replacement insert_after=false",
	"jsonb_set_lax":     "jsonb_in path replacement create_if_missing=true null_value_treatment=use_json_null",
	"jsonb_path_exists": pathFormals, "jsonb_path_match": pathFormals, "jsonb_path_query": pathFormals,
	"jsonb_path_query_array": pathFormals, "jsonb_path_query_first": pathFormals,
	"jsonb_path_exists_tz": pathFormals, "jsonb_path_match_tz": pathFormals, "jsonb_path_query_tz": pathFormals,
	"jsonb_path_query_array_tz": pathFormals, "jsonb_path_query_first_tz": pathFormals,
}

// arguments converts the arguments of a function, in the order in which it declares them; a row of row_to_json and the like becomes
// an object.
func (c *converter) arguments(f *pgquery.FuncCall, name string) ([]syntax.Expr, error) {
	named := slices.ContainsFunc(f.Args, func(n *pgquery.Node) bool { return n.GetNamedArgExpr() != nil })
	switch {
	case named && formals[name] != "", name == "make_interval":
		return c.namedArguments(f, name)
	case f.FuncVariadic: // of ARRAY[...]: its elements
		last := len(f.Args) - 1
		array := f.Args[last].GetAArrayExpr()
		if array == nil {
			return nil, c.notVariadic(f, name)
		}
		return c.list(append(slices.Clone(f.Args[:last]), array.Elements...))
	case slices.Contains(syntax.WholeRow, name) && len(f.Args) == 1 && f.Args[0].GetRowExpr() != nil:
		row := f.Args[0].GetRowExpr()
		parts, err := c.list(row.Args)
		if err != nil {
			return nil, err
		}
		pos := syntax.At(c.at(row.Location))
		object := &syntax.Call{At: pos, Name: "jsonb_build_object"}
		for i, p := range parts {
			object.Args = append(object.Args, &syntax.Constant{At: pos, Kind: syntax.LitString, Text: "f" + strconv.Itoa(i+1)}, p)
		}
		return []syntax.Expr{object}, nil
	}
	return c.list(f.Args)
}

// namedArguments puts arguments like days => 5 where they belong, and values in the place of those before the last one that are left out;
// make_interval has no form with fewer.
func (c *converter) namedArguments(f *pgquery.FuncCall, name string) ([]syntax.Expr, error) {
	names := strings.Fields(formals[name])
	values := make([]string, len(names))
	for i := range names {
		names[i], values[i], _ = strings.Cut(names[i], "=")
	}
	out := make([]syntax.Expr, len(names))
	count := 0
	for i, a := range f.Args {
		if n := a.GetNamedArgExpr(); n != nil {
			if i = slices.Index(names, n.Name); i < 0 || out[i] != nil {
				return nil, c.src.Fail(c.at(n.Location), syntax.StateNoFunction, syntax.Suggest(n.Name, names), "%s has no parameter %q, or it is specified more than once", name, n.Name)
			}
			a = n.Arg
		}
		if i >= len(out) {
			return nil, c.src.Fail(c.at(f.Location), syntax.StateNoFunction, "", "%s takes at most %d arguments", name, len(out))
		}
		var err error
		if out[i], err = c.expr(a); err != nil {
			return nil, err
		}
		count = max(count, i+1)
	}
	if name == "make_interval" {
		count = len(names)
	}
	for i := range out[:count] {
		if out[i] != nil {
			continue
		}
		l := &syntax.Constant{At: syntax.At(c.at(f.Location)), Kind: syntax.LitString, Text: values[i]}
		switch l.Text {
		case "":
			return nil, c.src.Fail(l.Pos(), syntax.StateNoFunction, "", "%s needs an argument %q", name, names[i])
		case "0":
			l.Kind = syntax.LitNumber
		case "true", "false":
			l.Kind = syntax.LitBool
		}
		out[i] = l
	}
	return out[:count], nil
}

// variadic converts f(..., VARIADIC array) of an array that isn't written out, where a function does the same with arrays.
func (c *converter) variadic(f *pgquery.FuncCall, name string) (syntax.Expr, error) {
	args, err := c.list(f.Args)
	if err != nil {
		return nil, err
	}
	pos, last := syntax.At(c.at(f.Location)), args[len(args)-1]
	switch {
	case name == "concat" && len(args) == 1:
		return &syntax.Call{At: pos, Name: "array_to_string", Label: name, Args: []syntax.Expr{last, &syntax.Constant{At: pos, Kind: syntax.LitString}}}, nil
	case name == "concat_ws" && len(args) == 2:
		return &syntax.Call{At: pos, Name: "array_to_string", Label: name, Args: []syntax.Expr{last, args[0]}}, nil
	case (name == "jsonb_build_array" || name == "json_build_array") && len(args) == 1:
		return &syntax.Call{At: pos, Name: "to_jsonb", Label: name, Args: args}, nil
	case (name == "jsonb_extract_path" || name == "json_extract_path") && len(args) == 2:
		return &syntax.Call{At: pos, Name: "json_get_path", Label: name, Args: args, Syntax: true}, nil
	case (name == "jsonb_extract_path_text" || name == "json_extract_path_text") && len(args) == 2:
		return &syntax.Call{At: pos, Name: "json_get_path_text", Label: name, Args: args, Syntax: true}, nil
	}
	return nil, c.notVariadic(f, name)
}

func (c *converter) notVariadic(f *pgquery.FuncCall, name string) error {
	return c.src.Unsupported(c.at(f.Location), "write VARIADIC ARRAY[...], or the arguments one by one", "VARIADIC in a call of %s is supported only with an ARRAY[...] constructor", name)
}

// rowIsNull converts (a, b) IS NULL, and IS NOT NULL, which all of its columns must be.
func (c *converter) rowIsNull(n *pgquery.NullTest, row *pgquery.RowExpr) (syntax.Expr, error) {
	parts, err := c.list(row.Args)
	if err != nil {
		return nil, err
	}
	pos := syntax.At(c.at(n.Location))
	if len(parts) == 0 {
		return &syntax.Constant{At: pos, Kind: syntax.LitBool, Text: "true"}, nil // of all of none
	}
	for i, p := range parts {
		parts[i] = &syntax.IsTest{At: pos, Arg: p, What: syntax.IsNull, Not: n.Nulltesttype == pgquery.NullTestType_IS_NOT_NULL, Whole: true}
	}
	return syntax.Joined(pos, syntax.LogicAnd, parts), nil
}

// collate converts COLLATE of the collations that compare as everything does here.
func (c *converter) collate(n *pgquery.CollateClause) (syntax.Expr, error) {
	switch name := LastName(n.Collname); name {
	case "C", "POSIX", "ucs_basic", "default":
		return c.expr(n.Arg)
	default:
		return nil, c.src.Unsupported(c.at(n.Location), `text is compared bytewise, as with COLLATE "C"`, "COLLATE %q is not supported", name)
	}
}
