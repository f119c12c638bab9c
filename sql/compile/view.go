package compile

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PlanView plans a materialized view, and returns the IDs of the objects that it uses. Errors are those of PlanSelect, 42701 (a duplicate column) and
// 22023 (an option that does not apply to the query).
func PlanView(v *syntax.CreateView, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	return planView(v, c, nil, nil)
}

// planView is PlanView for a view that must keep the integer types of some existing columns.
func planView(v *syntax.CreateView, c sql.Catalog, kept record.Schema, joins *tree.JoinOptions) (p *plan.Plan, dependsOn []uint64, err error) {
	if p, dependsOn, err = planStamped(v, c, kept, joins); err != nil {
		return nil, dependsOn, err
	}
	return p, dependsOn, checkTiming(p, v, c)
}

// planStamped plans a view, with the stamps of its rows if it needs them.
func planStamped(v *syntax.CreateView, c sql.Catalog, kept record.Schema, joins *tree.JoinOptions) (p *plan.Plan, dependsOn []uint64, err error) {
	a, options := bind.NewAnalyzer(v.Src, c, nil), viewOptions(v)
	options.Joins = joins
	p, unordered, err := planWith(a, v, options, kept)
	if err != nil || !v.Stamps && !unordered || p.Retention > 0 || !p.Appends() {
		return p, a.DependsOn(), err
	}
	// Only the plan shows whether the view is append-only, so the stamps need a second pass.
	options.Stamps = true
	stamped, _, err := planWith(bind.NewAnalyzer(v.Src, c, nil), v, options, kept)
	if err == nil && stamped.Stamped() && stamped.Appends() {
		p = stamped
	}
	return p, a.DependsOn(), err
}

// planWith plans a view with options. unordered reports that it reads a widened stream, in which the records of a key can be in several partitions.
func planWith(a *bind.Analyzer, v *syntax.CreateView, options tree.ViewOptions, kept record.Schema) (p *plan.Plan, unordered bool, err error) {
	a.Live, a.View = true, options
	q, err := a.Query(v.Query)
	if err != nil {
		return nil, false, err
	}
	if err := nameOutputs(v, q); err != nil {
		return nil, false, err
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		unordered = unordered || r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanStream && r.Scan.Object.Widened
	})
	a.ApplyCut(q)
	if err := a.KeepWidths(q, kept); err != nil {
		return nil, false, err
	}
	if a.View.FinalOver = a.FinalOver(q); v.EmitFinal && !a.View.FinalOver {
		if err := emitFinal(a, v, q); err != nil {
			return nil, false, err
		}
	}
	reported := ReportedWhenStored(a, q)
	if p, err = planner.View(&a.Analysis, q); err == nil {
		p.Reported = reported
	}
	return p, unordered, err
}

func viewOptions(v *syntax.CreateView) tree.ViewOptions {
	return tree.ViewOptions{
		StateTTL: v.StateTTL, StateTTLAt: v.StateTTLAt, Retention: v.Retention, RetentionAt: v.RetentionAt, Final: v.EmitFinal, FinalAt: v.EmitAt,
		SeparateAggregates: v.SeparateAggregates, FilterAfterGrouping: v.FilterAfterGrouping,
	}
}

// emitFinal holds the rows of a windowed query back until their window is over.
func emitFinal(a *bind.Analyzer, v *syntax.CreateView, q *tree.Query) error {
	outer, in := &q.Rel, q.Rel
	for in.Kind == tree.RelExtend { // below the columns computed last
		outer, in = &in.In[0], in.In[0]
	}
	ends, err := finalAt(a, v, &in)
	if err != nil {
		return err
	}
	ends = distinctEnds(in, ends)
	if len(ends) > 1 { // a row of several windows is final when the last of them is over
		args := make([]*tree.Node, len(ends))
		for i, id := range ends {
			if args[i] = a.ColumnNode(id, 0); args[i].Type != record.TimestampTZ {
				args[i] = tree.New(plan.ExprCast, record.TimestampTZ, 0, args[i])
			}
		}
		last := a.Cols.Add(tree.ColumnInfo{Name: "window_end", Type: record.TimestampTZ, ByTick: a.Cols.Of(ends[0]).ByTick})
		in = tree.Extend(in, tree.Item{ID: last, Node: tree.Call("greatest", record.TimestampTZ, 0, args...)})
		ends = []int{last}
	}
	*outer = &tree.Rel{Kind: tree.RelEmit, In: []*tree.Rel{in}, Cols: ends}
	return nil
}

// distinctEnds drops the window ends that a join or filter of r says are equal to others.
func distinctEnds(r *tree.Rel, ends []int) []int {
	var preds []*tree.Node
	var visit func(r *tree.Rel)
	visit = func(r *tree.Rel) {
		if r.Kind == tree.RelFilter || r.Kind == tree.RelJoin && r.Join == plan.JoinInner {
			preds = append(preds, r.Preds...)
		}
		if r.Kind == tree.RelFilter || r.Kind == tree.RelExtend || r.Kind == tree.RelJoin && r.Join == plan.JoinInner {
			for _, in := range r.In {
				visit(in)
			}
		}
	}
	visit(r)
	var out []int
	for _, id := range ends {
		if !slices.ContainsFunc(preds, func(n *tree.Node) bool {
			if n.Kind != plan.ExprCall || n.Func != "eq" || n.Args[0].Kind != plan.ExprCol || n.Args[1].Kind != plan.ExprCol {
				return false
			}
			c, d := n.Args[0].Col, n.Args[1].Col
			return c == id && slices.Contains(out, d) || d == id && slices.Contains(out, c)
		}) {
			out = append(out, id)
		}
	}
	return out
}

