package sql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// TypeCatalog is a Catalog that has types which somebody has made.
type TypeCatalog interface {
	// UserType returns a type by its name as a statement has it; nil: there is none.
	UserType(name string) *syntax.UserType
}

// userType returns the type of a name, or nil.
func userType(c Catalog, name string) *syntax.UserType {
	if then, old := c.(catalogThen); old {
		c = then.Catalog
	}
	if types, ok := c.(TypeCatalog); ok {
		return types.UserType(name)
	}
	return nil
}

func (b *binder) userType(name string) *syntax.UserType {
	if b.a == nil {
		return userType(b.types, name)
	}
	return userType(b.a.catalog, name)
}

// UseTypes finds the types of columns that somebody has made: enums and domains. Errors: 42704.
func UseTypes(src *syntax.Source, columns []syntax.ColumnDef, c Catalog) error {
	for i := range columns {
		col := &columns[i]
		if col.Shadow != nil && userType(c, col.Shadow.Name) != nil {
			col.Of, col.JSON = col.Shadow, false
		}
		if col.Of == nil {
			continue
		}
		t := userType(c, col.Of.Name)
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

// unresolved returns the error for a column whose type UseTypes hasn't found.
func unresolved(src *syntax.Source, columns []syntax.ColumnDef) error {
	for i := range columns {
		if columns[i].Of != nil && columns[i].User == nil {
			return columns[i].Unresolved(src)
		}
	}
	return nil
}

// domainChecks adds the constraints of the domains that a table's columns are of.
func domainChecks(t *syntax.CreateTable, columns record.Schema, taken []string, out *millracev1.Stream) error {
	for _, c := range t.Columns {
		if c.User == nil {
			continue
		}
		for _, check := range c.User.Checks {
			src := t.Src.Again(parser.ReplaceWord(check.Expression, "value", syntax.NameText(c.Name)))
			def := &syntax.CheckDef{Name: check.Name, Expr: syntax.Span{To: len(src.Text)}}
			for i := 1; slices.Contains(taken, def.Name); i++ {
				def.Name = fmt.Sprint(check.Name, i)
			}
			made, err := checkDefinition(def, src, t.Name, columns, taken)
			if err != nil {
				return t.Src.LiteralError(c.At, err)
			}
			taken, out.Checks = append(taken, def.Name), append(out.Checks, made)
		}
	}
	return nil
}

// DomainOf returns the type that s makes. Errors are those of a column's declaration.
func DomainOf(s *syntax.CreateDomain, c Catalog) (*syntax.UserType, error) {
	of := []syntax.ColumnDef{s.Value}
	if err := UseTypes(s.Src, of, c); err != nil {
		return nil, err
	}
	v := of[0]
	if v.User != nil {
		return nil, s.Src.Unsupported(v.At, "use its base type", "a domain over %s is not supported", v.User.Name)
	}
	out := &syntax.UserType{Name: s.Name, Base: record.Field{Name: "value", Type: v.Type, Declared: v.Limit}, NotNull: v.NotNull, Default: v.Def}
	if v.DefAt != (syntax.Span{}) {
		n, err := bindDefault(s.Src, v.DefAt, v)
		if err == nil && differs(n) {
			err = s.Src.Unsupported(v.DefAt.From, "set the default on the column instead", "a volatile DEFAULT is not supported for a domain")
		}
		if err != nil {
			return nil, err
		}
	}
	_, name, found := strings.Cut(s.Name, ".")
	if !found {
		name = s.Name
	}
	var taken []string
	for i := range s.Checks {
		d := s.Checks[i]
		if d.Name == "" {
			d.Name = name + "_check"
			for k := 1; slices.Contains(taken, d.Name); k++ {
				d.Name = fmt.Sprint(name, "_check", k)
			}
		}
		made, err := checkDefinition(&d, s.Src, s.Name, record.Schema{out.Base}, taken)
		if err != nil {
			return nil, err
		}
		taken, out.Checks = append(taken, d.Name), append(out.Checks, made)
	}
	return out, nil
}

// shadowed returns the cast to the user-defined type that hides the built-in type of a cast, or e if there is none.
func (b *binder) shadowed(e *syntax.CastTo) *syntax.CastTo {
	if e.Shadow == nil || e.Of != nil {
		return e
	}
	t := b.userType(e.Shadow.Name)
	// A stored text keeps the built-in type if it was defined without this one. Views of earlier releases do not list types, so their age decides.
	if t == nil || b.src.Ignores != nil && b.src.Ignores(t.ID) && (b.a == nil || b.a.through == nil || b.a.through.ID < t.ID) {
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
func (b *binder) castToUser(e *syntax.CastTo, t *syntax.UserType) (*tree.Node, error) {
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
	n, err := b.bind(arg)
	if err != nil {
		return nil, err
	}
	if n.Type != record.Unknown && n.Type != typ {
		return nil, b.src.Fail(e.Pos(), syntax.StateCannotCast, "cast it to text first", "cannot cast type %s to %s", n.Type, t.Name)
	}
	if err := b.enumLiteral(n, t.Base.Declared.Enum); err != nil && !e.Of.Array {
		return nil, err
	}
	if n, err = b.coerce(n, typ); err != nil {
		return nil, err
	}
	if b.enumOf(n) != t.Base.Declared.Enum && !tree.IsNullConst(n) && n.Kind != nodeParam {
		if n, err = b.function("assign", n.Pos, []*tree.Node{n, tree.Text(t.Base.Declared.String(), n.Pos)}); err != nil {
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
