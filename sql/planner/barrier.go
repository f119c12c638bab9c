package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// pushBarrier lets keys and indexes serve a reader's simple conditions. All others must see only the rows that row-level security has admitted.
func (a *rewriter) pushBarrier(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	down, stay := tree.Split(preds, leakproof)
	r.In[0] = a.push(r.In[0], down)
	return tree.Filter(r, stay...)
}

// leakproof reports whether an expression can reveal nothing about a row other than by its result: it has no errors, effects or unbounded cost.
func leakproof(n *tree.Node) bool {
	switch n.Kind {
	case plan.ExprCol, plan.ExprConst, plan.ExprNow, plan.ExprAnd, plan.ExprOr, plan.ExprNot, plan.ExprIsNil:
	case plan.ExprCall:
		if !slices.Contains([]string{"eq", "ne", "lt", "le", "gt", "ge", "distinct", "starts_with"}, n.Func) {
			return false
		}
	default:
		return false
	}
	return !slices.ContainsFunc(n.Args, func(arg *tree.Node) bool { return !leakproof(arg) })
}
