package typing

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/plan/jsonpath"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Operator resolves an operator and coerces its operands. name is its function in package plan, and op is its symbol.
func (ty Typer) Operator(name, op string, pos int, args []*tree.Node) (*tree.Node, error) {
	ty.ShareWidth(args)
	args, err := ty.enumOperands(name, args)
	if err != nil {
		return nil, err
	}
	args = ty.realOperands(ty.charOperands(name, args))
	f, err := tree.Resolve(name, args)
	if err == tree.Ambiguous {
		return nil, ty.Src.Fail(pos, syntax.StateAmbiguousFunc, "add a cast", "operator %s is ambiguous", operatorText(op, args))
	}
	if err != nil {
		return nil, ty.UnknownOperator(op, pos, args)
	}
	return ty.build(f, pos, args)
}

// UnknownOperator returns the error for an operator that does not accept the types of its operands.
func (ty Typer) UnknownOperator(op string, pos int, args []*tree.Node) error {
	advice := "add a cast"
	if strings.HasPrefix(op, "->") || strings.HasPrefix(op, "#>") || op == "@>" {
		if args[0].Type == record.Bytea {
			advice = "cast the bytes to JSONB, value::jsonb"
		}
	}
	if op == "&&" && args[0].Type == record.Geometry {
		advice = "use ST_Intersects"
	}
	return ty.Src.Fail(pos, syntax.StateNoFunction, advice, "operator does not exist: %s", operatorText(op, args))
}

// operatorText writes an operator with its operands' types.
func operatorText(op string, args []*tree.Node) string {
	if len(args) == 2 {
		return args[0].Type.String() + " " + op + " " + args[1].Type.String()
	}
	return op + " " + args[0].Type.String()
}

// build calls f with args, each coerced to what f takes.
func (ty Typer) build(f *plan.Function, pos int, args []*tree.Node) (*tree.Node, error) {
	if len(args) > 1 && (f.Args[0].Elem() == record.Row || tree.ArgType(f, 1).Elem() == record.Row) {
		args = slices.Clone(args)
		if err := ty.alike(args, func(i int) bool { return tree.ArgType(f, i).Elem() == record.Row }); err != nil {
			return nil, err
		}
	}
	out := make([]*tree.Node, len(args))
	for i, a := range args {
		var err error
		if out[i], err = ty.Coerce(a, tree.ArgType(f, i)); err != nil {
			return nil, err
		}
	}
	out = ty.charArrayArguments(f.Name, out)
	if strings.HasPrefix(f.Name, "jsonb_path_") || strings.HasPrefix(f.Name, "json_path_") {
		if err := ty.CheckJSONPath(out[1]); err != nil {
			return nil, err
		}
	}
	n := tree.New(plan.ExprCall, f.Result, pos, out...)
	n.Func = f.Name
	return n, nil
}

// CheckJSONPath rejects a constant that is not a valid SQL/JSON path.
func (ty Typer) CheckJSONPath(path *tree.Node) error {
	if path.Kind != plan.ExprConst || path.Value.Null {
		return nil
	}
	if _, err := jsonpath.Parse(string(path.Value.Bytes)); err != nil {
		return ty.Src.LiteralError(path.Pos, err)
	}
	return nil
}

// Call resolves the overload of a function of package plan, and coerces its arguments.
func (ty Typer) Call(name string, pos int, args []*tree.Node) (*tree.Node, error) {
	real := name
	if a, ok := functionAliases[name]; ok {
		real = a
	}
	if name == "log" && len(args) == 2 {
		real = name // of any base
	}
	f, err := tree.Resolve(real, args)
	if err == nil {
		return ty.build(f, pos, args)
	}
	types := make([]string, len(args))
	for i, a := range args {
		types[i] = a.Type.String()
	}
	signature := name + "(" + strings.Join(types, ", ") + ")"
	if err == tree.Ambiguous {
		return nil, ty.Src.Fail(pos, syntax.StateAmbiguousFunc, "add a cast", "function %s is ambiguous", signature)
	}
	hint := syntax.Suggest(name, functionNames())
	if instead := syntax.OtherFunctions[name]; instead != "" {
		hint = "write " + instead
	} else if overloads := plan.Overloads(real); len(overloads) > 0 {
		hint = "the candidates are " + describeOverloads(overloads)
	} else if strings.HasPrefix(name, "st_") {
		return nil, ty.Src.Unsupported(pos, cmp.Or(otherSpatialFunctions[name], hint), "the spatial function %s is not supported", name)
	}
	return nil, ty.Src.Fail(pos, syntax.StateNoFunction, hint, "function %s does not exist", signature)
}

// describeOverloads lists at most four signatures.
func describeOverloads(all []plan.Function) string {
	var out []string
	for i := range all {
		if len(out) == 4 {
			out = append(out, "...")
			break
		}
		out = append(out, all[i].Signature())
	}
	return strings.Join(out, ", ")
}
