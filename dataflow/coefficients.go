package dataflow

import (
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// markCoefficients sets Link.Coefficients, from the last operator backward. The stage's output is always text.
func markCoefficients(ops []plan.Op, links []operator.Link) {
	for i := len(ops) - 2; i >= 0; i-- {
		if !slices.ContainsFunc(ops[i].Schema, func(f record.Field) bool { return f.Type == record.Numeric }) {
			continue
		}
		accepted := make([]bool, len(ops[i].Schema))
		for c, f := range ops[i].Schema {
			accepted[c] = f.Type == record.Numeric
			for reader := i + 1; reader < len(ops) && accepted[c]; reader++ {
				accepted[c] = !slices.Contains(ops[reader].Inputs, i) || acceptsCoefficients(&ops[reader], &links[reader], c)
			}
		}
		links[i].Coefficients = accepted
	}
}

// acceptsCoefficients reports whether an operator can read a column of its input as coefficients. Every expression can; see kernel.ColumnRef.
func acceptsCoefficients(op *plan.Op, out *operator.Link, col int) bool {
	switch {
	case op.HasTTL():
	case op.Kind == plan.OpProject:
		return true
	case op.Kind == plan.OpFilter:
		return col < len(out.Coefficients) && out.Coefficients[col]
	case op.Kind == plan.OpAggregate && op.Aggregate != nil:
		return onlySums(op.Aggregate, col)
	}
	return false
}

// onlySums reports whether an aggregate does nothing with a column but sum or count its values.
func onlySums(a *plan.Aggregate, col int) bool {
	if a.Phase.ReadsPartials() || a.Panes != nil || a.Session != nil || slices.Contains(a.Keys, col) {
		return false
	}
	only := true
	for i := range a.Aggs {
		g := &a.Aggs[i]
		if g.KeepsValues() || !slices.Contains([]plan.AggFunc{plan.AggSum, plan.AggAvg, plan.AggCount, plan.AggCountStar}, g.Func) {
			operator.EachAggColumn(g, func(c int) { only = only && c != col })
		}
	}
	return only
}

// Coefficients returns Link.Coefficients of a leaf: the columns that Push accepts in that form.
func (f *Fragment) Coefficients(op int) []bool { return f.links[op].Coefficients }
