package dml

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// excludedTable is what the row that was to be inserted is called in DO UPDATE.
const excludedTable = "excluded"

// nameConflict is what the table is called in the statement.
func nameConflict(s *syntax.Insert) string {
	if s.Alias != "" {
		return s.Alias
	}
	return s.Stream
}

// ConflictUpdate computes DO UPDATE. Its input is a BIGINT row number, the existing row and the excluded row. Its output is the row number,
// whether to update, and the new row. Rows that are not updated may be missing from the output.
type ConflictUpdate struct {
	Input record.Schema
	// Exprs is the computation, unless that has subqueries or volatile calls. Then the caller runs the query that Plan returns.
	Exprs *bind.RowExprs
	// Reads is a plan with all inputs of that query, or nil. It is not for execution.
	Reads *plan.Plan

	bind func() (*boundUpdate, error)
}

// boundUpdate is the bound clause.
type boundUpdate struct {
	row   *bind.RowQuery
	where *tree.Node
	outs  []bind.Output
}

// planConflict plans DO UPDATE SET ... [WHERE ...].
func planConflict(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, limits *sql.Restriction) (*ConflictUpdate, error) {
	u := &ConflictUpdate{Input: slices.Concat(ordinalField, obj.Columns, obj.Columns)}
	u.bind = func() (*boundUpdate, error) { return bindUpdate(s, ps, c, obj, limits) }
	b, err := u.bind()
	if err != nil {
		return nil, err
	}
	if !b.row.NeedsQuery() {
		u.Exprs = b.row.Project(b.outs)
		return u, nil
	}
	q, err := b.row.AnyRowsQuery(obj, b.where, b.outs)
	if err == nil {
		u.Reads, err = planner.Select(b.row.Analysis(), q)
	}
	return u, err
}

// Plan returns the query for some input rows, which it contains.
func (u *ConflictUpdate) Plan(rows *record.Delta) (*plan.Plan, error) {
	b, err := u.bind()
	if err != nil {
		return nil, err
	}
	q, err := b.row.Query(rows, b.where, b.outs)
	if err != nil {
		return nil, err
	}
	return planner.Select(b.row.Analysis(), q)
}

func bindUpdate(s *syntax.Insert, ps *typing.Parameters, c sql.Catalog, obj *sql.Object, limits *sql.Restriction) (*boundUpdate, error) {
	places, err := assignedColumns(s.Src, s.Set, obj)
	if err != nil {
		return nil, err
	}
	var with []*syntax.CteDef
	if s.Query != nil {
		with = s.Query.With
	}
	r := bind.NewRow(s.Src, c, ps, "ON CONFLICT DO UPDATE").WithSubqueries(with)
	ordinal := r.Add("", ordinalField)
	rows := r.Add(nameConflict(s), obj.Columns)
	r.Add(excludedTable, obj.Columns)
	r.Restrict(limits)
	where, b := r.Binders()
	become := make([]*tree.Node, len(obj.Columns))
	for i, c := range obj.Columns {
		become[i] = tree.Column(rows+i, c.Type, s.ConflictAt)
	}
	for i, a := range s.Set {
		var n *tree.Node
		if a.ToDefault {
			if n, err = valueOfDefault(obj, places[i], a.Pos()); err == nil && bind.IsVolatile(n) {
				err = s.Src.Unsupported(a.Pos(), "set the column with UPDATE", "a volatile DEFAULT is not supported in ON CONFLICT DO UPDATE")
			}
		} else if n, err = b.Bind(s.SetTo[i]); err == nil {
			n, err = b.AssignTarget(become[places[i]], a, n, obj) // over what it became so far: fields of a row are set one by one
		}
		if err != nil {
			return nil, err
		}
		become[places[i]] = n
	}
	if err := regenerate(obj, become); err != nil {
		return nil, err
	}
	update := tree.Boolean(true, s.ConflictAt)
	if s.UpdateWhere != nil {
		if update, err = where.Condition(s.UpdateWhere, "WHERE"); err != nil {
			return nil, err
		}
		update = tree.New(plan.ExprCoal, record.Boolean, s.ConflictAt, update, tree.Boolean(false, s.ConflictAt))
	}
	outs := []bind.Output{{Name: "ordinal", Node: tree.Column(ordinal, record.BigInt, s.ConflictAt)}, {Name: "update", Node: update}}
	for i, n := range become {
		outs = append(outs, bind.Output{Name: obj.Columns[i].Name, Node: n})
	}
	return &boundUpdate{r, update, outs}, nil
}
