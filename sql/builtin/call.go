package builtin

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// Call binds a scalar function that Polymorphic does not handle.
func Call(ty typing.Typer, e *syntax.Call, args []*tree.Node) (_ *tree.Node, err error) {
	if args, err = fromVector(ty, e.Name, e.Pos(), args); err != nil {
		return nil, err
	}
	if syntax.Populates(e.Name) == "record" {
		return populate(ty, e, args)
	}
	switch e.Name {
	case "substring":
		if len(args) == 3 && args[0].Type != record.Bytea && couldBeText(args[1]) && couldBeText(args[2]) {
			pattern, err := ty.Call("similar_to_escape", e.Pos(), args[1:])
			if err != nil {
				return nil, err
			}
			return substringOf(ty, e, []*tree.Node{args[0], pattern})
		}
		if len(args) == 2 && (args[1].Type == record.Text || args[1].Type == record.Unknown && args[1].Kind == plan.ExprConst) {
			return substringOf(ty, e, args)
		}
	case "coalesce":
		if e.Syntax {
			args, t, err := ty.Unify(args, "COALESCE")
			if err != nil {
				return nil, err
			}
			return tree.New(plan.ExprCoal, t, e.Pos(), args...), nil
		}
	case "nullif":
		if e.Syntax {
			return nullif(ty, e, args)
		}
	case "enum_range", "enum_first", "enum_last":
		return enumLabels(ty, e, args)
	case "greatest", "least":
		if n, done, err := greatestLabel(ty, e, args); done {
			return n, err
		}
		if args, _, err = ty.Unify(args, strings.ToUpper(e.Name)); err != nil {
			return nil, err
		}
	case "round":
		if len(args) == 2 && args[0].Type == record.Double {
			return roundDouble(ty, e, args[0], args[1])
		}
	case "l2_distance", "cosine_distance", "inner_product":
		if err := DistanceOperands(ty, args); err != nil {
			return nil, err
		}
	case "overlay":
		return overlay(ty, e, args)
	case "time_bucket":
		return timeBucket(ty, e, args)
	case "concat", "concat_ws":
		if err := allText(ty, args); err != nil {
			return nil, err
		}
	case "extract", "date_part", "date_trunc":
		if err := checkUnit(ty, e.Name, args); err != nil {
			return nil, err
		}
	}
	return ty.Call(e.Name, e.Pos(), args)
}

// roundDouble binds round(double precision, digits), which PostgreSQL does not have, as round(x::numeric, digits)::double precision.
func roundDouble(ty typing.Typer, e *syntax.Call, x, digits *tree.Node) (*tree.Node, error) {
	x, err := ty.Coerce(x, record.Numeric)
	if err != nil {
		return nil, err
	}
	if x, err = ty.Call(e.Name, e.Pos(), []*tree.Node{x, digits}); err != nil {
		return nil, err
	}
	return ty.Coerce(x, record.Double)
}

// nullif is CASE WHEN a = b THEN NULL ELSE a END, of the type that a has in a = b.
func nullif(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	eq, err := ty.Operator("eq", "=", e.Pos(), args)
	if err != nil {
		return nil, err
	}
	a := eq.Args[0]
	return tree.New(plan.ExprCase, a.Type, e.Pos(), eq, tree.Null(a.Type, e.Pos()), a), nil
}

// couldBeText tells whether n is a text, or a bare literal that isn't a number.
func couldBeText(n *tree.Node) bool {
	return n.Type == record.Text || n.Type == record.Unknown && n.Kind == plan.ExprConst && !n.Value.Null
}

// substringOf is substring(text FROM pattern): the first group of the match, or all of it where the pattern has none.
func substringOf(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	match, err := ty.Call("regexp_match", e.Pos(), args)
	if err != nil {
		return nil, err
	}
	return ty.Call("array_get", e.Pos(), []*tree.Node{match, tree.BigInt(1, e.Pos())})
}

