package inherit

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
)

// result adapts the new plan, and describes the decisions.
func (c *comparison) result() *Result {
	r, last := &Result{RowsKept: c.output != nil}, c.last()
	keeps := r.RowsKept || len(c.partialFeeds) > 0
	for _, n := range c.nodes {
		keeps = keeps || n.old != nil || c.feeds[n] != nil
		if n.hasState() {
			partly := slices.ContainsFunc(n.inputs, func(in *node) bool { return c.partialFeeds[in] != nil })
			restored := partly || slices.ContainsFunc(n.inputs, func(in *node) bool { return c.feeds[in] != nil && c.feeds[in].Stored != nil })
			r.Operators = append(r.Operators, Operator{n.op, n.old != nil, restored, partly})
		}
		if n.op.Probe != nil && !c.mayProbe(n) {
			n.op.Probe, n.op.ProbeIndex = nil, nil
		}
		if n.op.MultiJoin != nil {
			c.markLackingNulls(n)
		}
		if n.old != nil {
			adapt(n)
			r.Diverged, r.OtherInput = r.Diverged || n.changed, r.OtherInput || n.otherInput
		}
		if scan := n.op.Scan; scan != nil && c.needed[n] && c.feeds[n] == nil && !slices.Contains(r.Backfilled, scan.Object) {
			r.Backfilled = append(r.Backfilled, scan.Object)
		}
	}
	for _, object := range r.Backfilled {
		from := c.without(func(scanned uint64) bool { return scanned == object })
		// An operator that starts without state also matters if the rows are kept, because it computes the later ones.
		if c.Incomplete(object) && slices.ContainsFunc(c.nodes, func(n *node) bool {
			return !from[n] && (n.hasState() && !(isLookup(n.op) && from[n.inputs[1]]) || n == last && !r.RowsKept)
		}) {
			r.Lost = append(r.Lost, object)
		}
	}
	if keeps {
		r.Steps = c.steps()
		r.Diverged = r.Diverged || c.Diverged || c.byName || c.open != nil || c.old.Plan.Retention != c.next.Plan.Retention
	}
	complete := r.RowsKept || c.without(c.Incomplete)[last] && (!c.Diverged || c.without(func(uint64) bool { return true })[last])
	r.SameRows = c.byName || complete && c.consistent()[last] && last.rows.id() == c.was.rows.id()
	r.SamePlace = c.byName && c.old.Plan.Placed == nil && c.next.Plan.Placed == nil || last.place.id() == c.was.place.id()
	r.Columns, r.OnlyAddsColumns = c.columns(), c.onlyAddsColumns()
	c.prove(r)
	r.FiltersByAdded = c.filtersByAdded()
	return r
}

func (c *comparison) onlyAddsColumns() bool {
	for i, f := range c.old.Plan.Output {
		if at := c.next.Plan.Output.Index(f.Name); at < 0 || c.last().cols[at].id != c.was.cols[i].id {
			return false
		}
	}
	return c.last().rows.id() == c.was.rows.id()
}

// ReadsEarlierInput reports whether the new plan would be applied to rows that the old plan has processed, other than to prepare an operator.
func (r *Result) ReadsEarlierInput(old func(object uint64) bool) bool {
	return !r.RowsKept && slices.ContainsFunc(r.Backfilled, old)
}

// adapt changes the plan of an operator that is kept, so that it fits the state.
func adapt(n *node) {
	if top := n.op.TopN; top != nil {
		top.Rows = top.Rows && n.old.op.TopN.Rows
	}
	if j := n.op.Join; j != nil && n.reload == nil {
		j.Dense = n.old.op.Join.Dense
	}
	a := n.op.Aggregate
	if a == nil {
		return
	}
	was := n.old.op.Aggregate
	a.Aggs, a.Packed, a.Rows = n.aggregates, was.Packed, a.Rows && aggregate.HasAllGroups(was)
	// The earlier phases must divide the values among the same sets, and encode them alike.
	for _, partial := range n.partials() {
		partial.Aggs, partial.Packed = withCohorts(partial.Aggs, a.Aggs), append(n.old.partials(), was)[0].Packed
	}
}

// withCohorts returns a copy of the aggregates of an earlier phase that has the cohorts of the final phase.
func withCohorts(aggs, final []plan.Agg) []plan.Agg {
	aggs = slices.Clone(aggs)
	for i := range aggs {
		aggs[i].Cohort = final[i].Cohort
	}
	return aggs
}

// partials returns the earlier phases of a grouping. There are several if it is split, or reads a union.
func (n *node) partials() (out []*plan.Aggregate) {
	for below := slices.Clone(n.inputs); n.op.Aggregate.Phase == plan.AggFinal && len(below) > 0; below = below[1:] {
		partial := below[0].op.Aggregate
		if partial != nil {
			out = append(out, partial)
		}
		if partial == nil || partial.Phase == plan.AggDedup {
			below = append(below, below[0].inputs...)
		}
	}
	return out
}

func (c *comparison) steps() Steps {
	steps := make(Steps, len(c.next.Plan.Stages))
	for _, n := range c.nodes {
		s, feed := &steps[n.stage], c.feeds[n]
		if s.Feeds = append(s.Feeds, n.reload...); n.old != nil && n.reload == nil {
			s.Kept = append(s.Kept, Kept{
				Op: n.index, FromStage: n.old.stage, FromOp: n.old.index, Aggs: n.aggs, Fill: n.fill, Held: n.held, Groups: n.groups,
				Replay: c.needed[n] && feed == nil,
			})
			keepValues(steps, n)
		}
		if n == c.open {
			s.Open = &OpenWindows{n.index, c.windowColumn(n)}
		}
		if some := cmp.Or(feed, c.partialFeeds[n]); some != nil {
			s.Feeds = append(s.Feeds, *some)
		}
		if (n.op.Kind == plan.OpScan || n.op.Kind == plan.OpInput) && (!c.needed[n] || feed != nil) {
			s.Skipped = append(s.Skipped, n.index)
		}
		s.Silent = !c.needed[n] && n.stage != c.last().stage // the stage's last operator decides
	}
	steps[c.last().stage].Output = c.output
	return steps
}

// columns describes the output columns.
func (c *comparison) columns() []Column {
	out := make([]Column, len(c.next.Plan.Output))
	for i, f := range c.next.Plan.Output {
		column, t := &out[i], c.last().cols[i]
		if column.Equals = indexOf(c.was.cols, t); c.byName {
			column.Equals = c.old.Plan.Output.Index(f.Name)
			if column.Added = column.Equals < 0; !column.Added {
				column.From = []int{column.Equals}
			}
			if !column.Added && c.old.Plan.Output[column.Equals].Type != f.Type {
				column.Equals = -1
			}
			continue
		}
		column.Added = c.open != nil && c.output.Exprs[i].Const != nil && c.output.Exprs[i].Const.Null
		leaves := t.leaves()
		column.Aggregates = slices.ContainsFunc(leaves, func(leaf *term) bool { return leaf.of != nil && source{leaf.of, leaf.column}.aggregate() >= 0 })
		for at, was := range c.was.cols {
			if slices.ContainsFunc(was.leaves(), func(leaf *term) bool { return indexOf(leaves, leaf) >= 0 }) {
				column.From = append(column.From, at)
			}
		}
	}
	if !c.byName {
		c.markPartial(out)
	}
	return out
}
