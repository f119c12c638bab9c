package typing

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// The type of a row value says nothing of its fields: their names and types are known to the binder alone, which keeps them with nodes and
// columns as a declaration, and finds fields by their position.

// RowDeclaration returns the fields of a row or an array of rows, or the zero value if they are unknown.
func (ty Typer) RowDeclaration(n *tree.Node) record.Declared {
	switch {
	case n.Type.Elem() != record.Row:
		return record.Declared{}
	case n.Declared.Kind != record.DeclaredNothing:
		return n.Declared
	case n.Kind == plan.ExprCol && ty.Analysis != nil:
		return ty.Analysis.Cols.Of(n.Col).Limit
	}
	for _, arg := range n.Args {
		if d := ty.RowDeclaration(arg); d.Kind != record.DeclaredNothing {
			return d
		}
	}
	return record.Declared{}
}

// WithTextDefaults makes text of the fields that were bare literals, for which nothing decided otherwise.
func WithTextDefaults(d record.Declared) record.Declared {
	if !slices.ContainsFunc(d.Fields, isOpen) {
		return d
	}
	d.Fields = slices.Clone(d.Fields)
	for i := range d.Fields {
		f := &d.Fields[i]
		if f.Declared = WithTextDefaults(f.Declared); f.Type == record.Unknown {
			f.Type = record.Text
		}
	}
	return d
}

// isOpen tells whether a field is a bare literal, or a row that has one.
func isOpen(f record.Field) bool {
	return f.Type == record.Unknown || f.Type == record.Row && slices.ContainsFunc(f.Declared.Fields, isOpen)
}

// DeclaredAs returns a copy of n with a declaration. It wraps a column in an expression, because a column keeps its own declaration.
func DeclaredAs(n *tree.Node, d record.Declared) *tree.Node {
	if n.Kind == plan.ExprCol {
		n = tree.New(plan.ExprCoal, n.Type, n.Pos, n)
	}
	out := *n
	out.Declared = d
	return &out
}

// NewRow returns a row constructor. If names is nil, the fields are named f1, f2 and so on.
func (ty Typer) NewRow(pos int, fields []*tree.Node, names []string) (*tree.Node, error) {
	d := record.Declared{Kind: record.DeclaredRow}
	for i, f := range fields {
		name := "f" + strconv.Itoa(i+1)
		if names != nil {
			name = names[i]
		}
		d.Fields = append(d.Fields, record.Field{Name: name, Type: f.Type, Declared: ty.RowDeclaration(f)})
	}
	if err := d.Check(); err != nil {
		return nil, ty.Src.LiteralError(pos, err)
	}
	return DeclaredAs(tree.New(plan.ExprRow, record.Row, pos, fields...), d), nil
}

// Field selects a field of a row by its name.
func (ty Typer) Field(row *tree.Node, name string, pos int) (*tree.Node, error) {
	if row.Type != record.Row {
		return nil, ty.Src.Fail(pos, syntax.StateWrongObject, "", "column notation .%s applied to type %s, which is not a composite type", name, row.Type)
	}
	fields := ty.RowDeclaration(row).Fields
	i := fields.Index(name)
	if i < 0 {
		return nil, ty.Src.Fail(pos, syntax.StateNoColumn, syntax.Suggest(name, syntax.NamesOf(fields)), "could not identify column %q in record data type", name)
	}
	return ty.FieldAt(row, i), nil
}

// FieldAt selects field i of a row whose fields are known.
func (ty Typer) FieldAt(row *tree.Node, i int) *tree.Node {
	if row.Kind == plan.ExprRow {
		return row.Args[i]
	}
	f := WithTextDefaults(ty.RowDeclaration(row)).Fields[i]
	n := tree.New(plan.ExprField, f.Type, row.Pos, row)
	n.Col, n.Declared = i, f.Declared
	return n
}

// WithField returns a row in which the nested field at path has another value.
func (ty Typer) WithField(row *tree.Node, path []string, value *tree.Node) (*tree.Node, error) {
	if _, err := ty.Field(row, path[0], value.Pos); err != nil {
		return nil, err
	}
	d := ty.RowDeclaration(row)
	fields, names := make([]*tree.Node, len(d.Fields)), make([]string, len(d.Fields))
	for i, f := range d.Fields {
		var err error
		switch names[i] = f.Name; {
		case f.Name != path[0]:
			fields[i] = ty.FieldAt(row, i)
		case len(path) > 1:
			fields[i], err = ty.WithField(ty.FieldAt(row, i), path[1:], value)
		default:
			fields[i], err = ty.CastField(value, f, false)
		}
		if err != nil {
			return nil, err
		}
	}
	out, err := ty.NewRow(value.Pos, fields, names)
	if err != nil {
		return nil, err
	}
	return DeclaredAs(out, d), nil
}

