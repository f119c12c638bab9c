package bind

import (
	"slices"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// hypotheticalSets are the aggregates that tell where a row would stand among those of the group: rank(5) WITHIN GROUP (ORDER BY x).
var hypotheticalSets = []string{"rank", "dense_rank", "percent_rank", "cume_dist"}

// hypothetical makes such an aggregate counts of the rows that stand before the one that is given.
func (b *Binder) hypothetical(e *syntax.Call) (*tree.Node, error) {
	if len(e.Args) != len(e.Order) || e.Distinct || e.Over != nil {
		return nil, b.src.Fail(e.Pos(), syntax.StateNoFunction, "give a value for each key: "+e.Name+"(5) WITHIN GROUP (ORDER BY x)",
			"%s WITHIN GROUP requires one argument for each ORDER BY key", e.Name)
	}
	at := syntax.At(e.Pos())
	keys := make([]syntax.Expr, len(e.Order))
	for i, o := range e.Order {
		keys[i] = o.Expr
	}
	number := func(text string) syntax.Expr { return &syntax.Constant{At: at, Kind: syntax.LitNumber, Text: text} }
	op := func(op string, left, right syntax.Expr) syntax.Expr {
		return &syntax.Operator{At: at, Op: op, Left: left, Right: right}
	}
	// The FILTER that the aggregate was given holds for each of the counts that stand for it.
	count := func(filter syntax.Expr) syntax.Expr {
		if e.Filter != nil && filter != nil {
			filter = &syntax.Logic{At: at, Op: syntax.LogicAnd, Args: []syntax.Expr{e.Filter, filter}}
		} else if filter == nil {
			filter = e.Filter
		}
		return &syntax.Call{At: at, Name: "count", Star: true, Filter: filter}
	}
	double := func(x syntax.Expr) syntax.Expr {
		return &syntax.CastTo{At: at, Arg: x, Type: record.Double, Name: "float8"}
	}
	var out syntax.Expr
	switch before := count(standsBefore(e, false)).(*syntax.Call); e.Name {
	case "rank":
		out = op("+", before, number("1"))
	case "dense_rank": // equal rows before it count once
		before.Star, before.Distinct, before.Row, before.Args = false, true, true, slices.Clone(keys)
		out = op("+", before, number("1"))
	case "percent_rank":
		all := count(nil)
		out = &syntax.CaseOf{At: at, Whens: []syntax.When{{Cond: op("=", all, number("0")), Then: double(number("0"))}}, Else: op("/", double(before), all)}
	case "cume_dist":
		out = op("/", double(op("+", count(standsBefore(e, true)), number("1"))), op("+", count(nil), number("1")))
	}
	return b.Bind(out)
}

// standsBefore is the condition that a row stands before the one that is given, or beside it: the first key that differs decides.
func standsBefore(e *syntax.Call, beside bool) syntax.Expr {
	at := syntax.At(e.Pos())
	truth := func(v bool) syntax.Expr {
		return &syntax.Constant{At: at, Kind: syntax.LitBool, Text: map[bool]string{true: "true", false: "false"}[v]}
	}
	first := &syntax.CaseOf{At: at, Else: truth(beside)}
	for i, o := range e.Order {
		less := "<"
		if o.Desc {
			less = ">"
		}
		first.Whens = append(first.Whens, syntax.When{
			Cond: &syntax.DistinctFrom{At: at, Left: o.Expr, Right: e.Args[i]},
			Then: &syntax.CaseOf{At: at, Whens: []syntax.When{
				{Cond: &syntax.IsTest{At: at, Arg: o.Expr, What: syntax.IsNull}, Then: truth(o.NullsFirst)},
				{Cond: &syntax.IsTest{At: at, Arg: e.Args[i], What: syntax.IsNull}, Then: truth(!o.NullsFirst)},
			}, Else: &syntax.Operator{At: at, Op: less, Left: o.Expr, Right: e.Args[i]}},
		})
	}
	return first
}
