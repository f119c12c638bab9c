package lineage

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// An operator that chooses one of several rows breaks ties by the columns that pass through it, in their order. Both depend on the plan.

// fixTies makes those choices the same in all plans of a trace, and that of the plan for the view's whole query. This is usually the view's choice,
// but not if the view joins its inputs in another order.
func (v *view) fixTies() {
	identifies := tree.IDSet{}
	v.each(v.root, func(r *tree.Rel) {
		if v.inputs.Of(r) != nil {
			identifies.AddAll(v.scanIdentity(r))
		}
	})
	complete := func(order []tree.SortColumn, compared []int, in *tree.Rel) []tree.SortColumn {
		for _, id := range slices.Concat(compared, slices.DeleteFunc(slices.Clone(in.Outs()), func(id int) bool { return !identifies[id] })) {
			order = tree.ThenBy(order, []tree.SortColumn{{ID: id}})
		}
		return order
	}
	v.each(v.root, func(r *tree.Rel) {
		switch {
		case r.Kind == tree.RelTopN && r.Top.Func == plan.RankRowNumber:
			top := *r.Top
			top.Order, r.Top = complete(top.Order, top.Row, r.In[0]), &top
			v.chooses = v.chooses || v.obj.Plan.HasJoin()
		case r.Kind == tree.RelAsOf:
			first := &tree.TopRel{Func: plan.RankRowNumber, Keys: tree.Unique(append(slices.Clone(r.AsOf.Keys[1]), r.AsOf.Time[1])), Limit: 1}
			first.Order = complete(nil, r.AsOf.Row, r.In[1])
			r.In[1] = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{r.In[1]}, Top: first}
			v.added[r.In[1]], v.chooses = stepJoin, true
		case r.Kind == tree.RelTemporal:
			v.chooses = true
		}
	})
}

// otherChoices returns the selected rows of the view that its query does not produce because of a tie. It returns none if something
// else could explain them.
func (v *view) otherChoices(s selection) (selection, error) {
	if !v.chooses || v.current || len(v.doubts())+len(v.filtered()) > 0 {
		return selection{}, nil
	}
	rows, _, err := v.unexplained(s)
	return selection{cols: v.outs, rows: rows}, err
}
