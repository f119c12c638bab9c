package bind

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

func (b *Binder) userType(name string) *syntax.UserType {
	if b.a == nil {
		return sql.FindType(b.types, name)
	}
	return sql.FindType(b.a.catalog, name)
}

// ResolveTypes looks up the enums and domains of column definitions, and updates the definitions. An unknown type is an error (42704).
func ResolveTypes(src *syntax.Source, columns []syntax.ColumnDef, c sql.Catalog) error {
	for i := range columns {
		col := &columns[i]
		if col.Shadow != nil && sql.FindType(c, col.Shadow.Name) != nil {
			col.Of, col.JSON = col.Shadow, false
		}
		if col.Of == nil {
			continue
		}
		t := sql.FindType(c, col.Of.Name)
		if t == nil {
			return col.Unresolved(src)
		}
		col.User = t
		col.Type, col.Limit = t.Base.Type, t.Base.Declared
		if col.Of.Array {
			if t.IsDomain() {
				return src.Unsupported(col.At, "use an array of the domain's base type", "an array of a domain is not supported")
			}
			col.Type = record.ArrayOf(col.Type)
		}
		col.NotNull = col.NotNull || t.NotNull
		if col.Def == "" && col.Identity == 0 && col.Generated == "" {
			col.Def = t.Default
		}
	}
	return nil
}

// shadowed returns the cast to the user-defined type that hides the built-in type of a cast, or e if there is none.
func (b *Binder) shadowed(e *syntax.CastTo) *syntax.CastTo {
	if e.Shadow == nil || e.Of != nil {
		return e
	}
	t := b.userType(e.Shadow.Name)
	// A stored text keeps the built-in type if it was defined without this one. Views of earlier releases do not list types, so their age decides.
	if t == nil || b.src.Ignores != nil && b.src.Ignores(t.ID) && (b.a == nil || b.a.through == nil || b.a.through.ID < t.ID) {
		return e
	}
	// Another role must not get the values of a SECURITY DEFINER function by creating a domain with a check.
	if b.withinDefiner() && b.calling != nil && b.calling.fn.ID != 0 && b.calling.fn.ID < t.ID && !strings.Contains(t.Name, ".") {
		return e
	}
	if b.a != nil && !slices.Contains(b.a.used, t.ID) {
		b.a.used = append(b.a.used, t.ID)
	}
	out := *e
	out.Of = e.Shadow
	return &out
}

// castToUser is a cast to a type that somebody has made.
func (b *Binder) castToUser(e *syntax.CastTo, t *syntax.UserType) (*tree.Node, error) {
	if t.IsDomain() {
		if len(t.Checks) > 0 || t.NotNull {
			return nil, b.src.Unsupported(e.Pos(), "cast to "+t.Base.TypeName(), "a cast to domain %s, which has constraints, is not supported", t.Name)
		}
		out := *e
		out.Shadow = nil
		out.Of, out.Type, out.Elems, out.Name = nil, t.Base.Type, t.Base.Declared, t.Base.Type.String()
		return b.cast(&out)
	}
	typ := record.Text
	if e.Of.Array {
		typ = record.ArrayOf(typ)
	}
	arg := e.Arg
	if a, ok := arg.(*syntax.ArrayOf); ok && len(leavesOf(nil, a)) == 0 {
		arg = &syntax.Constant{At: a.At, Kind: syntax.LitString, Text: "{}"}
	}
	n, err := b.Bind(arg)
	if err != nil {
		return nil, err
	}
	if n.Type != record.Unknown && n.Type != typ {
		return nil, b.src.Fail(e.Pos(), syntax.StateCannotCast, "cast it to text first", "cannot cast type %s to %s", n.Type, t.Name)
	}
	if err := b.Typer().CheckLabel(n, t.Base.Declared.Enum); err != nil && !e.Of.Array {
		return nil, err
	}
	if n, err = b.Typer().Coerce(n, typ); err != nil {
		return nil, err
	}
	if b.Typer().EnumOf(n) != t.Base.Declared.Enum && !tree.IsNullConst(n) && n.Kind != typing.ExprParameter {
		if n, err = b.Typer().Call("assign", n.Pos, []*tree.Node{n, tree.Text(t.Base.Declared.String(), n.Pos)}); err != nil {
			return nil, err
		}
	}
	out := *n
	out.Declared = t.Base.Declared
	if n.Kind == plan.ExprCol { // whose declaration its column has
		return n, nil
	}
	return &out, nil
}
