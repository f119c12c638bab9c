package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// inlineSearchQuery replaces the join with a constant query, as in FROM documents, to_tsquery('a') q, by a computed column. The search then becomes a
// filter of the scan, which can use the word index. It returns nil if there is no such join.
//
// Other constant rows stay joined, because the state of existing views depends on their plans.
func (a *rewriter) inlineSearchQuery(j *innerJoins) *tree.Rel {
	for i, part := range j.parts {
		items := a.constantRow(part)
		if !slices.ContainsFunc(items, func(item tree.Item) bool { return item.Node.Type == record.TSQuery }) {
			continue
		}
		others := slices.Delete(slices.Clone(j.parts), i, i+1)
		joined := others[0]
		for _, next := range others[1:] {
			joined = tree.Join(plan.JoinInner, joined, next)
		}
		return a.push(tree.Extend(joined, items...), j.preds)
	}
	return nil
}

// constantRow returns the columns of a SELECT without FROM if they are all constants, and otherwise nil.
func (a *rewriter) constantRow(r *tree.Rel) (items []tree.Item) {
	if r.Kind != tree.RelExtend || r.In[0].Kind != tree.RelValues || len(r.In[0].Values.Rows) != 1 || len(r.In[0].Values.Cols) > 0 {
		return nil
	}
	for _, item := range r.Items {
		if item.Node = a.simple.Of(item.Node); item.Node.Kind != plan.ExprConst {
			return nil
		}
		items = append(items, item)
	}
	return items
}
