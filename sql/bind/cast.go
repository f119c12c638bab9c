package bind

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// cast is CAST(x AS type), x::type and type '...'.
func (b *Binder) cast(e *syntax.CastTo) (*tree.Node, error) {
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
	n, err := b.Bind(arg)
	if err != nil {
		return nil, err
	}
	if e.Row.Kind == record.DeclaredRow {
		return b.Typer().CastRow(n, record.Field{Type: e.Type, Declared: e.Row}, true)
	}
	if n.Type == record.Bytea && e.Type == record.JSONB { // PostgreSQL has no such cast; a topic's records are often JSON
		if n, err = b.Typer().Call("convert_from", e.Pos(), []*tree.Node{n, tree.Text("UTF8", e.Pos())}); err != nil {
			return nil, err
		}
	}
	if n.Type != record.Unknown && !plan.Castable(n.Type, e.Type) {
		return nil, b.src.Fail(e.Pos(), syntax.StateCannotCast, "", "cannot cast type %s to %s", n.Type, e.Type)
	}
	if e.Type == record.BigInt && b.Typer().Width(n) == record.DeclaredInternalChar {
		return b.Typer().Call("ascii", e.Pos(), []*tree.Node{n})
	}
	kind, sized := typing.WidthOfType(e.Name)
	if sized {
		b.Typer().DeclareParameter(n, record.Declared{Kind: kind})
	}
	if e.Name == "text" && n.Kind != plan.ExprConst && n.Type == record.Text && (b.Typer().EnumOf(n) != nil || b.Typer().Width(n).OfCatalog()) {
		return tree.New(plan.ExprCast, n.Type, n.Pos, n), nil // any text: which the plan does without
	}
	if n, err = b.Typer().Coerce(n, e.Type); err != nil {
		return nil, err
	}
	if e.Name == "jsonpath" {
		if err := b.Typer().CheckJSONPath(n); err != nil {
			return nil, err
		}
	}
	if sized {
		return b.Typer().ToWidth(n, kind)
	}
	if e.Elems.Kind != record.DeclaredNothing {
		if n, err = b.Typer().CastElements(n, e.Elems); err != nil {
			return nil, err
		}
	} else if n, err = b.Typer().CastToModifiers(n, e); err != nil {
		return nil, err
	}
	declared := typing.CastModifier(e)
	if n.Type == record.Text && n.Kind != typing.ExprParameter && e.Name != "bpchar" {
		n = new(*n)
		n.TextKind = &declared.Kind
	}
	return typing.WithModifier(n, declared), nil
}

// The name of a stream, table or view is also the type of its rows: NULL::t, ROW(1, 'a')::t.

// castToRelation is e with the type that the relation's rows have.
func (b *Binder) castToRelation(e *syntax.CastTo) (*syntax.CastTo, error) {
	if b.a == nil {
		_, err := e.Of.Resolve(b.src)
		return nil, err
	}
	obj, ok := b.a.catalog.Lookup(cmp.Or(e.Of.Relation, e.Of.Name))
	if !ok {
		_, err := e.Of.Resolve(b.src)
		return nil, err
	}
	out := *e
	out.Of, out.Type, out.Row = nil, record.Row, record.Declared{Kind: record.DeclaredRow}
	for _, f := range obj.Columns {
		if !syntax.IsHidden(f.Name) {
			out.Row.Fields = append(out.Row.Fields, f)
		}
	}
	if err := out.Row.Check(); err != nil {
		return nil, b.src.LiteralError(e.Of.At, err)
	}
	if e.Of.Array {
		out.Type = record.ArrayOf(record.Row)
	}
	return &out, nil
}
