package lineage

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// edge is an operator and one of its inputs.
type edge struct {
	rel   *tree.Rel
	input int
}

// path leads from an operator down to another one. Each row of its top comes from at most one row of its bottom.
type path []edge

func (p path) then(r *tree.Rel, input int) path { return append(slices.Clip(p), edge{r, input}) }

// optional reports whether the operator has rows that do not come from this input.
func (e edge) optional() bool {
	switch r := e.rel; r.Kind {
	case tree.RelUnion:
		return true
	case tree.RelTemporal:
		return e.input == 1 && r.Temporal.Outer
	case tree.RelJoin, tree.RelAsOf:
		return r.Join == plan.JoinFull || r.Join == plan.JoinLeft && e.input == 1 || r.Join == plan.JoinRight && e.input == 0
	}
	return false
}

// repeats reports whether a row of the input can appear in several rows of the operator.
func (e edge) repeats() bool {
	switch r := e.rel; r.Kind {
	case tree.RelJoin:
		return !tree.LeftOnly(r.Join)
	case tree.RelWindow:
		return r.Window.Kind == tree.WindowHop || r.Window.Kind == tree.WindowCumulate
	case tree.RelTemporal, tree.RelAsOf, tree.RelUnnest, tree.RelExpand:
		return true
	}
	return false
}

// lift returns a copy of an edge's operator over another input, and the columns of the copy that have the input's columns ids.
func (v *view) lift(e edge, in *tree.Rel, ids []int) (*tree.Rel, []int) {
	r := *e.rel
	r.In = slices.Clone(r.In)
	if r.In[e.input] = in; r.Kind != tree.RelUnion {
		return &r, ids
	}
	b, outs := *r.Branches, v.columnsLike(ids)
	b.Cols, b.From = slices.Concat(b.Cols, outs), slices.Clone(b.From)
	for i := range r.In {
		from := ids
		if i != e.input {
			var nulls []tree.Item
			from = v.columnsLike(ids)
			for _, id := range from {
				nulls = append(nulls, tree.Item{ID: id, Node: tree.Null(v.a.Cols.Of(id).Type, 0)})
			}
			r.In[i] = tree.Extend(r.In[i], nulls...)
		}
		b.From[i] = slices.Concat(b.From[i], from)
	}
	r.Branches = &b
	return &r, outs
}

func (v *view) columnsLike(ids []int) (out []int) {
	for _, id := range ids {
		info := v.a.Cols.Of(id)
		out = append(out, v.a.Cols.Add(tree.ColumnInfo{Name: info.Name, Type: info.Type, Limit: info.Limit, Shown: info.Shown}))
	}
	return out
}

// marked returns r with a column that is true, and so is NULL in the rows above that do not come from r.
func (v *view) marked(r *tree.Rel) (*tree.Rel, int) {
	id := v.a.NewColumn("present", record.Boolean)
	return tree.Extend(r, tree.Item{ID: id, Node: tree.Boolean(true, 0)}), id
}

// through returns the selected rows of a path's top that come from its bottom, and their columns that have the bottom's columns ids.
func (v *view) through(p path, bottom *tree.Rel, ids []int, s selection) (*tree.Rel, []int) {
	r, n := bottom, len(ids)
	if slices.ContainsFunc(p, edge.optional) {
		var mark int
		r, mark = v.marked(r)
		ids = append(slices.Clip(ids), mark)
	}
	for _, e := range slices.Backward(p) {
		r, ids = v.lift(e, r, ids)
	}
	if len(ids) > n {
		r = tree.Filter(r, v.column(ids[n]))
	}
	return v.apply(r, s), ids[:n]
}

// reaching returns a selection of the rows of a path's bottom that the selected rows of its top come from. The bottom's rows are told apart by
// identity. It avoids a query where it can, because that would compute the bottom, which is usually most of the view.
func (v *view) reaching(p path, bottom *tree.Rel, identity []int, s selection) (selection, error) {
	known, passed := p.passes(s, identity)
	keeps := bottom.Kind != tree.RelScan && bottom.Kind != tree.RelSetOp // it has a row for whatever the selection selects below it
	if passed && keeps || s.exact && !slices.ContainsFunc(p, edge.optional) && v.determine(known.cols, identity) {
		return known, nil
	}
	return v.evaluate(p, bottom, identity, s)
}

// passes returns a selection by those of its columns that are among the columns ids of the path's bottom. whole reports that it selects the
// same rows, because the path only adds columns, and the selection uses none of those.
func (p path) passes(s selection, ids []int) (below selection, whole bool) {
	below, whole = s, true
	for _, e := range p {
		below, whole = below.below(e.rel, e.input), whole && e.rel.Kind == tree.RelExtend
	}
	below = below.only(ids)
	return below, whole && len(below.cols) == len(s.cols)
}

// evaluate is reaching by a query.
func (v *view) evaluate(p path, bottom *tree.Rel, ids []int, s selection) (selection, error) {
	rows, err := v.distinct(v.through(p, bottom, ids, s))
	return selection{cols: ids, rows: rows, exact: true}, err
}

// determine reports whether the values of some columns determine those of others. One bound of a window can determine the other.
func (v *view) determine(known, ids []int) bool {
	return !slices.ContainsFunc(ids, func(id int) bool {
		w := v.a.Cols.Of(id).Window
		return !slices.Contains(known, id) && (w == nil || !slices.Contains(known, w.Twin) || !w.Closes && w.End)
	})
}
