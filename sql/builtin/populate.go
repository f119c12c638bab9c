package builtin

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// populate is jsonb_populate_record(base, from): a row like base, whose fields are those that from has by their names. e.syntax says that only
// the fields are asked for, so that a row of NULLs is as good as none.
func populate(ty typing.Typer, e *syntax.Call, args []*tree.Node) (*tree.Node, error) {
	if len(args) != 2 {
		return nil, ty.Src.Fail(e.Pos(), syntax.StateNoFunction, "write "+e.Name+"(NULL::table, json)", "%s takes a row and a JSON value", e.Name)
	}
	base := args[0]
	if base.Type != record.Row || ty.RowDeclaration(base).Kind != record.DeclaredRow {
		return nil, ty.Src.Fail(base.Pos, syntax.StateMismatch, "write NULL::table", "first argument of %s must be of a row type, not %s", e.Name, base.Type)
	}
	from, err := ty.Coerce(args[1], record.JSONB)
	if err != nil {
		return nil, err
	}
	row, err := fieldsFrom(ty, base, from)
	if err != nil || e.Syntax && tree.IsNullConst(base) {
		return row, err
	}
	return typing.DeclaredAs(tree.New(plan.ExprCase, record.Row, e.Pos(), tree.IsNull(from), base, row), ty.RowDeclaration(base)), nil
}

// fieldsFrom makes the row.
func fieldsFrom(ty typing.Typer, base, from *tree.Node) (*tree.Node, error) {
	d := ty.RowDeclaration(base)
	fields, names := make([]*tree.Node, len(d.Fields)), make([]string, len(d.Fields))
	for i, f := range d.Fields {
		names[i] = f.Name
		key := tree.Text(f.Name, from.Pos)
		value, err := FieldFromJSON(ty, f, from, key)
		if err != nil {
			return nil, err
		}
		if !tree.IsNullConst(base) { // what from doesn't have stays
			has, err := ty.Call("json_exists", from.Pos, []*tree.Node{from, key})
			if err != nil {
				return nil, err
			}
			value = tree.New(plan.ExprCase, f.Type, from.Pos, has, value, ty.FieldAt(base, i))
		}
		fields[i] = value
	}
	row, err := ty.NewRow(from.Pos, fields, names)
	if err != nil {
		return nil, err
	}
	return typing.DeclaredAs(row, d), nil
}

// FieldFromJSON extracts a field of a row from a JSON object, as jsonb_populate_record does.
func FieldFromJSON(ty typing.Typer, f record.Field, from, key *tree.Node) (*tree.Node, error) {
	if f.Type.IsArray() && f.Type.Elem() == record.Row {
		return nil, ty.Src.Unsupported(from.Pos, "expand it with jsonb_populate_recordset", "the field %q, an array of rows, is not supported here", f.Name)
	}
	get := "json_get_text"
	switch {
	case f.Type.IsArray():
		get = "json_get_array"
	case f.Type == record.Row, f.Type == record.JSONB:
		get = "json_get"
	}
	value, err := ty.Call(get, from.Pos, []*tree.Node{from, key})
	if err != nil {
		return nil, err
	}
	if get == "json_get" {
		text, err := ty.Call("json_get_text", from.Pos, []*tree.Node{from, key})
		if err != nil {
			return nil, err
		}
		none := tree.Null(f.Type, from.Pos)
		if f.Type == record.JSONB {
			return tree.New(plan.ExprCase, f.Type, from.Pos, tree.IsNull(text), none, value), nil
		}
		none = typing.DeclaredAs(none, f.Declared)
		row, err := fieldsFrom(ty, none, value)
		if err != nil {
			return nil, err
		}
		return typing.DeclaredAs(tree.New(plan.ExprCase, f.Type, from.Pos, tree.IsNull(text), none, row), f.Declared), nil
	}
	if value, err = ty.Coerce(value, f.Type); err != nil {
		return nil, err
	}
	return ty.Assign(value, f.Type, f.Declared)
}