// nameOutputs applies the names given to the view's columns, and checks them.
func nameOutputs(v *syntax.CreateView, q *tree.Query) error {
	if len(v.Columns) > len(q.Outs) {
		return v.Src.Fail(v.Columns[len(q.Outs)].Pos(), syntax.StateSyntax, "", "more column names are specified than the query's %d columns", len(q.Outs))
	}
	for i, c := range v.Columns {
		q.Outs[i].Name, q.Outs[i].Pos = c.Name, c.Pos()
	}
	seen := map[string]bool{}
	for _, o := range q.Outs {
		switch {
		case seen[o.Name]:
			return v.Src.Fail(o.Pos, syntax.StateDuplicate, "give one an alias with AS", "column %q appears more than once in the view", o.Name)
		case slices.Contains(reservedOutputs, o.Name):
			return v.Src.Fail(o.Pos, syntax.StateReservedName, "give it an alias with AS", "column name %q is reserved", o.Name)
		}
		if err := syntax.CheckName(v.Src, o.Pos, o.Name); err != nil {
			return err
		}
		seen[o.Name] = true
	}
	return nil
}

// reservedOutputs stand beside a view's columns in what SUBSCRIBE writes.
var reservedOutputs = []string{"_tick", "_weight", "_progress"}

// ofOneTime tells whether only records of a row's own times make and change it, so that it is final once the watermark has reached them.
func ofOneTime(r *tree.Rel) bool {
	switch r.Kind {
	case tree.RelScan, tree.RelFilter, tree.RelExtend, tree.RelUnnest, tree.RelAggregate:
	case tree.RelJoin:
		if r.Join != plan.JoinInner {
			return false
		}
	default:
		return false
	}
	return !slices.ContainsFunc(r.In, func(in *tree.Rel) bool { return !ofOneTime(in) })
}

// finalAt returns the columns of in that the watermark must have reached until its rows are final: the ends of windows,
// else what their starts tell, else event times. It computes those that aren't there.
func finalAt(a *bind.Analyzer, v *syntax.CreateView, in **tree.Rel) ([]int, error) {
	var ends, starts []int
	for _, id := range (*in).Outs() {
		if w := a.Cols.Of(id).Window; w != nil && w.End {
			ends = append(ends, id)
		} else if w != nil {
			starts = append(starts, id)
		}
	}
	if len(ends) == 0 && len(starts) > 0 {
		if ends = starts[:1]; a.Cols.Of(ends[0]).Window.Size == 0 {
			return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "group by window_start, window_end", "emit = 'final' requires the query to group by the window's end")
		}
	}
	if len(ends) == 0 && ofOneTime(*in) {
		for _, id := range (*in).Outs() {
			if a.Cols.Of(id).Timed {
				ends = append(ends, id)
			}
		}
	}
	if len(ends) == 0 {
		return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "group by window_start, window_end FROM TUMBLE(...), or omit the option", "emit = 'final' needs a query grouped by a window")
	}
	var items []tree.Item
	for i, id := range ends {
		info := *a.Cols.Of(id)
		if !info.Timed {
			return nil, a.Src.Fail(v.EmitAt, syntax.StateParameter, "declare a WATERMARK on the stream for the window's time column",
				"emit = 'final' requires a window over the stream's WATERMARK column, or over a view column derived from it")
		}
		if info.Lag == 0 {
			continue
		}
		ends[i] = a.Cols.Add(tree.ColumnInfo{Name: "final_at", Type: info.Type, ByTick: info.ByTick})
		lag := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: info.Lag}}, 0)
		items = append(items, tree.Item{ID: ends[i], Node: tree.Call("add", info.Type, 0, a.ColumnNode(id, 0), lag)})
	}
	*in = tree.Extend(*in, items...)
	return ends, nil
}

// CheckPlainView binds the query of a plain view, and returns its columns and the IDs of the objects that it uses. Errors are those of PlanSelect, and
// 42701 (a duplicate column).
func CheckPlainView(v *syntax.CreatePlainView, c sql.Catalog) (columns record.Schema, dependsOn []uint64, err error) {
	a := bind.NewAnalyzer(v.Src, c, nil)
	a.OmitsDefinerReads = true
	a.Stored = true
	q, err := a.Query(v.Query)
	if err != nil {
		return nil, nil, err
	}
	if err := nameOutputs(&v.CreateView, q); err != nil {
		return nil, nil, err
	}
	for _, o := range q.Outs {
		columns = append(columns, a.Field(o.Name, o.ID))
	}
	return columns, a.DependsOn(), nil
}
