package builtin

import (
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Functions that take arguments of any type, or fewer than they have, are brought into the form that the table of functions has.

// Polymorphic binds a function that accepts arguments of any type. done is false if the call is not of such a function.
func Polymorphic(ty typing.Typer, e *syntax.Call, args []*tree.Node) (n *tree.Node, done bool, err error) {
	switch e.Name {
	case "num_nulls", "num_nonnulls":
		n, err = countNulls(ty, e, args)
	case "to_jsonb", "to_json", "row_to_json", "array_to_json":
		n, err = toJSON(ty, e, args)
	case "jsonb_build_array", "json_build_array", "jsonb_build_object", "json_build_object", "json_array_absent", "json_object_absent":
		n, err = BuildJSON(ty, e, args)
	case "is_json":
		n, err = isJSON(ty, e, args)
	case "format":
		if len(args) == 0 {
			return nil, false, nil
		}
		if err = allText(ty, args[1:]); err == nil {
			n, err = ty.Call(e.Name, e.Pos(), args)
		}
	case "quote_literal", "quote_nullable":
		for i := range args {
			if args[i], err = ty.Coerce(args[i], record.Text); err != nil {
				return nil, true, err
			}
		}
		n, err = ty.Call(e.Name, e.Pos(), args)
	case "overlaps":
		n, err = overlaps(ty, e, args)
	case "pg_typeof":
		if len(args) != 1 {
			return nil, false, nil
		}
		n = tree.Constant(record.Value{Type: record.Text, Bytes: []byte(typeOf(ty, args[0]))}, e.Pos())
	case "age":
		if len(args) != 1 || ty.WidthOf(args[0], false) == record.DeclaredXID {
			return nil, false, nil
		}
		n, err = ageOf(ty, e, args[0])
	case "jsonb_set_lax":
		if len(args) == 3 {
			args = append(args, tree.Boolean(true, e.Pos()))
		}
		if len(args) == 4 {
			args = append(args, tree.Text("use_json_null", e.Pos()))
		}
		n, err = ty.Call(e.Name, e.Pos(), args)
	case "jsonb_concat":
		for i := range args {
			if args[i].Type == record.Unknown {
				if args[i], err = ty.Coerce(args[i], record.JSONB); err != nil {
					return nil, true, err
				}
			}
		}
		n, err = ty.Call("concat_op", e.Pos(), args)
	case "array_get", "array_slice":
		if len(args) == 0 || args[0].Type != record.JSONB {
			return nil, false, nil
		}
		if e.Name == "array_slice" {
			return nil, true, ty.Src.Unsupported(e.Pos(), "use -> and jsonb_array_elements", "slices of jsonb are not supported")
		}
		n = args[0]
		for _, key := range args[1:] {
			if n, err = jsonSubscript(ty, e, n, key); err != nil {
				return nil, true, err
			}
		}
	default:
		return nil, false, nil
	}
	return n, true, err
}

// jsonSubscript is j['a'] and j[0], a step of #>: 0 is the first element of an array, and of an object the field "0".
func jsonSubscript(ty typing.Typer, e *syntax.Call, j, key *tree.Node) (*tree.Node, error) {
	key, err := JSONKey(ty, key)
	if err != nil {
		return nil, err
	}
	path, err := ty.Call("array", key.Pos, []*tree.Node{key})
	if err != nil {
		return nil, err
	}
	return ty.Call("json_get_path", e.Pos(), []*tree.Node{j, path})
}

// JSONKey converts a subscript of a JSONB to an element of a path.
func JSONKey(ty typing.Typer, key *tree.Node) (*tree.Node, error) {
	if key.Type != record.Unknown && key.Type != record.Text && key.Type != record.BigInt {
		return nil, ty.Src.Fail(key.Pos, syntax.StateMismatch, "", "a jsonb subscript cannot be of type %s", key.Type)
	}
	return ty.Coerce(key, record.Text)
}

// countNulls is num_nulls and num_nonnulls: a sum of CASE WHEN x IS NULL THEN 1 ELSE 0 END.
func countNulls(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	var sum *tree.Node
	one, zero := tree.BigInt(1, e.Pos()), tree.BigInt(0, e.Pos())
	if e.Name == "num_nonnulls" {
		one, zero = zero, one
	}
	for _, a := range args {
		a, err := ty.OrText(a)
		if err != nil {
			return nil, err
		}
		n := tree.New(plan.ExprCase, record.BigInt, e.Pos(), tree.IsNull(a), one, zero)
		if sum == nil {
			sum = n
		} else if sum, err = ty.Operator("add", "+", e.Pos(), []*tree.Node{sum, n}); err != nil {
			return nil, err
		}
	}
	if sum == nil {
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "give an argument, such as count(*)", "function %s() does not exist", e.Name)
	}
	return tree.WithWidth(sum, record.DeclaredInteger), nil
}

