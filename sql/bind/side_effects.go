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

// hasPrunableEffects reports whether the select list of a subquery or WITH query has side effects, which must happen even if nothing reads its columns.
// All calls that depend on the session are then evaluated together, so that they keep their order.
func (q *selection) hasPrunableEffects() bool {
	if !q.a.Systems || q.s == q.a.outermost || q.s.Lock != nil || q.env != nil && q.env.exists {
		return false
	}
	for _, o := range q.outs {
		if tree.Contains(o.Node, q.a.hasEffect) {
			return true
		}
	}
	return false
}

// callsOnce reports whether an output is computed by an operator that no rewrite repeats or removes. own has the columns of FROM, and effects is the
// result of hasPrunableEffects.
func (q *selection) callsOnce(n *tree.Node, own tree.IDSet, effects bool) bool {
	effects = effects && tree.Contains(n, tree.IsSystemCall)
	if q.rel.Free() || !own.Within(n) { // of correlated queries, only LATERAL without FROM can be decorrelated with that operator
		return effects && len(q.s.From) == 0 && q.env.outer == nil && !q.rel.Stateful() && q.s.Where == nil && q.s.Limit == nil
	}
	return effects || q.locksRows(n) || q.a.Systems && tree.Contains(n, isComputedNextval)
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
