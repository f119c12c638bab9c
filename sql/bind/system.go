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

// system returns the catalog's SystemCatalog, or nil.
func (a *Analyzer) system() sql.SystemCatalog {
	if a == nil {
		return nil
	}
	c := a.catalog
	if then, old := c.(sql.PinnedCatalog); old {
		c = then.Catalog
	}
	s, _ := c.(sql.SystemCatalog)
	return s
}

// systemRelation returns the relation of PostgreSQL's catalog that f names, or nil. As there, one goes before a relation of the same name in
// the schema public unless that is named too.
func (a *Analyzer) systemRelation(f *syntax.FromItem) (*sql.Object, error) {
	s := a.system()
	if s == nil && f.System == "" || f.Kind != syntax.FromRelation || f.Schema && f.System == "" {
		return nil, nil
	}
	var obj *sql.Object
	if s != nil {
		obj = s.SystemRelation(f.System, f.Name)
	}
	switch {
	case obj == nil && strings.HasSuffix(f.Name, "()"):
		return nil, a.Src.Fail(f.NameAt, syntax.StateNoFunction, syntax.Suggest(strings.TrimSuffix(f.Name, "()"), syntax.TableFunctions), "unknown table function %q", strings.TrimSuffix(f.Name, "()"))
	case obj == nil && f.System != "":
		return nil, a.Src.Fail(f.NameAt, syntax.StateNoRelation, "", "relation %q does not exist", f.System+"."+f.Name)
	case obj != nil && a.Live:
		return nil, a.Src.Unsupported(f.NameAt, "use it in an ad-hoc query or in a plain VIEW", "%s in a materialized view is not supported", f.Name)
	case obj != nil && f.Past != nil:
		return nil, a.Src.Unsupported(f.NameAt, "omit it", "AS OF is not supported for %s, which has no history", f.Name)
	}
	return obj, nil
}

// sequenceRelation returns the sequence that an item of FROM reads, or nil. A sequence has no history, so a materialized view cannot read it.
func (a *Analyzer) sequenceRelation(f *syntax.FromItem) *sql.Object {
	if s := a.system(); s != nil && !a.Live && f.Kind == syntax.FromRelation && f.Past == nil && !f.Changelog {
		return s.SystemRelation(sql.Sequences, f.Name)
	}
	return nil
}

// scanSystem is lookup for a relation of PostgreSQL's catalog.
func (a *Analyzer) scanSystem(f *syntax.FromItem, obj *sql.Object) (*tree.Rel, []scopeColumn, error) {
	a.Systems = true
	s := &tree.ScanRel{Object: scanned(obj), Kind: plan.ScanSystem}
	var cols []scopeColumn
	size := len(obj.Columns) + len(obj.Hidden)
	s.Cols, s.Names, cols = make([]int, 0, size), make([]string, 0, size), make([]scopeColumn, 0, size)
	table := syntax.TableName(f)
	add := func(schema record.Schema, hidden bool) {
		for _, c := range schema {
			id := a.NewColumn(c.Name, c.Type)
			a.Cols.Of(id).Limit = c.Declared
			s.Cols, s.Names = append(s.Cols, id), append(s.Names, c.Name)
			cols = append(cols, scopeColumn{table: table, name: c.Name, typ: c.Type, hidden: hidden, id: id})
		}
	}
	add(obj.Columns, false)
	add(obj.Hidden, true)
	if obj.Empty { // so that what is joined to it isn't read either
		return &tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Cols: s.Cols}}, cols, nil
	}
	return &tree.Rel{Kind: tree.RelScan, Scan: s}, cols, nil
}

