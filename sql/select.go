package sql

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PlanSelect plans an ad-hoc query: a stage for each relation that it scans runs in every partition and hands its rows to
// the node that was asked, where the last stage does the rest. A query that scans nothing has that stage only. Errors:
// 42P01 (unknown relation), 42703 (unknown column), 42702 (ambiguous), 42883 (no such function or operator), 42803
// (grouping), 42804 (types), 42P20 (window functions), 21000 (a scalar subquery of more rows), 0A000, and those of
// literals.
func PlanSelect(s *syntax.Select, c Catalog) (*plan.Plan, error) {
	a := newAnalyzer(s.Src, c, valuesOf(s.Base))
	a.Shows, a.ByKey = true, true
	return planAdHoc(a, s)
}

func planAdHoc(a *analyzer, s *syntax.Select) (*plan.Plan, error) {
	q, err := a.query(s, &env{})
	if err == nil {
		err = a.printResult(q)
	}
	if err != nil {
		return nil, err
	}
	origins := a.origins(q)
	p, err := planner.Select(&a.Analysis, q)
	if err == nil {
		p.Origins = origins
	}
	return p, err
}

// origins returns where the columns of a query's result stand.
func (a *analyzer) origins(q *tree.Query) []plan.Origin {
	out := make([]plan.Origin, len(q.Outs))
	for i, o := range q.Outs {
		out[i] = a.Cols.Of(o.ID).Origin
	}
	return out
}

// describeSelect returns the result's columns.
func describeSelect(s *syntax.Select, ps *parameters, c Catalog) (record.Schema, []plan.Origin, error) {
	a := newAnalyzer(s.Src, c, ps)
	a.Shows = true
	q, err := a.query(s, &env{})
	if err == nil {
		err = a.printResult(q)
	}
	if err != nil {
		return nil, nil, err
	}
	out := record.Schema{}
	for _, o := range q.Outs {
		out = append(out, a.Field(o.Name, o.ID))
	}
	return out, a.origins(q), nil
}
