package typing

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A cast to NUMERIC(10, 2), VARCHAR(5) or TIMESTAMP(0) makes values that a column so declared holds. As in PostgreSQL the type keeps the modifier on its way into
// the columns of views and of tables made by a query, unless something is computed with it.

// HasModifier reports whether a declaration is of a type that takes modifiers, such as VARCHAR(5).
func HasModifier(d record.Declared) bool {
	switch d.Kind {
	case record.DeclaredVarchar, record.DeclaredChar, record.DeclaredNumeric, record.DeclaredTimestamp, record.DeclaredTimestampTZ, record.DeclaredTime, record.DeclaredGeometry:
		return true
	}
	return false
}

// CastModifier returns the declaration that a cast gives its result, or the zero value.
func CastModifier(e *syntax.CastTo) record.Declared {
	if e.Elems.Kind != record.DeclaredNothing {
		return e.Elems
	}
	d := record.Declared{Kind: syntax.DeclaredKinds[e.Name]}
	if e.Name == "bpchar" {
		d.Kind = record.DeclaredChar
	}
	if !HasModifier(d) || len(e.Mods) == 0 && d.Kind != record.DeclaredVarchar || e.Type.IsArray() {
		return record.Declared{}
	}
	if len(e.Mods) > 0 {
		d.Size = e.Mods[0]
	}
	if d.Kind == record.DeclaredNumeric && len(e.Mods) > 1 {
		d.Scale = e.Mods[1]
	}
	if e.Type.IsInstant() || e.Type == record.Time { // PostgreSQL takes what is more than 6 for 6
		d.Size = min(d.Size, 6)
	}
	return d
}

// WithModifier returns a copy of n with a declaration that has a modifier. It does not change columns and parameters.
func WithModifier(n *tree.Node, d record.Declared) *tree.Node {
	if !HasModifier(d) || n.Kind == plan.ExprCol || n.Kind == ExprParameter {
		return n
	}
	out := *n
	out.Declared = d
	return &out
}

// ModifierOf returns the declaration with a modifier that all values of n share, or the zero value.
func (ty Typer) ModifierOf(n *tree.Node) record.Declared {
	var from []*tree.Node
	switch {
	case n.Kind == plan.ExprCol:
		if d := ty.Analysis.Cols.Of(n.Col).Limit; HasModifier(d) && d.Kind.Type() == n.Type.Elem() {
			return d
		}
		return record.Declared{}
	case HasModifier(n.Declared):
		return n.Declared
	case n.Kind == plan.ExprCase:
		from = results(n.Args)
	case n.Kind == plan.ExprCoal, n.Kind == plan.ExprCall && (n.Func == "greatest" || n.Func == "least"):
		from = n.Args
	}
	out := record.Declared{}
	for i, arg := range from {
		d := ty.ModifierOf(arg)
		if i > 0 && d.String() != out.String() {
			return record.Declared{}
		}
		out = d
	}
	return out
}

// ColumnDeclaration returns the declaration for a column that holds the values of n: its enum, modifier, width or fields.
func (ty Typer) ColumnDeclaration(n *tree.Node) record.Declared {
	if n.Kind == plan.ExprField {
		return n.Declared
	}
	if e := ty.EnumOf(n); e != nil {
		return e.Declared()
	}
	if d := ty.ModifierOf(n); d.Kind != record.DeclaredNothing {
		return d
	}
	if kind := ty.Width(n); kind != record.DeclaredNothing {
		return record.Declared{Kind: kind}
	}
	return WithTextDefaults(ty.RowDeclaration(n))
}
