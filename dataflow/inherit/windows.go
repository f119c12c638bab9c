package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A grouping by tumbling windows has forgotten all groups up to some time, and has all later ones. If the old rows do not determine the new ones,
// Continue keeps the rows of the former, and computes those of the latter from their groups.

// splitWindows returns that grouping and the mapping for the forgotten windows, or nil.
func (c *comparison) splitWindows() (*node, *Mapping) {
	n, old, next := belowExpressions(c.last()), c.old.Plan, c.next.Plan
	if n.op.Aggregate == nil || n.old != belowExpressions(c.oldNodes[len(c.oldNodes)-1]) || c.recomputes() || old.Retention+next.Retention > 0 {
		return nil, nil
	}
	was := n.old.op.Aggregate
	if was.Expire == nil || was.Rows || was.Panes != nil || was.Session != nil ||
		slices.ContainsFunc(n.cols[:len(was.Keys)], func(key *term) bool { return indexOf(c.was.cols, key) < 0 }) {
		return nil, nil
	}
	m := &Mapping{}
	for i, f := range next.Output {
		e, ok := (&rewriter{columns: c.was.cols}).rewrite(c.last().cols[i], nil)
		if !ok {
			e, ok = columnByName(old.Output, f, false)
		}
		if m.Exprs = append(m.Exprs, e); !ok {
			return nil, nil
		}
	}
	return n, m
}

// belowExpressions returns the first operator from n down that is no filter or projection.
func belowExpressions(n *node) *node {
	for n.op.Kind == plan.OpFilter || n.op.Kind == plan.OpProject {
		n = n.inputs[0]
	}
	return n
}

// windowColumn returns the column of the old view by which the groups of a kept grouping expire.
func (c *comparison) windowColumn(n *node) int {
	return indexOf(c.was.cols, n.cols[n.op.Aggregate.Expire.Col])
}

// pickForgotten returns the rowPredicate for the old rows whose groups are not in the new stage's state.
func (w *OpenWindows) pickForgotten(ops []plan.Op, state opstate.State) (rowPredicate, error) {
	expiry, err := timeindex.NewExpiry(state, []byte{byte(w.Op)}, ops[w.Op].Aggregate.Expire)
	var picked []bool
	return func(rows *record.Delta) ([]bool, error) {
		picked = picked[:0]
		for i, times := 0, &rows.Cols[w.Column]; i < rows.N; i++ {
			picked = append(picked, !times.Null(i) && expiry.Forgot(times.Ints[i]))
		}
		return picked, nil
	}, err
}
