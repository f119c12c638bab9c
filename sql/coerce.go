package sql

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// assignable tells whether INSERT casts from one type to another by itself.
func assignable(from, to record.Type) bool {
	return tree.Implicit(from, to) || to == record.Text || tree.IsNumber(from) && tree.IsNumber(to) || tree.IsTime(from) && tree.IsTime(to) || from == record.Inet && to == record.CIDR
}

// coerce makes n of type t. The caller knows that the cast may be. Literals are converted here and now.
func (b *binder) coerce(n *tree.Node, t record.Type) (*tree.Node, error) {
	if n.Type == t {
		return n, nil
	}
	if n.Kind == nodeParam && n.Type == record.Unknown {
		if n = b.settle(n, t); n.Type == t {
			return n, nil
		}
	}
	if t == record.Text {
		if out, err := b.printed(n); out != nil || err != nil {
			return out, err
		}
	}
	if t == record.Text && b.width(n) == record.DeclaredReal {
		return b.function("real_text", n.Pos, []*tree.Node{n})
	}
	if n.Kind == plan.ExprConst && !n.Value.Null && (n.Type == record.Unknown || n.Type == record.Text) {
		v, err := b.parseLiteral(n.Pos, t, string(n.Value.Bytes))
		if err != nil {
			if meant, other := b.clockText(n, t, err); meant != nil || other != nil {
				return meant, other
			}
			return nil, err
		}
		return tree.Constant(v, n.Pos), nil
	}
	return tree.Cast(n, t), nil
}

// common finds the type that all nodes take together (CASE, COALESCE, GREATEST, ...), as PostgreSQL's
// select_common_type does, and coerces them to it.
func (b *binder) common(nodes []*tree.Node, what string) ([]*tree.Node, record.Type, error) {
	t := record.Unknown
	for _, n := range nodes {
		switch {
		case n.Type == record.Unknown || n.Type == t:
		case t == record.Unknown:
			t = n.Type
		case tree.Implicit(t, n.Type):
			t = n.Type
		case !tree.Implicit(n.Type, t):
			return nil, t, b.src.Fail(n.Pos, syntax.StateMismatch, "add a cast", "%s types %s and %s cannot be matched", what, t, n.Type)
		}
	}
	if t == record.Unknown {
		t = record.Text
	}
	if t.Elem() == record.Row {
		nodes = slices.Clone(nodes)
		if err := b.alike(nodes, func(int) bool { return true }); err != nil {
			return nil, t, err
		}
	}
	out := make([]*tree.Node, len(nodes))
	for i, n := range nodes {
		var err error
		if out[i], err = b.coerce(n, t); err != nil {
			return nil, t, err
		}
		if t == record.Double && tree.IsNumber(n.Type) && n.Type != t { // REAL takes in all numbers but DOUBLE PRECISION
			out[i] = tree.WithWidth(out[i], record.DeclaredReal)
		}
	}
	return out, t, nil
}

// cast is CAST(x AS type), x::type and type '...'.
func (b *binder) cast(e *syntax.CastTo) (*tree.Node, error) {
	e = b.shadowed(e)
	if _, ok := syntax.CatalogTypes[e.Name]; ok && e.Of == nil && e.Row.Kind == record.DeclaredNothing {
		return b.castToCatalog(e)
	}
	if e.Of != nil {
		if t := b.userType(e.Of.Name); t != nil {
			return b.castToUser(e, t)
		}
		var err error
		if e, err = b.castToRelation(e); err != nil {
			return nil, err
		}
	}
	arg := e.Arg
	if a, ok := arg.(*syntax.ArrayOf); ok && e.Type.IsArray() {
		if arg = elementsOf(a, e.Type.Elem()); len(leavesOf(nil, a)) == 0 {
			arg = &syntax.Constant{At: a.At, Kind: syntax.LitString, Text: "{}"}
		}
	}
	if e.Unit != "" {
		l, ok := arg.(*syntax.Constant)
		if !ok || l.Kind != syntax.LitString {
			return nil, b.src.Unsupported(e.Pos(), "multiply: x * INTERVAL '1 "+strings.Fields(e.Unit)[0]+"'", "a cast to INTERVAL with a field is not supported")
		}
		text, err := syntax.WithUnit(b.src, l.Pos(), l.Text, e.Unit)
		if err != nil {
			return nil, err
		}
		arg = &syntax.Constant{At: l.At, Kind: syntax.LitString, Text: text}
	}
	n, err := b.bind(arg)
	if err != nil {
		return nil, err
	}
	if e.Row.Kind == record.DeclaredRow {
		return b.castRow(n, record.Field{Type: e.Type, Declared: e.Row}, true)
	}
	if n.Type == record.Bytea && e.Type == record.JSONB { // PostgreSQL has no such cast; a topic's records are often JSON
		if n, err = b.function("convert_from", e.Pos(), []*tree.Node{n, tree.Text("UTF8", e.Pos())}); err != nil {
			return nil, err
		}
	}
	if n.Type != record.Unknown && !plan.Castable(n.Type, e.Type) {
		return nil, b.src.Fail(e.Pos(), syntax.StateCannotCast, "", "cannot cast type %s to %s", n.Type, e.Type)
	}
	if e.Type == record.BigInt && b.width(n) == record.DeclaredInternalChar {
		return b.function("ascii", e.Pos(), []*tree.Node{n})
	}
	kind, sized := widthOf(e.Name)
	if sized {
		b.declare(n, record.Declared{Kind: kind})
	}
	if e.Name == "text" && n.Kind != plan.ExprConst && n.Type == record.Text && (b.enumOf(n) != nil || b.width(n).OfCatalog()) {
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // any text: which the plan does without
	}
	if n, err = b.coerce(n, e.Type); err != nil {
		return nil, err
	}
	if e.Name == "jsonpath" {
		if err := b.checkPath(n); err != nil {
			return nil, err
		}
	}
	if sized {
		return b.toWidth(n, kind)
	}
	if e.Elems.Kind != record.DeclaredNothing {
		if n, err = b.fitElements(n, e.Elems); err != nil {
			return nil, err
		}
	} else if n, err = b.fit(n, e); err != nil {
		return nil, err
	}
	return withModifier(n, castModifier(e)), nil
}
