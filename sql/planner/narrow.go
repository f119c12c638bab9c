package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// narrow sets which columns each shared query computes: those on which the result depends, or the columns of extra. An
// aggregate or expression that nothing reads is then not evaluated, so it cannot fail.
func (a *rewriter) narrow(q *tree.Query, extra []int) {
	used := tree.SetOf(slices.Concat(q.IDs(), tree.OrderIDs(q.Sort), extra))
	for _, d := range a.Shared {
		d.Need = tree.IDSet{}
	}
	for before := -1; len(a.Shared) > 0 && len(used) > before; { // shared queries read each other
		before = len(used)
		a.askFor(q.Rel, used)
		for _, d := range slices.Backward(a.Shared) {
			a.askFor(d.Rel, used)
		}
	}
}

// uses returns the columns that any operator names, or the result has.
func (a *rewriter) uses(q *tree.Query) tree.IDSet {
	used := tree.SetOf(q.IDs())
	for _, k := range q.Sort {
		used[k.ID] = true
	}
	q.Rel.Uses(used)
	for _, d := range a.Shared {
		d.Rel.Uses(used)
	}
	return used
}

// trim leaves out of the scans of PostgreSQL's catalog, whose relations have many columns, what nothing uses, before all else has to go through them.
func (a *rewriter) trim(q *tree.Query, extra []int) {
	used := a.uses(q)
	used.AddAll(extra)
	for _, d := range a.Shared {
		used.AddAll(d.Cols)
	}
	var visit func(r *tree.Rel)
	visit = func(r *tree.Rel) {
		if r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanSystem {
			s := *r.Scan
			s.Cols, s.Names = nil, nil
			for i, id := range r.Scan.Cols {
				if used[id] {
					s.Cols, s.Names = append(s.Cols, id), append(s.Names, r.Scan.Names[i])
				}
			}
			r.Scan = &s
		}
		for _, in := range r.In {
			visit(in)
		}
	}
	visit(q.Rel)
	for _, d := range a.Shared {
		visit(d.Rel)
	}
}

// askFor adds to used the columns that the tree reads in order to produce those in used.
func (a *rewriter) askFor(r *tree.Rel, used tree.IDSet) {
	if r.Kind == tree.RelShared {
		d := r.Shared.Def
		for i, id := range r.Shared.Cols {
			// The planner may read the bounds of windows and event times although no expression names them.
			if info := a.Cols.Of(id); used[id] || info.Window != nil || info.Timed {
				d.Need[d.Cols[i]], used[d.Cols[i]] = true, true
			}
		}
	}
	computing(r, used).Uses(used)
	for _, in := range r.In {
		a.askFor(in, used)
	}
}

// computing returns r without its inputs, and without the results that build leaves out if only used is needed.
func computing(r *tree.Rel, used tree.IDSet) *tree.Rel {
	c := *r
	c.In = nil
	switch r.Kind {
	case tree.RelExtend:
		c.Items = slices.DeleteFunc(slices.Clone(r.Items), func(it tree.Item) bool { return !used[it.ID] })
	case tree.RelAggregate:
		g := *r.Agg
		g.Aggs, c.Agg = slices.DeleteFunc(slices.Clone(g.Aggs), func(a *tree.Aggregate) bool { return !used[a.ID] && !mayHaveEffects(a) }), &g
	case tree.RelOver:
		o := *r.Over
		o.Funcs, c.Over = slices.DeleteFunc(slices.Clone(o.Funcs), func(f *tree.OverCall) bool { return !used[f.ID] }), &o
	case tree.RelUnion:
		c.Branches = &tree.BranchesRel{}
		for i, id := range r.Branches.Cols {
			for _, from := range r.Branches.From {
				if used[id] {
					c.Branches.From = append(c.Branches.From, from[i:i+1])
				}
			}
		}
	}
	return &c
}
