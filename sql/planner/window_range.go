package planner

import (
	"math"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// timesWithin returns the conditions on the time of a window's input that follow from conditions on its bounds, so that a scan can skip other
// times. Only a query with AsView gets them: an ordinary one would no longer count the late rows of other windows.
func (a *rewriter) timesWithin(w *tree.WindowRel, preds []*tree.Node) (out []*tree.Node) {
	if !a.DropsMarked || w.Kind == tree.WindowSession || len(preds) == 0 {
		return nil
	}
	all, time := tree.New(plan.ExprAnd, record.Boolean, 0, preds...), a.ColumnNode(w.Time, 0)
	bound := func(fn string, t, shift int64) {
		if t > math.MinInt64/2 && t < math.MaxInt64/2 && w.Size < math.MaxInt64/4 && time.Type.IsInstant() {
			out = append(out, tree.Call(fn, record.Boolean, 0, time, tree.Constant(record.Value{Type: time.Type, Int: t + shift}, 0)))
		}
	}
	low, high := rangeOf(all, w.Start)
	bound("ge", low, 0)
	bound("lt", high, w.Size)
	low, high = rangeOf(all, w.End)
	bound("ge", low, -w.Size)
	bound("lt", high, 0)
	return out
}

// rangeOf returns bounds within which a column of a time type is if a condition is true.
func rangeOf(n *tree.Node, id int) (low, high int64) {
	low, high = math.MinInt64, math.MaxInt64
	switch n.Kind {
	case plan.ExprAnd:
		for _, arg := range n.Args {
			l, h := rangeOf(arg, id)
			low, high = max(low, l), min(high, h)
		}
	case plan.ExprOr:
		low, high = high, low
		for _, arg := range n.Args {
			l, h := rangeOf(arg, id)
			low, high = min(low, l), max(high, h)
		}
	case plan.ExprCall:
		where := []*tree.Node{n}
		if v := comparedWith(where, id, "eq", "ge", "gt"); v != nil {
			low = v.Int
		}
		if v := comparedWith(where, id, "eq", "le", "lt"); v != nil {
			high = v.Int
		}
	}
	return low, high
}
