package typing

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// Values of an enum are texts. Where their order matters, the places of the labels stand for them: in comparisons, ORDER BY, min() and max(). So nothing
// behind the planner knows of enums, and a plan that has an order has the labels, to which none may come any more between or behind them.

// EnumOf returns the enum type of n or of its elements, or nil.
func (ty Typer) EnumOf(n *tree.Node) *record.Enum {
	if n.Type.Elem() != record.Text {
		return nil
	}
	if n.Declared.Enum != nil {
		return n.Declared.Enum
	}
	var like []*tree.Node
	switch {
	case n.Kind == plan.ExprCol && ty.Analysis != nil:
		return ty.Analysis.Cols.Of(n.Col).Limit.Enum
	case n.Kind == plan.ExprCase:
		like = results(n.Args)
	case n.Kind == plan.ExprCoal, n.Kind == plan.ExprCall && n.Func == "array_get":
		like = n.Args
	}
	for _, a := range like {
		if e := ty.EnumOf(a); e != nil {
			return e
		}
	}
	return nil
}

// EnumPosition returns an expression for the position of n among the labels of an enum, from 1.
func (ty Typer) EnumPosition(n *tree.Node, e *record.Enum) (*tree.Node, error) {
	return ty.Call("array_position", n.Pos, []*tree.Node{tree.Constant(e.Order(), n.Pos), n})
}

// LabelAt is the inverse of EnumPosition. It returns n if the enum is nil.
func (ty Typer) LabelAt(n *tree.Node, e *record.Enum) (*tree.Node, error) {
	if e == nil {
		return n, nil
	}
	out, err := ty.Call("array_get", n.Pos, []*tree.Node{tree.Constant(e.Order(), n.Pos), n})
	if err == nil {
		out.Declared = e.Declared()
	}
	return out, err
}

// CheckLabel rejects a literal that is not a label of the enum.
func (ty Typer) CheckLabel(n *tree.Node, e *record.Enum) error {
	if n.Kind != plan.ExprConst || n.Value.Null || n.Type != record.Unknown && n.Type != record.Text {
		return nil
	}
	v := n.Value
	if _, err := e.Declared().Fit(nil, &v); err != nil {
		return ty.Src.LiteralError(n.Pos, err)
	}
	return nil
}

// enumOperands makes what an operator compares the places of labels where it is an enum and their order matters.
func (ty Typer) enumOperands(name string, args []*tree.Node) ([]*tree.Node, error) {
	if !slices.Contains([]string{"eq", "ne", "distinct", "lt", "le", "gt", "ge"}, name) || len(args) != 2 || args[0].Type.IsArray() || args[1].Type.IsArray() {
		return args, nil
	}
	e := ty.EnumOf(args[0])
	if e == nil {
		e = ty.EnumOf(args[1])
	}
	if e == nil {
		return args, nil
	}
	out := slices.Clone(args)
	for i, n := range args {
		if err := ty.CheckLabel(n, e); err != nil {
			return nil, err
		}
		if name == "eq" || name == "ne" || name == "distinct" {
			continue
		}
		var err error
		if out[i], err = ty.EnumPosition(n, e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// SortKey returns the expression by which n is sorted: EnumPosition for an enum, and otherwise n.
func (ty Typer) SortKey(n *tree.Node) (*tree.Node, error) {
	if e := ty.EnumOf(n); e != nil && n.Type == record.Text {
		return ty.EnumPosition(n, e)
	}
	return n, nil
}
