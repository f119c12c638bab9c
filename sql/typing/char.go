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
	if x.Type != record.Text || array.Type.Elem() != record.Text {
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

// charAlternatives converts the texts to CHAR that CASE, COALESCE or a similar construct unifies.
func (ty Typer) charAlternatives(nodes []*tree.Node) []*tree.Node {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		if !ty.isChar(n) && (n.Type == record.Text || n.Kind == plan.ExprConst) {
			nodes[i] = unpadded(n)
			nodes[i].TextKind = new(record.DeclaredChar)
		}
	}
	return nodes
}

// charArrayArguments removes the trailing spaces of the texts that a function searches in an array of CHAR, or adds to it.
func (ty Typer) charArrayArguments(name string, args []*tree.Node) []*tree.Node {
	if len(args) < 2 || args[0].Type.Elem() != record.Text || ty.elementKind(args[0]) != record.DeclaredChar ||
		!slices.Contains([]string{"array_position", "array_positions", "array_remove", "array_replace", "array_append"}, name) {
		return args
	}
	for i := 1; i < len(args); i++ {
		if args[i].Type == record.Text && !ty.isChar(args[i]) {
			args[i] = unpadded(args[i])
		}
	}
	return args
}

// becomesChar reports whether a comparison with a CHAR(n) ignores the trailing spaces of n.
func (ty Typer) becomesChar(n *tree.Node) bool {
	if n.Kind == plan.ExprConst {
		return n.Type == record.Unknown || n.Type == record.Text
	}
	return ty.textKind(n) == record.DeclaredVarchar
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

func (ty Typer) isChar(n *tree.Node) bool { return ty.textKind(n) == record.DeclaredChar }

// textKind returns how a text is declared. Unlike ModifierOf, it ignores lengths.
func (ty Typer) textKind(n *tree.Node) record.DeclaredKind {
	switch {
	case n.Type != record.Text:
		return record.DeclaredNothing
	case n.TextKind != nil:
		return *n.TextKind
	case n.Kind == plan.ExprCol && ty.Analysis != nil:
		if ty.Analysis.Cols.Of(n.Col).Char {
			return record.DeclaredChar
		}
		return ty.Analysis.Cols.Of(n.Col).Limit.Kind
	case n.Declared.Kind != record.DeclaredNothing:
	case n.Kind == plan.ExprCase:
		return ty.caseKind(results(n.Args))
	case n.Kind == plan.ExprCoal, n.Kind == plan.ExprCall && (n.Func == "greatest" || n.Func == "least"):
		return ty.firstKind(n.Args)
	}
	return n.Declared.Kind
}

// firstKind returns the textKind of the first node that is not an untyped literal, which decides for all of them.
func (ty Typer) firstKind(nodes []*tree.Node) record.DeclaredKind {
	if i := slices.IndexFunc(nodes, func(n *tree.Node) bool { return n.Kind != plan.ExprConst || n.TextKind != nil }); i >= 0 {
		return ty.textKind(nodes[i])
	}
	return record.DeclaredNothing
}

// caseKind is firstKind for the results of CASE. As in PostgreSQL, ELSE is considered first.
func (ty Typer) caseKind(results []*tree.Node) record.DeclaredKind {
	return ty.firstKind(slices.Concat(results[len(results)-1:], results))
}

// elementKind is textKind for the elements of an array.
func (ty Typer) elementKind(array *tree.Node) record.DeclaredKind {
	switch {
	case array.Kind == plan.ExprCol && ty.Analysis != nil:
		return ty.Analysis.Cols.Of(array.Col).Limit.Kind
	case array.Declared.Kind == record.DeclaredNothing && array.Kind == plan.ExprCall && array.Func == "array":
		return ty.firstKind(array.Args)
	}
	return array.Declared.Kind
}
