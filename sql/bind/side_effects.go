package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/tree"
)

// postponeEffects evaluates the calls with side effects in a select list, such as nextval, after ORDER BY and LIMIT. As in PostgreSQL, that
// excludes the calls on which the order depends, and the rows that OFFSET skips are still evaluated. list is out.Rel before WITH TIES.
func (q *selection) postponeEffects(out *tree.Query, list *tree.Rel) {
	if len(out.Sort) == 0 && out.Limit < 0 || list.Free() {
		return
	}
	// The select list is a chain of computed columns, whose lowest member may hold the calls; see applyLast.
	var chain []*tree.Rel
	base, early := list, tree.SetOf(tree.OrderIDs(out.Sort))
	for ; base != q.input && (base.Kind == tree.RelExtend || base.Kind == tree.RelVolatile); base = base.In[0] {
		chain = append(chain, base)
		for _, it := range base.Items {
			if early[it.ID] {
				early.AddNode(it.Node)
			}
		}
	}
	late := tree.IDSet{}
	var postponed []*tree.Rel
	for _, r := range slices.Backward(chain) {
		before, after := &tree.Rel{Kind: r.Kind, In: []*tree.Rel{base}}, &tree.Rel{Kind: r.Kind}
		for _, it := range r.Items {
			if !early[it.ID] && (late.Touches(it.Node) || tree.Contains(it.Node, q.a.hasEffect)) {
				late[it.ID], after.Items = true, append(after.Items, it)
			} else {
				before.Items = append(before.Items, it)
			}
		}
		if before.Items != nil {
			base = before
		}
		if after.Items != nil {
			postponed = append(postponed, after)
		}
	}
	if postponed == nil {
		return
	}
	if out.Rel != list {
		out.Rel.In[0], base = base, out.Rel
	}
	top := &tree.TopRel{Func: plan.RankRowNumber, Order: out.Sort, Limit: -1}
	if out.Limit >= 0 {
		top.Limit = out.Limit + out.Offset
	}
	out.Rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{base}, Top: top}
	for _, r := range postponed {
		r.In, out.Rel = []*tree.Rel{out.Rel}, r
	}
}

// hasEffect reports whether n calls a function that changes a sequence, a lock or the session.
func (a *Analyzer) hasEffect(n *tree.Node) bool {
	if n.Kind != plan.ExprSystem {
		return false
	}
	if plan.TakesNumbers(n.Func) || n.Func == "currval" || n.Func == "lastval" {
		return true
	}
	c, ok := a.catalog.(sql.SystemCatalog)
	return ok && c.SystemFunction(n.Func) != nil && c.SystemFunction(n.Func).Volatile
}
