package typing

import (
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Integers are computed in 64 bits and floating-point numbers in double precision, whatever they were declared as. PostgreSQL's clients tell
// them apart by their size all the same, so that an expression has a width besides its type: what PostgreSQL calls it. It is sure where all values
// have room; what isn't, such as the sum of two INTEGER, is BIGINT in views and tables. Only what an ad-hoc query shows is called by PostgreSQL's
// name then, and a value without room is an error on its way to the client, as it is there.

// WidthOfType returns the width of a type name. ok is false unless it names an integer or floating-point type.
func WidthOfType(name string) (kind record.DeclaredKind, ok bool) {
	switch kind = syntax.DeclaredKinds[name]; kind {
	case record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal:
		return kind, true
	}
	t := syntax.TypeNames[name]
	return record.DeclaredNothing, t == record.BigInt || t == record.Double
}

// integers are the functions whose BIGINT is an INTEGER in PostgreSQL's catalog.
var integers = []string{
	"ascii", "bit_length", "octet_length", "length", "strpos", "get_bit", "get_byte", "min_scale", "scale", "jsonb_array_length", "regexp_count", "regexp_instr",
	"width_bucket", "masklen", "family", "st_srid", "st_npoints", "numnode", "array_length", "cardinality", "array_lower", "array_upper", "array_ndims", "array_position", "array_positions",
}

// likeArguments are the functions whose result is as wide as their arguments, and of how many of these; 0: of all.
var likeArguments = map[string]int{
	"abs": 1, "neg": 1, "mod": 0, "div": 0, "div_trunc": 0, "bit_and": 0, "bit_or": 0, "bit_xor": 0, "bit_not": 1, "gcd": 0, "shift_right": 1, "greatest": 0, "least": 0,
	"array": 0, "array_get": 1, "array_set": 1, "array_slice": 1, "array_append": 0, "array_prepend": 0, "array_cat": 0, "concat_op": 0, "array_remove": 1, "array_replace": 1,
	"array_fill": 1, "trim_array": 1,
}

// Width returns the sure width of a number or of an array's elements. record.DeclaredNothing means the full width of the type.
func (ty Typer) Width(n *tree.Node) record.DeclaredKind { return ty.WidthOf(n, true) }

// WidthOf is Width if sure is set. Otherwise it returns the width that PostgreSQL would report.
func (ty Typer) WidthOf(n *tree.Node, sure bool) record.DeclaredKind {
	switch n.Type.Elem() {
	case record.BigInt:
		if kind := ty.widthOfNumber(n, sure); kind != record.DeclaredNothing && !n.Type.IsArray() {
			return elementKind(kind)
		} else if kind != record.DeclaredNothing {
			return kind
		}
	case record.Double:
		return ty.widthOfNumber(n, sure)
	case record.Numeric:
		if whole, sums := ty.isWhole(n); !sure && whole && sums {
			return record.DeclaredInteger
		}
	case record.Text:
		if ty.Analysis != nil && ty.Analysis.Systems {
			if kind := ty.widthOfNumber(n, sure); kind.OfCatalog() {
				return kind
			}
		}
	}
	return record.DeclaredNothing
}

// isWhole tells whether n is a sum of INTEGER, or made of such sums and whole constants without division: sums says that there is one. PostgreSQL calls
// it BIGINT.
func (ty Typer) isWhole(n *tree.Node) (whole, sums bool) {
	args := n.Args
	switch n.Kind {
	case plan.ExprCol:
		is := n.Type == record.Numeric && ty.Analysis != nil && ty.Analysis.Cols.Of(n.Col).Shown == record.DeclaredInteger
		return is, is
	case plan.ExprConst:
		return n.Value.Null || n.Type == record.Numeric && !strings.Contains(string(record.AppendTextValue(nil, n.Value)), "."), false
	case plan.ExprCoal:
	case plan.ExprCase:
		args = results(args)
	case plan.ExprCall:
		if !slices.Contains([]string{"add", "sub", "neg", "abs"}, n.Func) {
			return false, false
		}
	default:
		return false, false
	}
	for _, arg := range args {
		is, has := ty.isWhole(arg)
		if !is {
			return false, false
		}
		sums = sums || has
	}
	return true, sums
}

// widthOfNumber is WidthOfType for numbers, and what columns of PostgreSQL's catalog have.
func (ty Typer) widthOfNumber(n *tree.Node, sure bool) record.DeclaredKind {
	if n.Kind != plan.ExprCol && n.Declared.Kind != record.DeclaredNothing { // of a literal, a cast, a field
		return n.Declared.Kind
	}
	switch n.Kind {
	case ExprParameter:
		if !sure && ty.Analysis != nil && ty.Params != nil {
			return ty.Params.limits[n.Col].Kind
		}
	case plan.ExprCol:
		if ty.Analysis == nil {
			return record.DeclaredNothing
		}
		info := ty.Analysis.Cols.Of(n.Col)
		switch {
		case info.Limit.Kind != record.DeclaredNothing && info.Limit.Kind.Type() == n.Type.Elem():
			return info.Limit.Kind
		case !sure:
			return info.Shown
		}
		return record.DeclaredNothing
	case plan.ExprCase:
		return ty.Widest(results(n.Args), sure)
	case plan.ExprCoal:
		return ty.Widest(n.Args, sure)
	case plan.ExprCall:
		return ty.widthOfCall(n, sure)
	}
	return record.DeclaredNothing
}

// results are those of CASE among its arguments: condition, result, ..., else.
func results(args []*tree.Node) []*tree.Node {
	var out []*tree.Node
	for i := 1; i < len(args); i += 2 {
		out = append(out, args[i])
	}
	return append(out, args[len(args)-1])
}

func (ty Typer) widthOfCall(n *tree.Node, sure bool) record.DeclaredKind {
	if n.Type == record.Text && n.Func != "array_get" {
		return record.DeclaredNothing
	}
	if slices.Contains(integers, n.Func) || n.Func == "sub" && n.Args[0].Type == record.Date {
		return record.DeclaredInteger
	}
	switch n.Func {
	case "ts_rank", "ts_rank_cd":
		return record.DeclaredReal
	case "add", "sub", "mul":
		if !sure {
			return ty.Widest(n.Args, false)
		}
		if v, ok := literalValue(n); ok && int64(int32(v)) == v {
			return record.DeclaredInteger
		}
	}
	count, ok := likeArguments[n.Func]
	if !ok {
		return record.DeclaredNothing
	}
	if count == 0 {
		count = len(n.Args)
	}
	return ty.Widest(n.Args[:count], sure)
}

// Widest returns the narrowest width that holds the values of all nodes. It ignores NULL.
func (ty Typer) Widest(nodes []*tree.Node, sure bool) record.DeclaredKind {
	rank := func(kind record.DeclaredKind) int {
		return slices.Index([]record.DeclaredKind{record.DeclaredSmallint, record.DeclaredInteger, record.DeclaredReal, record.DeclaredNothing}, kind)
	}
	out, found := record.DeclaredNothing, false
	if ty.Analysis != nil && ty.Analysis.Systems {
		if kind := ty.catalogKind(nodes, sure); kind != record.DeclaredNothing {
			return kind
		}
	}
	for _, n := range nodes {
		if n.Kind == plan.ExprConst && n.Value.Null && n.Declared.Kind == record.DeclaredNothing {
			continue
		}
		if kind := ty.WidthOf(n, sure); !found || rank(kind) > rank(out) {
			out, found = kind, true
		}
	}
	return out
}

// literalValue computes a sum, difference or product of literals.
func literalValue(n *tree.Node) (int64, bool) {
	if n.Kind == plan.ExprConst {
		return n.Value.Int, n.Declared.Kind == record.DeclaredInteger && !n.Value.Null
	}
	if n.Kind != plan.ExprCall || len(n.Args) != 2 {
		return 0, false
	}
	x, ok := literalValue(n.Args[0])
	y, also := literalValue(n.Args[1])
	if !ok || !also || max(x, -x, y, -y) > math.MaxInt32 {
		return 0, false
	}
	switch n.Func { // of two numbers of 32 bits each, which can't overflow
	case "add":
		return x + y, true
	case "sub":
		return x - y, true
	case "mul":
		return x * y, true
	}
	return 0, false
}

// ToWidth casts n to a width of its own type. A value that does not fit is an error (22003).
func (ty Typer) ToWidth(n *tree.Node, kind record.DeclaredKind) (*tree.Node, error) {
	declared := record.Declared{Kind: kind}
	have := ty.Width(n)
	switch {
	case n.Kind == ExprParameter:
		ty.DeclareParameter(n, declared)
		return tree.WithWidth(n, kind), nil
	case n.Kind == plan.ExprConst:
		v := n.Value
		if _, err := declared.Fit(nil, &v); err != nil {
			return nil, ty.Src.LiteralError(n.Pos, err)
		}
		return tree.WithWidth(tree.Constant(v, n.Pos), kind), nil
	case have == kind:
		return n, nil
	case kind == record.DeclaredNothing || have != record.DeclaredNothing && declared.Holds(record.Declared{Kind: have}):
		return tree.WithWidth(tree.New(plan.ExprCast, n.Type, n.Pos, n), kind), nil // which the plan does without
	}
	out, err := ty.Call("assign", n.Pos, []*tree.Node{n, tree.Text(declared.String(), n.Pos)})
	if err != nil {
		return nil, err
	}
	return tree.WithWidth(out, kind), nil
}

// WidthOfAggregate is WidthOf for the result of an aggregate.
func (ty Typer) WidthOfAggregate(agg *tree.Aggregate, sure bool) record.DeclaredKind {
	switch agg.Func {
	case plan.AggMin, plan.AggMax, plan.AggFirst, plan.AggLast, plan.AggMode, plan.AggPercentileDisc, plan.AggArrayAgg, plan.AggBitAnd, plan.AggBitOr, plan.AggBitXor:
		return ty.WidthOf(agg.Arg, sure)
	case plan.AggUser:
		if tree.IsNumber(agg.Type.Elem()) {
			return agg.Fold.Result.Declared.Kind
		}
	case plan.AggSum:
		switch {
		case sure:
		case agg.Type == record.Double:
			return ty.WidthOf(agg.Arg, sure)
		case agg.Type == record.Numeric && agg.Arg.Type == record.BigInt && ty.WidthOf(agg.Arg, sure) != record.DeclaredNothing:
			return record.DeclaredInteger // as isWhole has it
		}
	}
	return record.DeclaredNothing
}

// WidthOfWindow is the width of a window function's result.
func (ty Typer) WidthOfWindow(o *tree.OverCall, sure bool) record.DeclaredKind {
	switch {
	case o.Agg != nil:
		return ty.WidthOfAggregate(o.Agg, sure)
	case o.Name == "ntile":
		return record.DeclaredInteger
	case len(o.Args) > 0 && o.Args[0].Type == o.Type:
		return ty.Widest(o.Args, sure)
	}
	return record.DeclaredNothing
}

// WidthOfRows is the width of the i-th column of a set-returning function.
func (ty Typer) WidthOfRows(u *tree.UnnestRel, i int, sure bool) record.DeclaredKind {
	switch u.Func {
	case "generate_series":
		return ty.Widest(u.Args[:2], sure)
	case "unnest":
		return elementKind(ty.WidthOf(u.Args[i], sure))
	case "generate_subscripts":
		return record.DeclaredInteger
	}
	return record.DeclaredNothing
}

// IsCatalogVector reports whether a kind is int2vector or oidvector, whose subscripts start at 0.
func IsCatalogVector(kind record.DeclaredKind) bool {
	return kind == record.DeclaredInt2vector || kind == record.DeclaredOIDvector
}

// catalogKind is the type of PostgreSQL's catalog that all of nodes have, but for constants.
func (ty Typer) catalogKind(nodes []*tree.Node, sure bool) record.DeclaredKind {
	out := record.DeclaredNothing
	for _, n := range nodes {
		if n.Kind == plan.ExprConst && !n.Declared.Kind.OfCatalog() {
			continue
		}
		kind := ty.WidthOf(n, sure)
		if !kind.OfCatalog() || out != record.DeclaredNothing && kind != out {
			return record.DeclaredNothing
		}
		out = kind
	}
	return out
}

// elementKind is the type of one of the elements of a vector.
func elementKind(kind record.DeclaredKind) record.DeclaredKind {
	switch kind {
	case record.DeclaredInt2vector:
		return record.DeclaredSmallint
	case record.DeclaredOIDvector:
		return record.DeclaredOID
	}
	return kind
}

// realOperands reads an untyped literal or parameter beside a REAL as a REAL, as PostgreSQL does.
func (ty Typer) realOperands(args []*tree.Node) []*tree.Node {
	for i, n := range args {
		if len(args) != 2 || n.Kind != plan.ExprConst || n.Type != record.Unknown || n.Value.Null || args[1-i].Type != record.Double || ty.Width(args[1-i]) != record.DeclaredReal {
			continue
		}
		// The usual coercion reports a literal that is no number.
		if v, err := record.ParseText(record.Double, string(n.Value.Bytes)); err == nil {
			if _, err = (record.Declared{Kind: record.DeclaredReal}).Fit(nil, &v); err == nil {
				args = slices.Clone(args)
				args[i] = tree.WithWidth(tree.Constant(v, n.Pos), record.DeclaredReal)
			}
		}
	}
	return args
}
