package bind

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// RowQuery is a Row whose expressions may have subqueries and volatile calls. If they have any, they must run as a query over the input rows.
type RowQuery struct {
	*Row
	env                *env
	ofFilter, ofValues []*tree.Subquery
}

// WithSubqueries returns a RowQuery whose subqueries can read some WITH queries.
func (r *Row) WithSubqueries(with []*syntax.CteDef) *RowQuery {
	return &RowQuery{Row: r, env: (&env{}).with(with)}
}

// Binders returns a binder for the condition of Query, and one for its outputs.
func (q *RowQuery) Binders() (filter, values *Binder) {
	filter, values = q.Binder(), q.Binder()
	filter.env, filter.subs, values.env, values.subs = q.env, &q.ofFilter, q.env, &q.ofValues
	return filter, values
}

// NeedsQuery reports whether the bound expressions are more than a projection.
func (q *RowQuery) NeedsQuery() bool { return len(q.ofFilter)+len(q.ofValues) > 0 }

// Analysis returns what the planner needs beside the result of Query.
func (q *RowQuery) Analysis() *tree.Analysis { return &q.a.Analysis }

// Query returns the query that computes the outputs for the rows that satisfy a condition. It can be called once.
func (q *RowQuery) Query(rows *record.Delta, filter *tree.Node, outs []Output) (*tree.Query, error) {
	given, err := q.a.givenQuery(&syntax.Select{Given: &syntax.Given{Columns: q.input, Rows: rows}})
	if err != nil {
		return nil, err
	}
	var input []*tree.Node
	for _, o := range given.Outs {
		input = append(input, q.a.ColumnNode(o.ID, 0))
	}
	return q.over(given.Rel, input, filter, outs)
}

// AnyRowsQuery is Query for rows about which the planner can assume nothing, so its plan reads all that a plan for actual rows can read. The
// input must be a BIGINT, and then the columns of table twice.
func (q *RowQuery) AnyRowsQuery(table *sql.Object, filter *tree.Node, outs []Output) (*tree.Query, error) {
	input := []*tree.Node{tree.BigInt(0, 0)}
	var scans [2]*tree.Rel
	for i := range scans {
		var err error
		if scans[i], _, err = q.a.scan(&syntax.FromItem{Kind: syntax.FromRelation}, table); err != nil {
			return nil, err
		}
		for _, id := range scans[i].Scan.Cols {
			input = append(input, q.a.ColumnNode(id, 0))
		}
	}
	return q.over(tree.Join(plan.JoinInner, scans[0], scans[1]), input, filter, outs)
}

// over applies the expressions to r, whose nodes in input are the input columns.
func (q *RowQuery) over(r *tree.Rel, input []*tree.Node, filter *tree.Node, outs []Output) (*tree.Query, error) {
	items := make([]tree.Item, len(input))
	for id, at := range q.pos {
		items[at] = tree.Item{ID: id, Node: input[at]}
	}
	r, err := q.a.ApplySubqueries(tree.Extend(r, items...), q.ofFilter)
	if err != nil {
		return nil, err
	}
	if r, err = q.a.ApplySubqueries(tree.Filter(r, filter), q.ofValues); err != nil {
		return nil, err
	}
	query := &tree.Query{Limit: -1}
	items = nil
	for _, o := range outs {
		id := q.a.newColumnOf(o.Name, o.Node)
		items, query.Outs = append(items, tree.Item{ID: id, Node: o.Node}), append(query.Outs, tree.Output{Name: o.Name, ID: id})
	}
	query.Rel = tree.Extend(r, items...)
	return query, nil
}
