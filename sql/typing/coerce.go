package typing

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// Assignable reports whether an assignment casts from one type to another without an explicit cast.
func Assignable(from, to record.Type) bool {
	return tree.Implicit(from, to) || to == record.Text || tree.IsNumber(from) && tree.IsNumber(to) || tree.IsTime(from) && tree.IsTime(to) || from == record.Inet && to == record.CIDR
}

// Coerce casts n to type t. The caller must have checked that the cast is allowed. A literal is converted at once.
func (ty Typer) Coerce(n *tree.Node, t record.Type) (*tree.Node, error) {
	if n.Type == t {
		return n, nil
	}
	if n.Kind == ExprParameter && n.Type == record.Unknown {
		if n = ty.inferParameter(n, t); n.Type == t {
			return n, nil
		}
	}
	if t == record.Text {
		if out, err := ty.Conversions.CatalogText(n); out != nil || err != nil {
			return out, err
		}
	}
	if t == record.Text && ty.Width(n) == record.DeclaredReal {
		return ty.Call("real_text", n.Pos, []*tree.Node{n})
	}
	if n.Kind == plan.ExprConst && !n.Value.Null && (n.Type == record.Unknown || n.Type == record.Text) {
		v, err := ty.ParseLiteral(n.Pos, t, string(n.Value.Bytes))
		if err != nil {
			if meant, other := ty.Conversions.TimeLiteral(n, t, err); meant != nil || other != nil {
				return meant, other
			}
			return nil, err
		}
		return tree.Constant(v, n.Pos), nil
	}
	return tree.Cast(n, t), nil
}

// Unify coerces the nodes to their common type, as CASE and COALESCE do. what names the construct for an error.
func (ty Typer) Unify(nodes []*tree.Node, what string) ([]*tree.Node, record.Type, error) {
	return ty.unify(nodes, what, ty.firstKind(nodes))
}

// UnifyCase is Unify for the results of CASE, which end with ELSE.
func (ty Typer) UnifyCase(results []*tree.Node) ([]*tree.Node, record.Type, error) {
	return ty.unify(results, "CASE", ty.caseKind(results))
}

// unify is Unify with the kind that the result has if it is a text.
func (ty Typer) unify(nodes []*tree.Node, what string, kind record.DeclaredKind) ([]*tree.Node, record.Type, error) {
	t := record.Unknown
	for _, n := range nodes {
		switch {
		case n.Type == record.Unknown || n.Type == t:
		case t == record.Unknown:
			t = n.Type
		case tree.Implicit(t, n.Type):
			t = n.Type
		case !tree.Implicit(n.Type, t):
			return nil, t, ty.Src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "%s types %s and %s cannot be matched", what, t, n.Type)
		}
	}
	if t == record.Unknown {
		t = record.Text
	}
	if t == record.Text && kind == record.DeclaredChar {
		nodes = ty.charAlternatives(nodes)
	}
	if t.Elem() == record.Row {
		nodes = slices.Clone(nodes)
		if err := ty.alike(nodes, func(int) bool { return true }); err != nil {
			return nil, t, err
		}
	}
	out := make([]*tree.Node, len(nodes))
	for i, n := range nodes {
		var err error
		if out[i], err = ty.Coerce(n, t); err != nil {
			return nil, t, err
		}
		if t == record.Double && tree.IsNumber(n.Type) && n.Type != t { // REAL takes in all numbers but DOUBLE PRECISION
			out[i] = tree.WithWidth(out[i], record.DeclaredReal)
		}
	}
	return out, t, nil
}

// CastToModifiers applies the length, precision or scale of a cast. CHAR(n) loses its trailing blanks, as in a column.
func (ty Typer) CastToModifiers(n *tree.Node, e *syntax.CastTo) (*tree.Node, error) {
	if e.Name == "bpchar" {
		text := *e
		text.Name = "varchar"
		n, err := ty.CastToModifiers(n, &text)
		if err != nil {
			return nil, err
		}
		return ty.Call("rtrim", e.Pos(), []*tree.Node{n, tree.Text(" ", e.Pos())})
	}
	if len(e.Mods) == 0 {
		return n, nil
	}
	name, first, second := "time_fit", e.Mods[0], int32(0)
	if len(e.Mods) > 1 {
		second = e.Mods[1]
	}
	args := []*tree.Node{n, tree.BigInt(int64(first), e.Pos())}
	bad := first < 0
	switch e.Type {
	case record.Numeric:
		name, bad = "numeric_fit", first < 1 || first > 1000 || second < -1000 || second > 1000 || len(e.Mods) > 2
		args = append(args, tree.BigInt(int64(second), e.Pos()))
	case record.Text:
		name, bad = "text_fit", first < 1
	default: // PostgreSQL takes what is more than 6 for 6
		args[1] = tree.BigInt(min(int64(first), 6), e.Pos())
	}
	if bad {
		return nil, ty.Src.Fail(e.Pos(), syntax.StateParameter, "", "invalid length, precision or scale of type %s", e.Type)
	}
	return ty.Call(name, e.Pos(), args)
}

// CastElements applies a length, precision or scale to the elements of an array. Unlike an assignment, it truncates texts.
func (ty Typer) CastElements(n *tree.Node, d record.Declared) (*tree.Node, error) {
	switch {
	case d.Kind != record.DeclaredVarchar && d.Kind != record.DeclaredChar:
		return ty.Call("assign", n.Pos, []*tree.Node{n, tree.Text(d.String(), n.Pos)})
	case d.Size == 0:
		return n, nil
	}
	return ty.Call("text_fit", n.Pos, []*tree.Node{n, tree.BigInt(int64(d.Size), n.Pos)})
}

