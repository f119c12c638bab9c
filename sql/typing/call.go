package typing

import (
	"bytes"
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
	args = ty.charOperands(name, args)
	f, err := tree.Resolve(name, args)
	if err == tree.Ambiguous {
		return nil, ty.Src.Fail(pos, syntax.StateAmbiguousFunc, "add a cast", "operator %s is ambiguous", operatorText(op, args))
	}
	if err != nil {
		return nil, ty.UnknownOperator(op, pos, args)
	}
	return ty.build(f, pos, args)
}

// charOperands removes the trailing spaces of a constant or VARCHAR that is compared with a CHAR(n), which is stored without them.
func (ty Typer) charOperands(name string, args []*tree.Node) []*tree.Node {
	if len(args) != 2 || !slices.Contains([]string{"eq", "ne", "distinct", "lt", "le", "gt", "ge"}, name) {
		return args
	}
	for i, n := range args {
		if n.Kind != plan.ExprConst && ty.textKind(n) == record.DeclaredVarchar && ty.isChar(args[1-i]) {
			args = slices.Clone(args)
			args[i] = tree.Call("rtrim", record.Text, n.Pos, n)
		}
		if n.Kind != plan.ExprConst || n.Type != record.Unknown && n.Type != record.Text || !bytes.HasSuffix(n.Value.Bytes, []byte(" ")) || !ty.isChar(args[1-i]) {
			continue
		}
		v := n.Value
		v.Bytes = bytes.TrimRight(v.Bytes, " ")
		args = slices.Clone(args)
		args[i] = tree.Constant(v, n.Pos)
	}
	return args
}

func (ty Typer) isChar(n *tree.Node) bool { return ty.textKind(n) == record.DeclaredChar }

// textKind returns how a text is declared. Unlike ModifierOf, it ignores lengths, and constants among the results of CASE and COALESCE.
func (ty Typer) textKind(n *tree.Node) record.DeclaredKind {
	var from []*tree.Node
	switch {
	case n.Type != record.Text:
		return record.DeclaredNothing
	case n.TextKind != nil:
		return *n.TextKind
	case n.Kind == plan.ExprCol && ty.Analysis != nil:
		return ty.Analysis.Cols.Of(n.Col).Limit.Kind
	case n.Declared.Kind != record.DeclaredNothing:
	case n.Kind == plan.ExprCase:
		from = results(n.Args)
	case n.Kind == plan.ExprCoal, n.Kind == plan.ExprCall && (n.Func == "greatest" || n.Func == "least"):
		from = n.Args
	}
	kind, first := n.Declared.Kind, true
	for _, arg := range from {
		if arg.Kind == plan.ExprConst && !bytes.HasSuffix(arg.Value.Bytes, []byte(" ")) {
			continue
		}
		next := ty.textKind(arg)
		if !first && next != kind {
			return record.DeclaredNothing
		}
		kind, first = next, false
	}
	return kind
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
