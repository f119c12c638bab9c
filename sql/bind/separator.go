package bind

import (
	"slices"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// variesSeparator tells whether string_agg has a separator that may differ from row to row.
func variesSeparator(e *syntax.Call) bool {
	return e.Name == "string_agg" && len(e.Args) == 2 && !e.Distinct && e.Over == nil && !sameEverywhere(e.Args[1])
}

// sameEverywhere tells whether an expression is made of constants.
func sameEverywhere(e syntax.Expr) bool {
	switch e := e.(type) {
	case *syntax.Constant, *syntax.Parameter:
		return true
	case *syntax.CastTo:
		return sameEverywhere(e.Arg)
	case *syntax.Operator:
		return (e.Left == nil || sameEverywhere(e.Left)) && sameEverywhere(e.Right)
	case *syntax.Call:
		return !slices.ContainsFunc(e.Args, func(a syntax.Expr) bool { return !sameEverywhere(a) })
	}
	return false
}

// separated is string_agg whose separators stand in the rows: each before its text, and that of the first row is cut off. Rows that tie in ORDER BY are
// ordered by the text and the separator, so that both aggregates find the same first one.
func (b *Binder) separated(e *syntax.Call) (*tree.Node, error) {
	at := syntax.At(e.Pos())
	text, separator := e.Args[0], e.Args[1]
	bare := &syntax.Constant{At: at, Kind: syntax.LitString}
	separator = &syntax.Call{At: at, Name: "coalesce", Args: []syntax.Expr{separator, bare}, Syntax: true}
	order := append(slices.Clone(e.Order), syntax.OrderItem{Expr: text}, syntax.OrderItem{Expr: separator})
	there := syntax.Expr(&syntax.IsTest{At: at, Arg: text, What: syntax.IsNull, Not: true})
	if e.Filter != nil {
		there = &syntax.Logic{At: at, Op: syntax.LogicAnd, Args: []syntax.Expr{e.Filter, there}}
	}
	all := &syntax.Call{At: at, Name: "string_agg", Args: []syntax.Expr{&syntax.Operator{At: at, Op: "||", Left: separator, Right: text}, bare}, Order: order, Filter: there}
	first := &syntax.Call{At: at, Name: "first", Args: []syntax.Expr{separator}, Order: order, Filter: there}
	begin := &syntax.Operator{At: at, Op: "+", Left: &syntax.Call{At: at, Name: "length", Args: []syntax.Expr{first}}, Right: &syntax.Constant{At: at, Kind: syntax.LitNumber, Text: "1"}}
	return b.Bind(&syntax.Call{At: at, Name: "substr", Args: []syntax.Expr{all, begin}})
}
