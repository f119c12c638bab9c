package dml

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// RETURNING of INSERT is computed when the rows are known; that of UPDATE and DELETE by the query that finds them, where
// the other tables of FROM and USING are at hand too.

// planInsertReturning plans RETURNING of INSERT.
func planInsertReturning(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, limits *sql.Restriction) (*bind.RowExprs, error) {
	r := bind.NewRow(s.Src, c, ps, "RETURNING")
	outs := []bind.Output{{Name: "ordinal", Node: tree.Column(r.Add("", ordinalField), record.BigInt, s.StreamAt)}}
	r.Add(nameConflict(s), obj.Columns)
	r.Restrict(limits)
	if obj.Kind == syntax.ObjectTable {
		r.AddHidden(nameConflict(s), replacedField)
	}
	list, err := r.Binder().Returning(s.Returning)
	if err != nil {
		return nil, err
	}
	return r.Project(append(outs, list...)), nil
}

// ordinalField tells rows that are computed apart.
var ordinalField = record.Schema{{Name: "", Type: record.BigInt}}

// replacedField tells rows that ON CONFLICT has changed, for which it isn't 0, from new ones. In PostgreSQL it is the transaction that ended the row.
var replacedField = record.Field{Name: "xmax", Type: record.BigInt}

// addReturning adds RETURNING to the outputs of an UPDATE's or DELETE's query. The first outputs are the table's columns as
// they are, then, of UPDATE, as they become, which is what RETURNING is about.
func (c *Change) addReturning(items []syntax.SelectItem, a *bind.Analyzer, b *bind.Binder, list []bind.Output) ([]bind.Output, error) {
	if len(items) == 0 {
		return list, nil
	}
	n := len(c.Table.Columns)
	become := map[int]*tree.Node{}
	if c.Kind == ChangeUpdate {
		for i := range n {
			become[list[i].Node.Col] = list[n+i].Node
		}
	}
	outs, err := b.Returning(items)
	if err != nil {
		return nil, err
	}
	for _, o := range outs {
		c.Returned = append(c.Returned, a.FieldOf(o))
		if o.Node, err = o.Node.Rewrite(func(n *tree.Node) (*tree.Node, error) {
			if n.Kind == plan.ExprCol {
				if r, ok := become[n.Col]; ok {
					return r, nil
				}
				return n, nil
			}
			return nil, nil
		}); err != nil {
			return nil, err
		}
		list = append(list, o)
	}
	return list, nil
}