// RowIsNull returns row IS [NOT] NULL, which tests each field but not those of nested rows. It returns nil if the fields are unknown.
func (ty Typer) RowIsNull(row *tree.Node, not bool, pos int) *tree.Node {
	d := ty.RowDeclaration(row)
	if row.Type != record.Row || d.Kind != record.DeclaredRow {
		return nil
	}
	parts := make([]*tree.Node, len(d.Fields))
	for i := range parts {
		if parts[i] = tree.IsNull(ty.FieldAt(row, i)); not {
			parts[i] = tree.Not(parts[i])
		}
	}
	switch len(parts) {
	case 0:
		return tree.Boolean(true, pos) // of all of none
	case 1:
		return parts[0]
	}
	return tree.New(plan.ExprAnd, record.Boolean, pos, parts...)
}

// ToJSON is to_jsonb of any value; a row is an object of its fields.
func (ty Typer) ToJSON(n *tree.Node, pos int) (*tree.Node, error) {
	if d := ty.RowDeclaration(n); d.Kind == record.DeclaredRow {
		return ty.Call("record_to_jsonb", pos, []*tree.Node{n, tree.Text(WithTextDefaults(d).String(), pos)})
	}
	return ty.Call("to_jsonb", pos, []*tree.Node{n})
}

// IsUntypedRow reports whether n is a row of constants, at least one of which is an untyped literal.
func IsUntypedRow(n *tree.Node) bool {
	return n.Kind == plan.ExprRow && slices.ContainsFunc(n.Declared.Fields, isOpen) &&
		!slices.ContainsFunc(n.Args, func(arg *tree.Node) bool { return arg.Kind != plan.ExprConst && !IsUntypedRow(arg) })
}

// sameFields tells whether two rows have fields of the same types, whatever they are called.
func sameFields(a, b record.Declared) bool {
	a, b = WithTextDefaults(a), WithTextDefaults(b)
	if len(a.Fields) != len(b.Fields) {
		return false
	}
	for i, f := range a.Fields {
		if g := b.Fields[i]; f.Type != g.Type || f.Type.Elem() == record.Row && !sameFields(f.Declared, g.Declared) {
			return false
		}
	}
	return true
}

// CastRow casts n to the row type, or array of rows, of f. An explicit cast allows more conversions than an assignment.
func (ty Typer) CastRow(n *tree.Node, f record.Field, explicit bool) (*tree.Node, error) {
	from := ty.RowDeclaration(n)
	switch {
	case n.Kind == plan.ExprConst && n.Value.Null:
		return DeclaredAs(tree.Null(f.Type, n.Pos), f.Declared), nil
	case n.Kind == ExprParameter && n.Type == record.Unknown:
		return DeclaredAs(ty.inferParameter(n, f.Type), f.Declared), nil
	case n.Kind == plan.ExprConst && (n.Type == record.Unknown || n.Type == record.Text && explicit):
		v, err := f.Parse(string(n.Value.Bytes))
		if err != nil {
			return nil, ty.Src.LiteralError(n.Pos, err)
		}
		return DeclaredAs(tree.Constant(v, n.Pos), f.Declared), nil
	case n.Type == record.Text && explicit:
		name := "record_in"
		if f.Type.IsArray() {
			name = "record_array_in"
		}
		out, err := ty.Call(name, n.Pos, []*tree.Node{n, tree.Text(f.Declared.String(), n.Pos)})
		if err != nil {
			return nil, err
		}
		return DeclaredAs(out, f.Declared), nil
	case n.Type != f.Type || from.Kind != record.DeclaredRow:
		return nil, ty.Src.Fail(n.Pos, syntax.StateCannotCast, "", "cannot cast type %s to %s", n.Type, f.TypeName())
	case sameFields(from, f.Declared) && !f.Declared.Narrows():
		return DeclaredAs(n, f.Declared), nil
	case n.Type == record.Row:
		return ty.castFields(n, f, explicit)
	case n.Kind == plan.ExprCall && n.Func == "array":
		args := make([]*tree.Node, len(n.Args))
		for i, arg := range n.Args {
			var err error
			if args[i], err = ty.CastRow(arg, record.Field{Type: record.Row, Declared: f.Declared}, explicit); err != nil {
				return nil, err
			}
		}
		return ty.Call("array", n.Pos, args)
	case sameFields(from, f.Declared):
		out, err := ty.Call("assign", n.Pos, []*tree.Node{n, tree.Text(f.Declared.String(), n.Pos)})
		if err != nil {
			return nil, err
		}
		return DeclaredAs(out, f.Declared), nil
	}
	return nil, ty.Src.Unsupported(n.Pos, "cast the rows before you put them in an array", "a cast of an array of rows to %s is not supported", f.TypeName())
}

// castFields casts the fields of a row one by one.
func (ty Typer) castFields(n *tree.Node, f record.Field, explicit bool) (*tree.Node, error) {
	from, to := ty.RowDeclaration(n).Fields, f.Declared.Fields
	if len(from) != len(to) {
		few := map[bool]string{true: "few", false: "many"}[len(from) < len(to)]
		return nil, ty.Src.Fail(n.Pos, syntax.StateCannotCast, "", "cannot cast type record to %s: input has too %s columns", f.TypeName(), few)
	}
	fields, names := make([]*tree.Node, len(to)), make([]string, len(to))
	for i := range to {
		var err error
		field := ty.FieldAt(n, i)
		if from[i].Type == record.Unknown && field.Kind == plan.ExprConst {
			bare := *field
			bare.Type, bare.Value.Type = record.Unknown, record.Unknown
			field = &bare
		}
		if fields[i], err = ty.CastField(field, to[i], explicit); err != nil {
			return nil, err
		}
		names[i] = to[i].Name
	}
	row, err := ty.NewRow(n.Pos, fields, names)
	if err != nil {
		return nil, err
	}
	if row = DeclaredAs(row, f.Declared); n.Kind == plan.ExprRow {
		return row, nil
	}
	return DeclaredAs(tree.New(plan.ExprCase, record.Row, n.Pos, tree.IsNull(n), tree.Null(record.Row, n.Pos), row), f.Declared), nil
}

