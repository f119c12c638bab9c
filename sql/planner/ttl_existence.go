package planner

import (
	"slices"

	"github.com/millrace/millrace/sql/tree"
)

// keepExistence prevents state_ttl from retracting the results of EXISTS and IN for a stream's records. It runs before share,
// which could merge a DISTINCT in such a subquery with one whose rows do expire. For the rows of a table, a subquery whose rows
// expire is the way to ask for recent records, so that is left alone.
func (a *rewriter) keepExistence(q *tree.Query) {
	if a.View.StateTTL == 0 {
		return
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		if r.Kind != tree.RelJoin || !r.In[0].ReadsRecords() {
			return
		}
		if tree.LeftOnly(r.Join) {
			r.In[1], a.spared = withDuplicates(r.In[1]), true
		}
		r.In[1].Walk(func(count *tree.Rel) {
			if count.Kind == tree.RelAggregate && count.Agg.Existence {
				count.In[0], count.Agg.Lasting, a.spared = withDuplicates(count.In[0]), true, true
			}
		})
	})
}

// withDuplicates removes the operators that only eliminate duplicates from r.
func withDuplicates(r *tree.Rel) *tree.Rel {
	switch {
	case r.Kind == tree.RelDistinct, r.Kind == tree.RelAggregate && len(r.Agg.Aggs) == 0 && !r.Agg.Global:
		return withDuplicates(r.In[0])
	case r.Kind == tree.RelShared && r.Shared.Def.Name != "" && r.Shared.Def.Uses == 1:
		r.Shared.Def.Rel = withDuplicates(r.Shared.Def.Rel)
	case slices.Contains([]tree.RelKind{tree.RelFilter, tree.RelExtend, tree.RelUnnest, tree.RelUnion, tree.RelJoin}, r.Kind):
		for i, in := range r.In {
			r.In[i] = withDuplicates(in)
		}
	}
	return r
}
