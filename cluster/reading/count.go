package reading

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// countsAll tells whether a stage of an ad-hoc query does nothing but count the rows of its scan.
func countsAll(st *plan.Stage) bool {
	scan, last := st.Ops[0].Scan, len(st.Ops)-1
	if scan == nil || last < 1 || last > 2 || !onlyCounts(st.Ops[last].Aggregate) || st.Ops[last].Aggregate.Phase != plan.AggPartial {
		return false
	}
	varies := func(e plan.Expr) bool { return e.Kind != plan.ExprConst }
	if project := st.Ops[1].Project; last == 2 && (project == nil || slices.ContainsFunc(project.Exprs, varies)) { // count(1) has a constant
		return false
	}
	return len(scan.Columns) == 0 && scan.Index == nil && len(scan.Keys)+len(scan.KeyPrefix)+len(scan.KeyAmong) == 0
}

// onlyCounts reports whether an aggregation, which may be nil, has one group and nothing but unfiltered counts.
func onlyCounts(a *plan.Aggregate) bool {
	return a != nil && len(a.Keys) == 0 &&
		!slices.ContainsFunc(a.Aggs, func(g plan.Agg) bool { return g.Func != plan.AggCountStar && g.Func != plan.AggCount || g.Filter != 0 })
}

// countView pushes one row that stands for all of a view's in a partition, by its weight. False: they have to be read.
func (pr *Partitions) countView(ctx context.Context, s *PartitionScan, scan *plan.Scan, p ids.PartitionID) (bool, error) {
	rows, ok, err := pr.views.Count(ctx, ids.StreamID(scan.Object), p, s.asOf)
	if !ok || err != nil || rows <= 0 {
		return ok, err
	}
	return true, s.Push(&record.Delta{N: 1, Weights: []int64{rows}})
}