// CastField is CastRow for one field, which may be of any type.
func (ty Typer) CastField(n *tree.Node, f record.Field, explicit bool) (*tree.Node, error) {
	if f.Type.Elem() == record.Row {
		return ty.CastRow(n, f, explicit)
	}
	if !explicit && !Assignable(n.Type, f.Type) || explicit && n.Type != record.Unknown && !plan.Castable(n.Type, f.Type) {
		return nil, ty.Src.Fail(n.Pos, syntax.StateCannotCast, "add a cast", "cannot cast type record to a row type: field %q is of type %s, not %s", f.Name, f.TypeName(), n.Type)
	}
	if d := f.Declared; explicit && (d.Kind == record.DeclaredVarchar || d.Kind == record.DeclaredChar) && d.Size > 0 && !f.Type.IsArray() {
		n, err := ty.Coerce(n, f.Type)
		if err != nil {
			return nil, err
		}
		return ty.Call("text_fit", n.Pos, []*tree.Node{n, tree.BigInt(int64(d.Size), n.Pos)})
	}
	return ty.Assign(n, f.Type, f.Declared)
}

var errFieldCounts = fault.SQL(fault.Invalid, syntax.StateMismatch, "cannot compare record types with different numbers of columns")

// commonRow returns the declaration of rows as which both a and b can be had.
func commonRow(a, b record.Declared) (record.Declared, error) {
	if len(a.Fields) != len(b.Fields) {
		return a, errFieldCounts
	}
	if sameFields(a, b) && !slices.ContainsFunc(a.Fields, isOpen) {
		return a, nil
	}
	out := record.Declared{Kind: record.DeclaredRow}
	for i, f := range a.Fields {
		g, err := b.Fields[i], error(nil)
		switch {
		case f.Type == record.Row && g.Type == record.Row:
			f.Declared, err = commonRow(f.Declared, g.Declared)
		case f.Type == g.Type:
		case tree.Implicit(f.Type, g.Type):
			f = record.Field{Name: f.Name, Type: g.Type}
		case tree.Implicit(g.Type, f.Type):
			f = record.Field{Name: f.Name, Type: f.Type}
		default:
			err = fault.SQL(fault.Invalid, syntax.StateMismatch, "cannot compare dissimilar column types %s and %s at record column %d", f.Type, g.Type, i+1)
		}
		if err != nil {
			return a, err
		}
		out.Fields = append(out.Fields, f)
	}
	return out, nil
}

// widened is d without what its fields were declared as beyond their types.
func widened(d record.Declared) record.Declared {
	d.Fields = slices.Clone(d.Fields)
	for i := range d.Fields {
		if f := &d.Fields[i]; f.Type.Elem() == record.Row {
			f.Declared = widened(f.Declared)
		} else {
			f.Declared = record.Declared{}
		}
	}
	return d
}

// alike gives the rows among args, and arrays of them, fields of the same types, and literals in their places too.
func (ty Typer) alike(args []*tree.Node, isRow func(i int) bool) error {
	var common record.Declared
	fixed := false // by an array, whose rows are as they are
	for i, n := range args {
		d := ty.RowDeclaration(n)
		if !isRow(i) || d.Kind != record.DeclaredRow {
			continue
		}
		var err error
		switch {
		case common.Kind != record.DeclaredRow:
			common = d
		case n.Type.IsArray() && !fixed:
			common = d
		case !fixed:
			common, err = commonRow(common, d)
		}
		if err != nil {
			return ty.Src.LiteralError(n.Pos, err)
		}
		fixed = fixed || n.Type.IsArray()
	}
	if common = WithTextDefaults(common); common.Kind != record.DeclaredRow {
		return nil
	}
	other := func(n *tree.Node) bool {
		return n.Type.Elem() == record.Row && ty.RowDeclaration(n).String() != common.String()
	}
	if slices.ContainsFunc(args, other) {
		common = widened(common)
	}
	for i, n := range args {
		if !isRow(i) {
			continue
		}
		if d := ty.RowDeclaration(n); d.Kind == record.DeclaredRow && sameFields(d, common) {
			if d.String() != common.String() {
				args[i] = DeclaredAs(n, common)
			}
			continue
		}
		t := n.Type
		if t == record.Unknown {
			t = record.Row
		}
		var err error
		if args[i], err = ty.CastRow(n, record.Field{Type: t, Declared: common}, false); err != nil {
			return err
		}
	}
	return nil
}
