package builtin

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// greatestLabel is greatest() and least() where an argument is an enum; done false: none is.
func greatestLabel(ty typing.Typer, e *syntax.Call, args []*tree.Node) (n *tree.Node, done bool, err error) {
	at := slices.IndexFunc(args, func(n *tree.Node) bool { return n.Type == record.Text && ty.EnumOf(n) != nil })
	if at < 0 {
		return nil, false, nil
	}
	enum, places := ty.EnumOf(args[at]), make([]*tree.Node, len(args))
	for i, n := range args {
		if err := ty.CheckLabel(n, enum); err != nil {
			return nil, true, err
		}
		if places[i], err = ty.EnumPosition(n, enum); err != nil {
			return nil, true, err
		}
	}
	if n, err = ty.Call(e.Name, e.Pos(), places); err == nil {
		n, err = ty.LabelAt(n, enum)
	}
	return n, true, err
}

// enumLabels is enum_range(), enum_first() and enum_last(), whose argument tells the enum.
func enumLabels(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	var enum *record.Enum
	for _, n := range args {
		if enum == nil {
			enum = ty.EnumOf(n)
		}
	}
	if enum == nil || len(args) > 1 && e.Name != "enum_range" || len(args) > 2 || len(enum.Labels) == 0 {
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "write "+e.Name+"(NULL::type)", "function %s requires an argument of an enum type", e.Name)
	}
	first, last := tree.BigInt(1, e.Pos()), tree.BigInt(int64(len(enum.Labels)), e.Pos())
	switch {
	case e.Name == "enum_first":
		return ty.LabelAt(first, enum)
	case e.Name == "enum_last":
		return ty.LabelAt(last, enum)
	case len(args) == 1:
		return tree.Constant(enum.Order(), e.Pos()), nil
	}
	ends := []*tree.Node{first, last}
	for i, n := range args {
		at, err := ty.EnumPosition(n, enum)
		if err != nil {
			return nil, err
		}
		ends[i] = tree.New(plan.ExprCoal, record.BigInt, e.Pos(), at, ends[i])
	}
	return ty.Call("array_slice", e.Pos(), []*tree.Node{tree.Constant(enum.Order(), e.Pos()), ends[0], ends[1]})
}
