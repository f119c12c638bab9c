package bind

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// rowOf checks ROW(a, b), of which t.* are the columns of t.
func (b *Binder) rowOf(e *syntax.RowOf) (*tree.Node, error) {
	var fields []*tree.Node
	bare := map[int]bool{} // literals without a type, which another row may give them
	for _, f := range e.Fields {
		list := []syntax.Expr{f}
		if r, ok := f.(*syntax.ColumnRef); ok && r.Row {
			cols, _ := b.relationRow(r)
			if list = nil; cols == nil {
				return nil, b.scope.unknownTable(b.src, f.Pos(), r.Name)
			}
			for _, c := range cols {
				list = append(list, c)
			}
		}
		for _, f := range list {
			n, err := b.Bind(f)
			if err != nil {
				return nil, err
			}
			bare[len(fields)] = n.Type == record.Unknown && n.Kind == plan.ExprConst
			if n, err = b.Typer().OrText(n); err != nil {
				return nil, err
			}
			fields = append(fields, n)
		}
	}
	row, err := b.Typer().NewRow(e.Pos(), fields, nil)
	if err != nil {
		return nil, err
	}
	for i := range fields {
		if bare[i] {
			row.Declared.Fields[i].Type = record.Unknown
		}
	}
	return row, nil
}

// relationValue is the row of the relation that a name means, NULL where an outer join found none; nil: it means no relation.
func (b *Binder) relationValue(r *syntax.ColumnRef) (*tree.Node, error) {
	cols, missing := b.relationRow(r)
	if cols == nil {
		return nil, nil
	}
	fields, names := make([]*tree.Node, len(cols)), make([]string, len(cols))
	for i, c := range cols {
		var err error
		if fields[i], err = b.Bind(c); err != nil {
			return nil, err
		}
		names[i] = c.Name
	}
	row, err := b.Typer().NewRow(r.Pos(), fields, names)
	if err != nil || missing == nil {
		return row, err
	}
	none, err := b.Bind(missing)
	if err != nil {
		return nil, err
	}
	return tree.New(plan.ExprCase, record.Row, r.Pos(), none, tree.Null(record.Row, r.Pos()), row), nil
}

// columnRef finds what a name means: a column; the row of a relation; and as in Flink, r.a is the field a of the column r.
func (b *Binder) columnRef(e *syntax.ColumnRef) (*tree.Node, error) {
	if e.Row {
		if n, err := b.relationValue(e); n != nil || err != nil {
			return n, err
		}
		return nil, b.scope.unknownTable(b.src, e.Pos(), e.Name)
	}
	c, err := b.scope.resolve(b.src, e)
	if err == nil {
		b.noteReference(e, c)
		return tree.Column(c.id, c.typ, e.Pos()), nil
	}
	if fault.KindOf(err) == fault.Denied {
		return nil, err
	}
	if n := b.argumentNamed(e); n != nil {
		return n, nil
	}
	if e.Table == "" {
		n, rowErr := b.relationValue(e)
		if n == nil && rowErr == nil {
			return nil, err
		}
		return n, rowErr
	}
	if c, rowErr := b.scope.resolve(b.src, &syntax.ColumnRef{At: e.At, Name: e.Table}); rowErr == nil && c.typ == record.Row {
		return b.Typer().Field(tree.Column(c.id, c.typ, e.Pos()), e.Name, e.Pos())
	}
	return nil, err
}

// FieldOf checks (row).name.
func (b *Binder) fieldOf(e *syntax.FieldOf) (*tree.Node, error) {
	if r, ok := e.Row.(*syntax.ColumnRef); ok && r.Table == "" {
		if cols, _ := b.relationRow(r); cols != nil {
			return b.Bind(&syntax.ColumnRef{At: r.At, Table: r.Name, Name: e.Name})
		}
	}
	row, err := b.Bind(e.Row)
	if r, ok := e.Row.(*syntax.ColumnRef); e.Dotted && ok && (err != nil || row.Type != record.Row) { // or schema.table.column
		if cols, _ := b.relationRow(&syntax.ColumnRef{At: r.At, Name: r.Name, Row: true}); cols != nil {
			return b.Bind(&syntax.ColumnRef{At: e.At, Table: r.Name, Name: e.Name})
		}
	}
	if err != nil {
		return nil, err
	}
	return b.Typer().Field(row, e.Name, e.Pos())
}

// allFields are the columns that (row).* means.
func (b *Binder) allFields(e *syntax.AllFields) ([]Output, error) {
	of := e.Row
	if c, ok := of.(*syntax.Call); ok && syntax.Populates(c.Name) != "" {
		bare := *c
		bare.Syntax = true
		of = &bare
	}
	row, err := b.Bind(of)
	if err != nil {
		return nil, err
	}
	if row.Type != record.Row {
		return nil, b.src.Fail(e.Pos(), syntax.StateWrongObject, "", "type %s is not composite", row.Type)
	}
	return b.fieldsOf(row), nil
}

func (b *Binder) fieldsOf(row *tree.Node) []Output {
	fields := b.Typer().RowDeclaration(row).Fields
	out := make([]Output, len(fields))
	for i, f := range fields {
		out[i] = Output{Name: f.Name, Node: b.Typer().FieldAt(row, i), Pos: row.Pos}
	}
	return out
}

// items checks what stands for one column or more in a select list.
func (b *Binder) items(item syntax.SelectItem) ([]Output, error) {
	if all, ok := item.Expr.(*syntax.AllFields); ok {
		return b.allFields(all)
	}
	out, err := b.item(item)
	return []Output{out}, err
}
