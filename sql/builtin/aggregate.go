package builtin

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// DistinctRowArguments returns the arguments for count(DISTINCT (a, b)). A row with NULL fields counts, so each column becomes a NULL flag and a value
// that is never NULL.
func DistinctRowArguments(ty typing.Typer, cols []*tree.Node) ([]*tree.Node, error) {
	var out []*tree.Node
	for _, n := range cols {
		n, err := ty.OrText(n)
		if err != nil {
			return nil, err
		}
		any, err := syntax.ParseLiteral(ty.Src, n.Pos, n.Type, anyValue(n.Type))
		if err != nil {
			return nil, err
		}
		out = append(out, tree.IsNull(n), tree.New(plan.ExprCoal, n.Type, n.Pos, n, tree.Constant(any, n.Pos)))
	}
	return out, nil
}

// anyValue is some value of a type, as text.
func anyValue(t record.Type) string {
	switch t {
	case record.Text, record.TSVector, record.TSQuery:
		return ""
	case record.Bytea:
		return `\x`
	case record.TimestampTZ, record.Timestamp, record.Date:
		return "2000-01-01"
	case record.Time:
		return "00:00"
	case record.UUID:
		return "00000000-0000-0000-0000-000000000000"
	case record.Inet, record.CIDR:
		return "0.0.0.0"
	case record.MACAddr:
		return "000000000000"
	case record.Geometry:
		return "POINT EMPTY"
	}
	if t.IsArray() {
		return "{}"
	}
	return "0"
}

// Fraction returns the value of a percentile's argument, which must be a constant from 0 to 1.
func Fraction(ty typing.Typer, e *syntax.Call, n *tree.Node) (record.Value, error) {
	if tree.Implicit(n.Type, record.Double) {
		var err error
		if n, err = ty.Coerce(n, record.Double); err != nil {
			return record.Value{}, err
		}
	}
	if n = ty.Fold(n, record.Value{Type: record.Double}); n.Kind != plan.ExprConst || n.Type != record.Double || n.Value.Null {
		return record.Value{}, ty.Src.Unsupported(n.Pos, "write a number", "the fraction argument of %s must be a constant", e.Name)
	}
	if !(n.Value.Float >= 0 && n.Value.Float <= 1) {
		return record.Value{}, ty.Src.Fail(n.Pos, syntax.StateOutOfRange, "", "the fraction argument of %s must be between 0 and 1", e.Name)
	}
	return n.Value, nil
}

// AggregateOptions moves the separator, fraction or sort key of an aggregate into agg, and returns the arguments that are aggregated.
func AggregateOptions(ty typing.Typer, e *syntax.Call, agg *tree.Aggregate, args []*tree.Node) ([]*tree.Node, error) {
	if e.Within {
		return args, nil
	}
	need := func(n int) error {
		if len(args) != n {
			return ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "", "%s takes %d argument(s), not %d", e.Name, n, len(args))
		}
		return nil
	}
	switch e.Name {
	case "median":
		agg.Consts = []record.Value{{Type: record.Double, Float: 0.5}}
	case "approx_percentile":
		if err := need(2); err != nil {
			return nil, err
		}
		f, err := Fraction(ty, e, args[1])
		agg.Consts = []record.Value{f}
		return args[:1], err
	case "string_agg":
		if err := need(2); err != nil {
			return nil, err
		}
		t := args[0].Type
		if t == record.Unknown {
			t = record.Text
		}
		if !tree.Implicit(args[1].Type, t) {
			return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "", "function string_agg(%s, %s) does not exist", args[0].Type, args[1].Type)
		}
		sep, err := ty.Coerce(args[1], t)
		if err != nil {
			return nil, err
		}
		if sep = ty.Fold(sep, record.Value{Type: t}); sep.Kind != plan.ExprConst {
			return nil, ty.Src.Unsupported(sep.Pos, "use the same separator for all rows", "the separator of string_agg must be a constant")
		}
		agg.Consts = []record.Value{sep.Value}
		return args[:1], nil
	case "any_value":
		if err := need(1); err != nil {
			return nil, err
		}
		agg.Filter = tree.Not(tree.IsNull(args[0]))
	case "first", "last", "min_by", "max_by":
		if len(args) == 1 && (e.Name == "first" || e.Name == "last") { // by their ORDER BY; first(x, y) is TimescaleDB's min_by(x, y)
			return args, nil
		}
		if err := need(2); err != nil {
			return nil, err
		}
		by, err := ty.OrText(args[1])
		if err != nil {
			return nil, err
		}
		agg.Order = []tree.OrderNode{{Node: by}}
		agg.Filter = tree.Not(tree.IsNull(by))
		return args[:1], nil
	}
	return args, nil
}
