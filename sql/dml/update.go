package dml

import (
	"slices"

	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// updateQuery returns the query of the rows, without what is bare: a select list would make it text.
func updateQuery(s *syntax.Update) *syntax.Select {
	q := *s.Rows
	q.Items = slices.Clone(q.Items)
	for i := range q.Items {
		if e := q.Items[i].Expr; syntax.IsBare(e) {
			q.Items[i].Expr = &syntax.Constant{At: syntax.At(e.Pos()), Kind: syntax.LitNull}
		}
	}
	return &q
}

// assignUpdate makes the query of UPDATE give the table's columns as they are, and then as they become.
func assignUpdate(s *syntax.Update, a *bind.Analyzer, b *bind.Binder, list []bind.Output, obj *sql.Object) ([]bind.Output, error) {
	n := len(obj.Columns)
	become := slices.Clone(list[:n])
	bare := a.Over(nil, "UPDATE")
	places, err := assignedColumns(s.Src, s.Set, obj)
	if err != nil {
		return nil, err
	}
	for i, c := range s.Set {
		value := list[n+i].Node
		switch e := s.Rows.Items[1+i].Expr; {
		case c.ToDefault && slices.Contains(NumberedColumns(obj), places[i]):
			return nil, s.Src.Unsupported(c.Pos(), "specify a value, such as nextval(...)", "setting serial or identity column %q to DEFAULT in UPDATE is not supported", c.Name)
		case c.ToDefault:
			if value, err = valueOfDefault(obj, places[i], c.Pos()); err == nil {
				a.Systems = a.Systems || needsSession(value)
			}
		case syntax.IsBare(e):
			value, err = bare.Bind(e)
		}
		if err != nil {
			return nil, err
		}
		if value, err = b.AssignTarget(become[places[i]].Node, c, value, obj); err != nil {
			return nil, err
		}
		become[places[i]] = bind.Output{Name: c.Name, Node: value, Pos: c.Pos()}
	}
	nodes := make([]*tree.Node, n)
	for i := range nodes {
		nodes[i] = become[i].Node
	}
	if err := regenerate(obj, nodes); err != nil {
		return nil, err
	}
	for i := range nodes {
		become[i].Node = nodes[i]
	}
	return append(list[:n:n], become...), nil
}