// toJSON is to_jsonb of a value; JSON is JSONB here, which has one form.
func toJSON(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	if (e.Name == "array_to_json" || e.Name == "row_to_json") && len(args) == 2 { // the second one asks for line feeds
		out, err := toJSON(ty, &syntax.Call{At: e.At, Name: e.Name}, args[:1])
		if err != nil {
			return nil, err
		}
		pretty, err := ty.ToBoolean(args[1], e.Name)
		if err != nil {
			return nil, err
		}
		return tree.New(plan.ExprCase, record.JSONB, e.Pos(), tree.IsNull(pretty), tree.Null(record.JSONB, e.Pos()), out), nil
	}
	if len(args) == 1 {
		switch t := args[0].Type; {
		case t == record.Unknown && args[0].Kind == plan.ExprConst:
			return nil, ty.Src.Fail(args[0].Pos, syntax.StateMismatch, "add a cast: 'x'::text", "could not determine polymorphic type because input has type unknown")
		case e.Name == "array_to_json" && !t.IsArray(), e.Name == "row_to_json" && t != record.JSONB && t != record.Row:
			return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "use to_jsonb", "function %s(%s) does not exist", e.Name, t)
		}
		return ty.ToJSON(args[0], e.Pos())
	}
	return ty.Call("to_jsonb", e.Pos(), args)
}

// BuildJSON binds jsonb_build_array or jsonb_build_object, and converts each argument to JSONB.
func BuildJSON(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	object := strings.Contains(e.Name, "_object")
	if len(args) == 0 {
		text := "[]"
		if object {
			text = "{}"
		}
		return tree.Constant(record.Value{Type: record.JSONB, Bytes: []byte(text)}, e.Pos()), nil
	}
	out := make([]*tree.Node, len(args))
	for i, a := range args {
		a, err := ty.OrText(a)
		if err != nil {
			return nil, err
		}
		if object && i%2 == 0 && (a.Type == record.JSONB || a.Type == record.Row || a.Type.IsArray()) {
			return nil, ty.Src.Fail(a.Pos, syntax.StateParameter, "add ->> or a cast", "key value must be scalar, not array, composite, or json")
		}
		if a.Type != record.JSONB {
			if a, err = ty.ToJSON(a, a.Pos); err != nil {
				return nil, err
			}
		}
		out[i] = a
	}
	return ty.Call(strings.Replace(e.Name, "json_build", "jsonb_build", 1), e.Pos(), out)
}

// overlaps adds the lengths of (start, length) to their starts.
func overlaps(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	for i := 1; i < len(args); i += 2 {
		if args[i].Type == record.IntervalT {
			end, err := ty.Operator("add", "+", e.Pos(), []*tree.Node{args[i-1], args[i]})
			if err != nil {
				return nil, err
			}
			args[i] = end
		}
	}
	return ty.Call(e.Name, e.Pos(), args)
}

// ageOf is age(x), which counts from midnight today.
func ageOf(ty typing.Typer, e *syntax.Call, arg *tree.Node) (*tree.Node, error) {
	now := tree.New(plan.ExprNow, record.TimestampTZ, e.Pos())
	today := tree.New(plan.ExprCast, record.Date, e.Pos(), now)
	return ty.Call(e.Name, e.Pos(), []*tree.Node{today, arg})
}

// typeOf is the name that PostgreSQL gives an expression's type, and of a column the one that it was declared with.
func typeOf(ty typing.Typer, n *tree.Node) string {
	if kind := ty.Width(n); kind != record.DeclaredNothing {
		name := record.Declared{Kind: kind}.String()
		if n.Type.IsArray() {
			name += "[]"
		}
		return name
	}
	if ty.Analysis != nil {
		switch d := ty.ModifierOf(n); d.Kind {
		case record.DeclaredVarchar, record.DeclaredChar:
			d.Size = 0
			if n.Type.IsArray() {
				return d.String() + "[]"
			}
			return d.String()
		}
	}
	names := map[record.Type]string{record.Unknown: "unknown", record.TimestampTZ: "timestamp with time zone", record.Timestamp: "timestamp without time zone", record.Time: "time without time zone"}
	if name, ok := names[n.Type]; ok {
		return name
	}
	if name, ok := names[n.Type.Elem()]; ok && n.Type.IsArray() {
		return name + "[]"
	}
	return n.Type.String()
}

// isJSON is x IS JSON, of a text or of jsonb, which always is JSON of some kind.
func isJSON(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	arg, err := ty.OrText(args[0])
	if err != nil {
		return nil, err
	}
	if arg.Type != record.Text && arg.Type != record.JSONB {
		return nil, ty.Src.Fail(arg.Pos, syntax.StateMismatch, "it applies to TEXT and JSONB values", "cannot use type %s in IS JSON predicate", arg.Type)
	}
	if arg, err = ty.Coerce(arg, record.Text); err != nil {
		return nil, err
	}
	return ty.Call(e.Name, e.Pos(), []*tree.Node{arg, args[1]})
}