// overlay(a PLACING b FROM c [FOR d]) is substr(a, 1, c-1) || b || substr(a, c+d), where d is b's length if not given.
func overlay(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	if len(args) > 0 && args[0].Type == record.Bytea {
		return ty.Call(e.Name, e.Pos(), args)
	}
	types := []record.Type{record.Text, record.Text, record.BigInt, record.BigInt}
	if len(args) != 3 && len(args) != 4 {
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "write overlay(text PLACING text FROM start FOR length)", "overlay takes 3 or 4 arguments, not %d", len(args))
	}
	for i := range args {
		if !tree.Implicit(args[i].Type, types[i]) {
			return nil, ty.Src.Fail(args[i].Pos, syntax.StateNoFunction, "", "argument %d of overlay must be of type %s, not %s", i+1, types[i], args[i].Type)
		}
		var err error
		if args[i], err = ty.Coerce(args[i], types[i]); err != nil {
			return nil, err
		}
	}
	var err error
	must := func(name string, args ...*tree.Node) *tree.Node {
		if err != nil {
			return nil
		}
		var n *tree.Node
		n, err = ty.Call(name, e.Pos(), args)
		return n
	}
	text, with, from := args[0], args[1], args[2]
	var length *tree.Node
	if len(args) == 4 {
		length = args[3]
	} else {
		length = must("length", with)
	}
	one := tree.BigInt(1, e.Pos())
	head := must("substr", text, one, must("sub", from, one))
	tail := must("substr", text, must("add", from, length))
	out := must("concat_op", must("concat_op", head, with), tail)
	return out, err
}

// allText casts the arguments of concat, which takes anything, to text.
func allText(ty typing.Typer, args []*tree.Node) error {
	for i := range args {
		var err error
		boolean := args[i].Type == record.Boolean
		if args[i].Type == record.Inet { // likewise: a cast has the length of each prefix
			if args[i], err = ty.Call("abbrev", args[i].Pos, args[i:i+1]); err != nil {
				return err
			}
		}
		if args[i], err = ty.Coerce(args[i], record.Text); err != nil {
			return err
		}
		if boolean { // t or f, as it is printed: not true or false, as it is cast
			if args[i], err = ty.Call("left", args[i].Pos, []*tree.Node{args[i], tree.BigInt(1, args[i].Pos)}); err != nil {
				return err
			}
		}
	}
	return nil
}

var (
	truncUnits = []string{
		"microseconds", "milliseconds", "second", "minute", "hour", "day", "week", "month", "quarter", "year", "decade", "century", "millennium",
	}
	partUnits = append(slices.Clone(truncUnits), "dow", "isodow", "doy", "isoyear", "epoch", "julian", "timezone", "timezone_hour", "timezone_minute")
	// unitAliases are PostgreSQL's other spellings of units.
	unitAliases = map[string]string{
		"microsecond": "microseconds", "us": "microseconds", "usec": "microseconds", "usecs": "microseconds", "useconds": "microseconds",
		"millisecond": "milliseconds", "ms": "milliseconds", "msec": "milliseconds", "msecs": "milliseconds", "mseconds": "milliseconds",
		"s": "second", "sec": "second", "secs": "second", "seconds": "second",
		"m": "minute", "min": "minute", "mins": "minute", "minutes": "minute",
		"h": "hour", "hr": "hour", "hrs": "hour", "hours": "hour", "d": "day", "days": "day", "w": "week", "weeks": "week",
		"mon": "month", "mons": "month", "months": "month", "qtr": "quarter", "y": "year", "yr": "year", "yrs": "year", "years": "year",
		"dec": "decade", "decs": "decade", "decades": "decade", "c": "century", "cent": "century", "centuries": "century",
		"mil": "millennium", "mils": "millennium", "millennia": "millennium",
	}
)

// checkUnit refuses an unknown unit where it is a literal, and gives known ones their full name.
func checkUnit(ty typing.Typer, name string, args []*tree.Node) error {
	if len(args) == 0 || args[0].Kind != plan.ExprConst || args[0].Value.Null || args[0].Type != record.Unknown && args[0].Type != record.Text {
		return nil
	}
	units := partUnits
	if name == "date_trunc" {
		units = truncUnits
	}
	unit := strings.ToLower(string(args[0].Value.Bytes))
	if full, ok := unitAliases[unit]; ok {
		unit = full
	}
	if !slices.Contains(units, unit) {
		return ty.Src.Fail(args[0].Pos, syntax.StateParameter, syntax.Suggest(unit, units), "unknown unit %q of %s", unit, name)
	}
	args[0] = tree.Text(unit, args[0].Pos)
	return nil
}