// systemCall calls a function of PostgreSQL's catalog; done false: there is none of that name.
func (b *Binder) systemCall(name string, pos int, args []*tree.Node) (n *tree.Node, done bool, err error) {
	s := b.a.system()
	ofTransactionID := name == "age" && len(args) == 1 && b.Typer().WidthOf(args[0], false) == record.DeclaredXID
	if s == nil || len(plan.Overloads(name)) > 0 && !ofTransactionID {
		return nil, false, nil
	}
	f := s.SystemFunction(name)
	switch {
	case f == nil:
		return nil, false, nil
	case b.live && name == syntax.PromQLFunction:
		return nil, true, b.src.Unsupported(pos, "use a recording rule, and read its series from the stream", "promql() in a materialized view is not supported")
	case b.live:
		return nil, true, b.src.Unsupported(pos, "", "function %s in a materialized view is not supported", name)
	case len(args) < f.Least || len(args) > len(f.Args):
		return nil, true, b.src.Fail(pos, syntax.StateNoFunction, "", "function %s with %d arguments does not exist", name, len(args))
	}
	b.a.Systems = true
	args = slices.Clone(args)
	for i, want := range f.Args[:len(args)] {
		if args[i], err = b.systemArgument(args[i], want); err != nil {
			return nil, true, err
		}
	}
	b.a.setsConfig = b.a.setsConfig || name == "set_config"
	if !f.Volatile && !(b.a.setsConfig && name == "current_setting") && !slices.ContainsFunc(args, func(n *tree.Node) bool { return n.Kind != plan.ExprConst }) {
		if v, err := callConstant(f, args); err == nil { // else it fails when a row gets to it
			return tree.WithWidth(tree.Constant(v, pos), f.Result.Declared.Kind), true, nil
		} else if len(b.a.policies) > 0 { // whether it fails must not depend on hidden rows
			return nil, true, err
		}
	}
	n = tree.New(plan.ExprSystem, f.Result.Type, pos, args...)
	n.Func = name
	return tree.WithWidth(n, f.Result.Declared.Kind), true, nil
}

// sessionFunctions are the functions of the session that DEFAULT and VALUES can call, with the types of their arguments. All return text, and
// only the first argument is required.
var sessionFunctions = map[string][]record.Type{
	syntax.ClaimFunction: {record.Text}, "current_setting": {record.Text, record.Boolean}, "current_database": {}, "current_schema": {}, "version": {},
}

// IsSessionFunction reports whether a function of plan.ExprSystem only reads the session's state.
func IsSessionFunction(name string) bool { return sessionFunctions[name] != nil }

// sessionCall is systemCall for DEFAULT and VALUES, which are bound without a session's catalog.
func (b *Binder) sessionCall(e *syntax.Call, args []*tree.Node) (n *tree.Node, done bool, err error) {
	types, known := sessionFunctions[e.Name]
	if !known || len(args) > len(types) || len(args) < min(len(types), 1) || b.noAggs != "DEFAULT" && (b.noAggs != "VALUES" || !b.once) {
		return nil, false, nil
	}
	args = slices.Clone(args)
	for i := range args {
		if args[i], err = b.Typer().Coerce(args[i], types[i]); err != nil {
			return nil, true, err
		}
	}
	n = tree.New(plan.ExprSystem, record.Text, e.Pos(), args...)
	n.Func = e.Name
	return n, true, nil
}

func callConstant(f *sql.SystemFunction, args []*tree.Node) (record.Value, error) {
	values := make([]record.Value, len(args))
	for i, n := range args {
		if values[i] = n.Value; n.Value.Null && !f.Nulls {
			return record.Value{Type: f.Result.Type, Null: true}, nil
		}
	}
	v, err := f.Call(values)
	v.Type = f.Result.Type
	return v, err
}

func (b *Binder) systemArgument(n *tree.Node, want record.Field) (*tree.Node, error) {
	switch {
	case want.Type == record.Unknown:
		return b.Typer().OrText(n)
	case isIdentifier(want.Declared.Kind) && (n.Type == record.Text || n.Type == record.Unknown):
		return b.identifier(n, want.Declared.Kind)
	}
	return b.Typer().Coerce(n, want.Type)
}

// expandedArray checks _pg_expandarray(a), whose rows JDBC's driver takes apart outside of the query: the elements, and their numbers.
func (b *Binder) expandedArray(e *syntax.Call) (*tree.Node, error) {
	names, fields := []string{"x", "n"}, make([]*tree.Node, 2)
	for i, name := range names {
		var err error
		if fields[i], err = b.Bind(syntax.ExpandedArray(e, name)); err != nil {
			return nil, err
		}
	}
	return b.Typer().NewRow(e.Pos(), fields, names)
}

// isIdentifier tells whether values of a kind are the numbers of objects, printed as their names.
func isIdentifier(kind record.DeclaredKind) bool {
	return kind >= record.DeclaredRegclass && kind <= record.DeclaredRegrole
}