// Literal returns the node of a constant. A string or NULL stays untyped.
func (ty Typer) Literal(l *syntax.Constant) (*tree.Node, error) {
	switch l.Kind {
	case syntax.LitBool:
		return tree.Boolean(l.Text == "true", l.Pos()), nil
	case syntax.LitNumber:
		return numberLiteral(ty.Src, l.Pos(), l.Text)
	case syntax.LitString:
		return tree.Constant(record.Value{Type: record.Unknown, Bytes: []byte(l.Text)}, l.Pos()), nil
	}
	return tree.Null(record.Unknown, l.Pos()), nil
}

// ToBoolean requires that the argument of a clause or operator is Boolean, or an untyped literal that can be.
func (ty Typer) ToBoolean(n *tree.Node, what string) (*tree.Node, error) {
	if n.Type != record.Boolean && n.Type != record.Unknown {
		return nil, ty.Src.Fail(n.Pos, syntax.StateMismatch, "", "argument of %s must be of type boolean, not %s", what, n.Type)
	}
	return ty.Coerce(n, record.Boolean)
}

// OrText gives an untyped literal or parameter the type TEXT, and returns other expressions unchanged.
func (ty Typer) OrText(n *tree.Node) (*tree.Node, error) {
	if n.Type != record.Unknown {
		return n, nil
	}
	return ty.Coerce(n, record.Text)
}

// numberLiteral is integer or bigint when it fits, else numeric, as in PostgreSQL.
func numberLiteral(src *syntax.Source, pos int, text string) (*tree.Node, error) {
	base := 0
	if octal(text) {
		base = 10
	}
	if v, err := strconv.ParseInt(text, base, 64); err == nil {
		if int64(int32(v)) != v {
			return tree.BigInt(v, pos), nil
		}
		return tree.WithWidth(tree.BigInt(v, pos), record.DeclaredInteger), nil
	}
	v, err := syntax.ParseLiteral(src, pos, record.Numeric, text)
	if err != nil {
		return nil, err
	}
	return tree.Constant(v, pos), nil
}

// octal tells whether Go would take 010 for octal; in SQL it is ten.
func octal(text string) bool {
	if len(text) > 0 && text[0] == '-' {
		text = text[1:]
	}
	return len(text) > 1 && text[0] == '0' && '0' <= text[1] && text[1] <= '9'
}

// ParseLiteral parses a literal of a known type in the Typer's locale.
func (ty Typer) ParseLiteral(pos int, t record.Type, text string) (record.Value, error) {
	if ty.Locale == nil {
		return syntax.ParseLiteral(ty.Src, pos, t, text)
	}
	v, err := ty.Locale.Parse(record.Field{Type: t}, text)
	if err != nil {
		return v, ty.Src.LiteralError(pos, err)
	}
	return v, nil
}

// CastToFormal converts n to the declared type of a function's argument or result.
func (ty Typer) CastToFormal(n *tree.Node, f record.Field) (*tree.Node, error) {
	ty.DeclareParameter(n, f.Declared)
	switch {
	case f.Type.Elem() == record.Row:
		return ty.Assign(n, f.Type, f.Declared)
	case f.Declared.Enum != nil && !f.Type.IsArray():
		if err := ty.CheckLabel(n, f.Declared.Enum); err != nil {
			return nil, err
		}
	}
	n, err := ty.Coerce(n, f.Type)
	switch {
	case err != nil || n.Kind == ExprParameter:
		return n, err
	case tree.IsNumber(f.Type) && f.Declared.Kind == record.DeclaredNothing && ty.WidthOf(n, false) != record.DeclaredNothing:
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // which the plan does without
	case tree.IsNumber(f.Type):
		return ty.ToWidth(n, f.Declared.Kind)
	case f.Declared.Kind != record.DeclaredNothing:
		if f.Declared.Kind == record.DeclaredVarchar {
			return WithModifier(tree.New(plan.ExprCast, n.Type, n.Pos, n), f.Declared), nil // which the plan does without
		}
		if sameEnum(ty.EnumOf(n), f.Declared.Enum) {
			return n, nil
		}
		if n, err = ty.Call("assign", n.Pos, []*tree.Node{n, tree.Text(f.Declared.String(), n.Pos)}); err != nil {
			return nil, err
		}
		return DeclaredAs(n, f.Declared), nil
	case ty.EnumOf(n) != nil || HasModifier(ty.ModifierOf(n)):
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // which the plan does without
	}
	return n, nil
}

// sameEnum tells whether two are the same type, one of which may be from before it got more labels.
func sameEnum(a, b *record.Enum) bool { return a != nil && b != nil && a.ID == b.ID }

// FormalField returns the type of a function's argument or result. As in PostgreSQL, it ignores lengths and precisions.
func FormalField(c *syntax.ColumnDef) record.Field {
	f := record.Field{Name: c.Name, Type: c.Type}
	switch c.Limit.Kind {
	case record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal, record.DeclaredVarchar:
		f.Declared.Kind = c.Limit.Kind
	case record.DeclaredRow, record.DeclaredEnum:
		f.Declared = c.Limit
	}
	return f
}

// Assign converts n for a column with a type and a declaration. A value that does not fit fails when it is evaluated.
func (ty Typer) Assign(n *tree.Node, t record.Type, limit record.Declared) (*tree.Node, error) {
	if t.Elem() == record.Row {
		return ty.CastRow(n, record.Field{Type: t, Declared: limit}, false)
	}
	ty.DeclareParameter(n, limit)
	n, err := ty.Coerce(n, t)
	if err != nil || !limit.Narrows() || n.Kind == plan.ExprConst && n.Value.Null {
		return n, err
	}
	return ty.Call("assign", n.Pos, []*tree.Node{n, tree.Text(limit.String(), n.Pos)})
}
