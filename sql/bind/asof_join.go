package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// The parser turns ASOF JOIN into a LATERAL subquery with LIMIT 1, which defines its meaning. That subquery compares
// every pair of rows of a key, so it is replaced with a RelAsOf wherever the conditions allow.

// asOfConditions is the ON clause of an ASOF JOIN, by what each condition refers to. Pairs are left, then right.
type asOfConditions struct {
	keys    [][2]*tree.Node
	times   [][2]*tree.Node
	op      string // compares the last of times: lt, le, gt or ge
	filters [2][]*tree.Node
}

// asOfJoin returns the join of left with the bound subquery of an ASOF JOIN, or nil if it must stay a LATERAL join.
func (a *Analyzer) asOfJoin(kind syntax.JoinSyntax, left, subquery *tree.Rel) *tree.Rel {
	if subquery.Kind != tree.RelTopN || len(subquery.Top.Order) != 1 || left.Free() {
		return nil
	}
	right, order := subquery.In[0], a.ColumnNode(subquery.Top.Order[0].ID, 0)
	for ; right.Kind == tree.RelExtend; right = right.In[0] {
		order = tree.Inline(order, right.Items)
	}
	if right.Kind != tree.RelFilter || right.In[0].Free() || readsWorkingTable(right) {
		return nil
	}
	sides := [2]*tree.Rel{left, right.In[0]}
	on, ok := splitAsOf(right.Preds, sides)
	if !ok || len(on.times) != 1 {
		return nil
	}
	times := on.times[0]
	if t := times[1]; !tree.Same(t, order) && (t.Kind != plan.ExprCast || !tree.Same(t.Args[0], order)) {
		return nil
	}
	sides[1] = tree.Filter(sides[1], on.filters[1]...)
	for _, n := range on.filters[0] { // a left row that fails the condition has no time, and so no match
		times[0] = tree.New(plan.ExprCase, times[0].Type, n.Pos, n, times[0], tree.Null(times[0].Type, n.Pos))
	}
	rel := &tree.AsOfRel{Forward: on.op == "lt" || on.op == "le", Strict: on.op == "lt" || on.op == "gt"}
	for i := range sides {
		for _, pair := range on.keys {
			rel.Keys[i] = append(rel.Keys[i], a.asColumn(&sides[i], pair[i]))
		}
		rel.Time[i] = a.asColumn(&sides[i], times[i])
	}
	return &tree.Rel{Kind: tree.RelAsOf, In: sides[:], Join: joinKinds[kind], AsOf: rel}
}

// asColumn returns a column of *r with the value of n, and adds it to *r if necessary.
func (a *Analyzer) asColumn(r **tree.Rel, n *tree.Node) int {
	if n.Kind == plan.ExprCol {
		return n.Col
	}
	id := a.newColumnOf("", n)
	*r = tree.Extend(*r, tree.Item{ID: id, Node: n})
	return id
}

func readsWorkingTable(r *tree.Rel) bool {
	return r.Kind == tree.RelWorking || slices.ContainsFunc(r.In, readsWorkingTable)
}

// splitAsOf classifies conditions. It reports false if one refers to both sides without being a comparison between them.
func splitAsOf(preds []*tree.Node, sides [2]*tree.Rel) (on asOfConditions, ok bool) {
	left, right := tree.SetOf(sides[0].Outs()), tree.SetOf(sides[1].Outs())
	for _, n := range preds {
		switch {
		case right.Within(n):
			on.filters[1] = append(on.filters[1], n)
			continue
		case left.Within(n):
			on.filters[0] = append(on.filters[0], n)
			continue
		case n.Kind != plan.ExprCall || len(n.Args) != 2:
			return on, false
		}
		pair, op := [2]*tree.Node{n.Args[0], n.Args[1]}, n.Func
		if right.Within(pair[0]) {
			pair, op = [2]*tree.Node{pair[1], pair[0]}, map[string]string{"eq": "eq", "lt": "gt", "le": "ge", "gt": "lt", "ge": "le"}[op]
		}
		t := pair[0].Type
		if !left.Within(pair[0]) || !right.Within(pair[1]) || t != pair[1].Type || t.Elem() == record.JSONB || t.Elem() == record.Row {
			return on, false
		}
		switch op {
		case "eq":
			on.keys = append(on.keys, pair)
		case "lt", "le", "gt", "ge":
			on.times, on.op = append(on.times, pair), op
		default:
			return on, false
		}
	}
	return on, true
}
