package typing

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// MaxParameters bounds the parameters of a statement.
const MaxParameters = 1 << 15

// Parameters holds either the values of $1, $2 and so on, or the types that have been inferred for them so far.
type Parameters struct {
	values []record.Value
	open   bool // values are yet to come; types are found out
	types  []record.Type
	seen   map[int]bool
	limits map[int]record.Declared // what a parameter's column was declared as, where clients tell the sizes of numbers apart
}

// ShareWidth gives an open parameter among two operands the width of the other operand, unless that is a constant.
func (ty Typer) ShareWidth(args []*tree.Node) {
	if len(args) != 2 {
		return
	}
	for i, n := range args {
		if other := args[1-i]; other.Kind != plan.ExprConst {
			ty.DeclareParameter(n, record.Declared{Kind: ty.Width(other)})
		}
	}
}

// DeclareParameter gives n the width of a declaration, if n is a parameter whose type is still open.
func (ty Typer) DeclareParameter(n *tree.Node, limit record.Declared) {
	if n.Kind != ExprParameter || ty.Params.types[n.Col] != record.Unknown {
		return
	}
	switch limit.Kind {
	case record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal, record.DeclaredOID:
		if ty.Params.limits == nil {
			ty.Params.limits = map[int]record.Declared{}
		}
		ty.Params.limits[n.Col] = limit
	}
}

// OpenParameters returns parameters without values, whose types binding infers. given has the types that the client declared; record.Unknown leaves one
// open.
func OpenParameters(given []record.Type) *Parameters {
	return &Parameters{open: true, types: append([]record.Type(nil), given...)}
}

// ParametersOf returns the parameter values of a statement.
func ParametersOf(s syntax.Base) *Parameters { return &Parameters{values: s.Params} }

// ExprParameter is the kind of node for a parameter without a value. Its Col is the parameter's number, from 0.
const ExprParameter plan.ExprKind = "param"

// Fold evaluates an expression that must be constant; the caller checks that the result is. It returns placeholder if the expression has a parameter
// without a value. Fold requires Analysis.
func (ty Typer) Fold(n *tree.Node, placeholder record.Value) *tree.Node {
	if tree.Contains(n, func(n *tree.Node) bool { return n.Kind == ExprParameter }) {
		return tree.Constant(placeholder, n.Pos)
	}
	if ty.Analysis == nil { // as in VALUES and DEFAULT
		return new(tree.Analysis).Simplifier().Of(tree.FoldNegative(n))
	}
	return ty.Analysis.Simplifier().Of(tree.FoldNegative(n))
}

// Parameter returns the node of $n: its value, or an ExprParameter.
func (ty Typer) Parameter(e *syntax.Parameter) (*tree.Node, error) {
	ps, i := ty.Params, e.Number-1
	switch {
	case i < 0 || i >= MaxParameters:
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoParameter, "", "there is no parameter $%d", e.Number)
	case ps != nil && ps.open:
		for len(ps.types) <= i {
			ps.types = append(ps.types, record.Unknown)
		}
		if ps.seen == nil {
			ps.seen = map[int]bool{}
		}
		ps.seen[i] = true
		return &tree.Node{Kind: ExprParameter, Type: ps.types[i], Col: i, Pos: e.Pos(), Size: 1}, nil
	case ps == nil || i >= len(ps.values):
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoParameter, "write the value in the statement, or pass it as a parameter", "there is no parameter $%d", e.Number)
	}
	return tree.Constant(ps.values[i], e.Pos()), nil
}

// inferParameter gives an open parameter the type that its place asks for; the first place decides.
func (ty Typer) inferParameter(n *tree.Node, t record.Type) *tree.Node {
	if ty.Params.types[n.Col] == record.Unknown {
		ty.Params.types[n.Col] = t
	}
	typed := *n
	typed.Type = ty.Params.types[n.Col]
	return &typed
}

// Inferred returns the types of open parameters after binding. An unconstrained parameter is TEXT, and an unused one is an error (42P18).
func (ps *Parameters) Inferred(src *syntax.Source) (out record.Schema, err error) {
	for i, t := range ps.types {
		if t == record.Unknown {
			if !ps.seen[i] {
				return nil, src.Fail(0, syntax.StateIndeterminate, "number the parameters consecutively from $1", "could not determine the type of parameter $%d, because the statement does not use it", i+1)
			}
			t = record.Text
		}
		f := record.Field{Type: t}
		if limit := ps.limits[i]; limit.Kind.Type() == t.Elem() {
			f.Declared = limit
		}
		out = append(out, f)
	}
	return out, nil
}
