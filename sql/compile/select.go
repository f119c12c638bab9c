package compile

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// PlanSelect plans an ad-hoc query. Each scan is a stage that runs in every partition, and the last stage runs on the node that received the query.
// Errors include 42P01 (unknown relation), 42703 (unknown column), 42702 (ambiguous name), 42883 (unknown function or operator), 42803 (grouping), 42804
// (types), 42P20 (window functions), 21000 (a scalar subquery with several rows) and 0A000.
func PlanSelect(s *syntax.Select, c sql.Catalog) (*plan.Plan, error) {
	a := bind.NewAnalyzer(s.Src, c, typing.ParametersOf(s.Base))
	a.Shows, a.ByKey = true, true
	return planAdHoc(a, s)
}

func planAdHoc(a *bind.Analyzer, s *syntax.Select) (*plan.Plan, error) {
	q, err := a.Query(s)
	if err == nil {
		err = a.FormatResult(q)
	}
	if err != nil {
		return nil, err
	}
	origins := origins(a, q)
	p, err := planner.Select(&a.Analysis, q)
	if err == nil {
		p.Origins = origins
	}
	return p, err
}

// origins returns where the columns of a query's result stand.
func origins(a *bind.Analyzer, q *tree.Query) []plan.Origin {
	out := make([]plan.Origin, len(q.Outs))
	for i, o := range q.Outs {
		out[i] = a.Cols.Of(o.ID).Origin
	}
	return out
}

// describeSelect returns the result's columns.
func describeSelect(s *syntax.Select, ps *typing.Parameters, c sql.Catalog) (record.Schema, []plan.Origin, error) {
	a := bind.NewAnalyzer(s.Src, c, ps)
	a.Shows = true
	q, err := a.Query(s)
	if err == nil {
		err = a.FormatResult(q)
	}
	if err != nil {
		return nil, nil, err
	}
	out := record.Schema{}
	for _, o := range q.Outs {
		out = append(out, a.Field(o.Name, o.ID))
	}
	return out, origins(a, q), nil
}