// identifier is the number of the object that a text names.
func (b *Binder) identifier(n *tree.Node, kind record.DeclaredKind) (*tree.Node, error) {
	if tree.IsNullConst(n) {
		n, err := b.Typer().Coerce(n, record.BigInt)
		return tree.WithWidth(n, kind), err
	}
	n, err := b.Typer().Coerce(n, record.Text)
	if err != nil {
		return nil, err
	}
	name := record.Declared{Kind: kind}.String()
	if s := b.a.system(); s != nil && n.Kind == plan.ExprConst { // what isn't there is an error whatever the rows
		f := s.SystemFunction(name)
		v, err := callConstant(f, []*tree.Node{n})
		if err != nil {
			return nil, b.src.LiteralError(n.Pos, err)
		}
		return tree.WithWidth(tree.Constant(v, n.Pos), kind), nil
	}
	out, done, err := b.systemCall(name, n.Pos, []*tree.Node{n})
	if !done {
		err = b.src.Unsupported(n.Pos, "", "type %s is not supported here", name)
	}
	return out, err
}

// castToCatalog is a cast to a type of PostgreSQL's catalog.
func (b *Binder) castToCatalog(e *syntax.CastTo) (*tree.Node, error) {
	if b.a != nil {
		b.a.Systems = true
	}
	n, err := b.Bind(e.Arg)
	if err != nil {
		return nil, err
	}
	from := b.Typer().Width(n)
	switch {
	case isIdentifier(e.Catalog) && !e.Type.IsArray() && (n.Type == record.Text || n.Type == record.Unknown):
		return b.identifier(n, e.Catalog)
	case typing.IsCatalogVector(e.Catalog) && (n.Type == record.Text || n.Type == record.Unknown):
		if n, err = b.Typer().Call("string_to_array", e.Pos(), []*tree.Node{n, tree.Text(" ", e.Pos())}); err != nil {
			return nil, err
		}
	case e.Type == record.BigInt && from == record.DeclaredInternalChar:
		n, err = b.Typer().Call("ascii", e.Pos(), []*tree.Node{n})
	}
	if err == nil && n.Type != record.Unknown && !plan.Castable(n.Type, e.Type) {
		return nil, b.src.Fail(e.Pos(), syntax.StateCannotCast, "", "cannot cast type %s to %s", n.Type, e.Name)
	}
	if err == nil {
		b.Typer().DeclareParameter(n, record.Declared{Kind: e.Catalog})
		n, err = b.Typer().Coerce(n, e.Type)
	}
	if err == nil && e.Catalog == record.DeclaredInternalChar && !e.Type.IsArray() {
		n, err = b.Typer().Call("left", e.Pos(), []*tree.Node{n, tree.BigInt(1, e.Pos())})
	}
	if err != nil || n.Kind == typing.ExprParameter {
		return n, err
	}
	if n.Kind == plan.ExprCol {
		n = tree.New(plan.ExprCast, n.Type, n.Pos, n) // which the plan does without
	}
	return tree.WithWidth(n, e.Catalog), nil
}

// printed is the text of n where that isn't its value's: a relation's number of type regclass is printed as its name. nil: it is.
func (b *Binder) printed(n *tree.Node) (*tree.Node, error) {
	if b.a == nil || !b.a.Systems || n.Type.Elem() != record.BigInt {
		return nil, nil
	}
	kind := b.Typer().WidthOf(n, false)
	switch {
	case typing.IsCatalogVector(kind) && n.Type.IsArray():
		return b.Typer().Call("array_to_string", n.Pos, []*tree.Node{n, tree.Text(" ", n.Pos)})
	case isIdentifier(kind) && !n.Type.IsArray():
		out, done, err := b.systemCall(record.Declared{Kind: kind}.String()+"_name", n.Pos, []*tree.Node{n})
		if !done {
			return nil, err
		}
		return out, err
	}
	return nil, nil
}

// FormatResult converts the outputs of system catalog types, such as regclass, to the text that clients expect.
func (a *Analyzer) FormatResult(q *tree.Query) error {
	if !a.Systems || !a.Shows {
		return nil
	}
	b := a.binder(newScope(nil), "")
	var items []tree.Item
	for i, o := range q.Outs {
		n := a.ColumnNode(o.ID, o.Pos)
		out, err := b.printed(n)
		if err != nil {
			return err
		}
		if out == nil {
			continue
		}
		id := a.NewColumn(o.Name, record.Text)
		a.Cols.Of(id).Limit = record.Declared{Kind: b.Typer().WidthOf(n, false)}
		items = append(items, tree.Item{ID: id, Node: out})
		q.Outs[i].ID = id
	}
	q.Rel = tree.Extend(q.Rel, items...)
	return nil
}
