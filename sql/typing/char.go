package typing

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// A CHAR(n) is stored without trailing spaces. Where PostgreSQL would convert another text to CHAR, that text must lose them too.

// charOperands removes the trailing spaces of a constant or VARCHAR that is compared with a CHAR(n).
func (ty Typer) charOperands(name string, args []*tree.Node) []*tree.Node {
	if len(args) != 2 || !slices.Contains([]string{"eq", "ne", "distinct", "lt", "le", "gt", "ge"}, name) {
		return args
	}
	for i, n := range args {
		if ty.becomesChar(n) && ty.isChar(args[1-i]) {
			args = slices.Clone(args)
			args[i] = unpadded(n)
		}
	}
	return args
}

// CharElements is charOperands for x op ANY (array) and x op ALL (array).
func (ty Typer) CharElements(x, array *tree.Node) (_, _ *tree.Node, err error) {
	if x.Type != record.Text || array.Type.Elem() != record.Text || ty.keepsPadding() {
		return x, array, nil
	}
	kind, char := ty.elementKind(array), record.Declared{Kind: record.DeclaredChar, Size: record.MaxDeclaredLength}
	if kind == record.DeclaredChar && ty.becomesChar(x) {
		x = unpadded(x)
	}
	switch {
	case !ty.isChar(x) && kind != record.DeclaredChar:
	case array.Kind == plan.ExprConst:
		array = new(*array)
		_, err = char.Fit(nil, &array.Value)
	case kind == record.DeclaredVarchar, kind == record.DeclaredChar && array.Kind != plan.ExprCol:
		array, err = ty.Call("assign", array.Pos, []*tree.Node{array, tree.Text(char.String(), array.Pos)})
	}
	return x, array, err
}

// CharBranches takes a column of each branch of a set operation, before they are unified. The result is a CHAR if the first branch with a type
// is. CharBranches then removes the trailing spaces of the other one.
func (ty Typer) CharBranches(pair []*tree.Node) (_ []*tree.Node, char bool) {
	first := 0
	if pair[0].Type == record.Unknown {
		first = 1
	}
	if !ty.isChar(pair[first]) {
		return pair, false
	}
	if other := pair[1-first]; !ty.isChar(other) && (other.Type == record.Text || other.Type == record.Unknown && other.Kind == plan.ExprConst) {
		pair = slices.Clone(pair)
		pair[1-first] = unpadded(other)
	}
	return pair, true
}

// becomesChar reports whether a comparison with a CHAR(n) ignores the trailing spaces of n.
func (ty Typer) becomesChar(n *tree.Node) bool {
	if n.Kind == plan.ExprConst {
		return n.Type == record.Unknown || n.Type == record.Text
	}
	return ty.textKind(n) == record.DeclaredVarchar && !ty.keepsPadding()
}

// unpadded returns a text without its trailing spaces.
func unpadded(n *tree.Node) *tree.Node {
	if n.Kind != plan.ExprConst {
		return tree.Call("rtrim", record.Text, n.Pos, n)
	}
	n = new(*n)
	n.Value.Bytes = bytes.TrimRight(n.Value.Bytes, " ")
	return n
}

func (ty Typer) keepsPadding() bool { return ty.Analysis != nil && ty.Analysis.KeepsPadding }

func (ty Typer) isChar(n *tree.Node) bool { return ty.textKind(n) == record.DeclaredChar }

// textKind returns how a text is declared. Unlike ModifierOf, it ignores lengths, and constants among the results of CASE and COALESCE.
func (ty Typer) textKind(n *tree.Node) record.DeclaredKind {
	var from []*tree.Node
	switch {
	case n.Type != record.Text:
		return record.DeclaredNothing
	case n.TextKind != nil && !ty.keepsPadding():
		return *n.TextKind
	case n.Kind == plan.ExprCol && ty.Analysis != nil:
		if ty.Analysis.Cols.Of(n.Col).Char {
			return record.DeclaredChar
		}
		return ty.Analysis.Cols.Of(n.Col).Limit.Kind
	case n.Declared.Kind != record.DeclaredNothing, ty.keepsPadding():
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

// elementKind is textKind for the elements of an array. In ARRAY[...], the first one with a type decides.
func (ty Typer) elementKind(array *tree.Node) record.DeclaredKind {
	switch {
	case array.Kind == plan.ExprCol && ty.Analysis != nil:
		return ty.Analysis.Cols.Of(array.Col).Limit.Kind
	case array.Declared.Kind == record.DeclaredNothing && array.Kind == plan.ExprCall && array.Func == "array":
		if i := slices.IndexFunc(array.Args, func(n *tree.Node) bool { return n.Kind != plan.ExprConst || n.TextKind != nil }); i >= 0 {
			return ty.textKind(array.Args[i])
		}
	}
	return array.Declared.Kind
}
