package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
)

// A change is safe if the old rows could be computed again afterwards. The proof runs the old plan on paper: each of its operators must find its
// output in what the new view stores, or compute it from inputs that do. Whatever no rule covers counts as lost.

// prove sets Reproduces, Dropped and DropsHidden.
func (c *comparison) prove(r *Result) {
	intact := c.fold(func(n *node, inputs bool) bool {
		return n.old != nil || c.feeds[n] != nil || inputs && c.canRepeat(n)
	})
	available := c.availableOutputs(intact)
	r.Reproduces, r.Dropped = c.reproduces(intact, available)
	r.DropsHidden = slices.ContainsFunc(c.oldNodes, func(old *node) bool { return !available[old] && c.dropsGroups(old) })
}

// reproduces returns Result.Reproduces and Result.Dropped.
func (c *comparison) reproduces(intact, available map[*node]bool) (all bool, dropped []int) {
	copied := c.byName || c.open != nil
	hasRows := copied || (c.output != nil || intact[c.last()]) && c.last().contains(c.was, make([]bool, len(c.was.cols)))
	for i, t := range c.was.cols {
		if hasRows && !c.copies(i) && (c.byName || !c.last().determines(t)) {
			dropped = append(dropped, i)
		}
	}
	if hasRows && len(dropped) == 0 {
		return true, nil
	}
	if !copied && available[c.oldNodes[len(c.oldNodes)-1]] { // copied rows may be older than the state of the operators
		return true, nil
	}
	return false, dropped
}

// availableOutputs returns the old operators whose output could be computed after the change.
func (c *comparison) availableOutputs(intact map[*node]bool) map[*node]bool {
	stored, available := c.storedRelations(intact), map[*node]bool{}
	for _, old := range c.oldNodes {
		available[old] = c.canRepeat(old)
		for i, in := range old.inputs {
			available[old] = available[old] && (available[in] || c.storesInput(old, i, intact))
		}
		available[old] = available[old] || slices.ContainsFunc(stored, func(r relation) bool { return r.contains(old.relation, old.need) })
	}
	return available
}

// dropsGroups reports whether an old operator is a grouping that forgets nothing, and the new view lacks some of its groups or aggregates. An
// earlier change may have removed these from the view's rows without a permission, because they were stored.
func (c *comparison) dropsGroups(old *node) bool {
	op := grouping(old.op)
	if op == nil || !old.hasState() || !aggregate.CanReplay(op) {
		return false
	}
	kept := slices.IndexFunc(c.nodes, func(n *node) bool { return n.old == old })
	if kept < 0 || c.nodes[kept].groups != nil && c.nodes[kept].groups.Filter != nil {
		return true
	}
	for i := range op.Aggregate.Aggs {
		if !c.nodes[kept].impliesAggregate(i) {
			return true
		}
	}
	return false
}

// canRepeat reports whether an operator that starts again computes from the same inputs what it did in the old view.
func (c *comparison) canRepeat(n *node) bool {
	if n.op.Scan != nil {
		return !c.Irreplaceable(n.op.Scan.Object)
	}
	return n.op.TemporalJoin == nil || !c.Versions
}

// copies reports whether the rows that the new view takes over have a column of the old ones.
func (c *comparison) copies(column int) bool {
	return c.output != nil && slices.ContainsFunc(c.output.Exprs, func(e plan.Expr) bool { return e.Kind == plan.ExprCol && e.Col == column })
}

// storedRelations returns what can be read back from the new view: its rows, the groups that it never forgets, and the preserved sides of joins.
func (c *comparison) storedRelations(intact map[*node]bool) (out []relation) {
	if last := c.last(); c.output != nil || intact[last] {
		out = append(out, last.relation)
	}
	for _, n := range c.nodes {
		if n.op.Kind == plan.OpUnion && n.rows.id() == c.last().rows.id() && intact[c.last()] {
			out = append(out, c.branches(n)...)
		}
		if op := grouping(n.op); op != nil && intact[n] && n.hasState() && aggregate.CanReplay(op) {
			out = append(out, n.withImpliedAggregates())
		}
		for side, in := range n.inputs {
			if !isHashJoin(n.op) || !c.keepsInput(n, side, intact) || slices.ContainsFunc(keysOf(n.op, side), func(k joinKey) bool { return !k.keepsNull }) {
				continue
			}
			if stored, _ := dataflow.StoredInput(c.next.Plan.Stages[n.stage].Ops, n.index, side); stored != nil { // an invalid plan has no state
				out = append(out, relation{rows: in.rows, cols: pick(in.cols, stored.Columns...)})
			}
		}
	}
	return out
}

// branches returns the inputs of a union that has the rows of the view, with the columns that the view shows.
func (c *comparison) branches(union *node) (out []relation) {
	for _, in := range union.inputs {
		r := relation{rows: in.rows}
		for i, t := range union.cols {
			if c.last().determines(t) {
				r.cols = append(r.cols, in.cols[i])
			}
		}
		out = append(out, r)
	}
	return out
}

// withImpliedAggregates returns the output of a grouping together with the old aggregates that follow from its state, such as avg from sum.
func (n *node) withImpliedAggregates() relation {
	r := relation{rows: n.rows, cols: slices.Clone(n.cols)}
	if n.old == nil {
		return r
	}
	was := grouping(n.old.op).Aggregate
	for i := range was.Aggs {
		if n.impliesAggregate(i) {
			r.cols = append(r.cols, n.old.cols[len(was.Keys)+i])
		}
	}
	return r
}

// impliesAggregate reports whether an aggregate of the old grouping follows from the state that a kept one has of it.
func (n *node) impliesAggregate(i int) bool {
	was := grouping(n.old.op).Aggregate.Aggs
	return countsRows(was[i]) || slices.ContainsFunc(n.aggs, func(from int) bool {
		return from >= 0 && n.old.states[from] == n.old.states[i] && was[from].Cohort == was[i].Cohort
	})
}

// keepsInput reports whether a join or a top-N of the new view has all earlier rows of an input.
func (c *comparison) keepsInput(n *node, side int, intact map[*node]bool) bool {
	return (n.old != nil || intact[n.inputs[side]]) && (side != 1 || n.op.Probe == nil)
}

// storesInput reports whether the new view stores the rows that an old join or top-N needs of an input.
func (c *comparison) storesInput(old *node, input int, intact map[*node]bool) bool {
	for _, n := range c.nodes {
		for side := range n.inputs {
			from, ok := storedRelation(c.next.Plan, n, side, old, input)
			if !ok || !c.keepsInput(n, side, intact) {
				continue
			}
			if nullKeys, _ := missingNullKeys(n, side, old, input); len(nullKeys) == 0 && from.contains(old.inputs[input].relation, old.inputs[input].need) {
				return true
			}
		}
	}
	return false
}

// contains reports whether r has all rows of another relation, and determines the columns that need marks. Placement does not matter.
func (r relation) contains(other relation, need []bool) bool {
	if r.rows.base != other.rows.base || slices.ContainsFunc(r.rows.conditions, func(c *term) bool {
		return !c.delays && !slices.ContainsFunc(other.rows.conditions, c.followsFrom)
	}) {
		return false
	}
	for i, t := range other.cols {
		if need[i] && !r.determines(t) {
			return false
		}
	}
	return true
}

// determines reports whether a term can be computed from the columns of r.
func (r relation) determines(t *term) bool {
	_, ok := (&rewriter{columns: r.cols}).rewrite(t, nil)
	return ok
}
