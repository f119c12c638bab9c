package viewcheck

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// caveatsOf returns the caveats of a relation: those of its inputs as they apply to its rows, and its own.
func (x *analysis) caveatsOf(r *tree.Rel) (out []caveat) {
	if r.Kind == tree.RelShared {
		def := r.Shared.Def
		if _, done := x.shared[def]; !done {
			x.shared[def] = x.caveatsOf(def.Rel)
		}
		for _, c := range x.shared[def] {
			out = append(out, c.copied(def.Cols, r.Shared.Cols).within(r.Shared.Cols...))
		}
		return merged(out)
	}
	for side, in := range r.In {
		for _, c := range x.caveatsOf(in) {
			out = append(out, through(r, side, c).within(r.Outs()...))
		}
	}
	return merged(append(out, x.ownCaveats(r)...))
}

// maxCaveats bounds the caveats of a relation, which a chain of shared queries could otherwise double at each step.
const maxCaveats = 64

func merged(caveats []caveat) []caveat {
	if len(caveats) <= maxCaveats {
		return caveats
	}
	all := caveat{reason: caveats[0].reason, fewer: true, more: true}
	all.partial = slices.ContainsFunc(caveats, func(c caveat) bool { return c.partial })
	return []caveat{all}
}

// through returns what a caveat of one input means for an operator's rows. An unknown operator keeps no region and no direction.
func through(r *tree.Rel, side int, c caveat) caveat {
	switch r.Kind {
	case tree.RelBarrier:
		return c
	case tree.RelFilter:
		return acrossConditions(c, r.Preds)
	case tree.RelUnnest:
		return c
	case tree.RelExtend:
		for _, item := range r.Items {
			if item.Node.Kind == plan.ExprCol {
				c = c.copied([]int{item.Node.Col}, []int{item.ID})
			} else if of, ok := flooredColumn(item.Node); ok {
				c = c.implied(item.ID, of, 0)
			}
		}
		return c
	case tree.RelWindow:
		return throughWindow(r.Window, c)
	case tree.RelAggregate:
		out := c.byKeys(r.Agg.Keys...)
		for _, a := range r.Agg.Aggs {
			if a.Func == plan.AggCountStar && a.Filter == nil && !c.fewer {
				out.counters = append(out.counters, a.ID)
			}
		}
		return out
	case tree.RelExpand:
		return c.copied(r.Expand.Keys, r.Expand.Out)
	case tree.RelDistinct:
		return c
	case tree.RelTopN:
		return c.byKeys(r.Top.Keys...)
	case tree.RelOver:
		return c.byKeys(r.Over.Keys...)
	case tree.RelMatch:
		return c.byKeys(r.Match.Keys...)
	case tree.RelUnion:
		return c.copied(r.Branches.From[side], r.Branches.Cols)
	case tree.RelSetOp:
		return c.copied(r.Branches.From[side], r.Branches.Cols).byKeys(r.Branches.Cols...)
	case tree.RelJoin:
		return throughJoin(r, side, c)
	case tree.RelTemporal, tree.RelAsOf:
		if side == 0 {
			return withoutCounters(c)
		}
	}
	return c.byKeys()
}

func withoutCounters(c caveat) caveat {
	c.counters = nil
	return c
}

func throughWindow(w *tree.WindowRel, c caveat) caveat {
	if w.Kind != tree.WindowSession {
		return c.implied(w.Start, w.Time, 0).implied(w.End, w.Time, w.Size)
	}
	// A session that starts more than one gap after a row cannot contain it.
	return c.implied(w.Start, w.Time, w.Size).byKeys(append(slices.Clone(w.Keys), w.Start)...)
}

func throughJoin(r *tree.Rel, side int, c caveat) caveat {
	preserved := 0
	switch r.Join {
	case plan.JoinInner, plan.JoinSemi:
		return acrossConditions(c, r.Preds)
	case plan.JoinRight:
		preserved = 1
	case plan.JoinLeft, plan.JoinAnti:
	default:
		return c.byKeys()
	}
	if side == preserved {
		return c
	}
	// The region of a preserved row must hold for all of its possible matches.
	return acrossConditions(c, r.Preds).byKeys(r.In[preserved].Outs()...)
}

// acrossConditions extends the regions to the columns that conditions compare with theirs.
func acrossConditions(c caveat, conditions []*tree.Node) caveat {
	for _, p := range conditions {
		if p.Kind != plan.ExprCall || len(p.Args) != 2 {
			continue
		}
		a, aPlus, ok := shiftedColumn(p.Args[0])
		b, bPlus, also := shiftedColumn(p.Args[1])
		if !ok || !also {
			continue
		}
		if p.Func == "eq" || p.Func == "le" || p.Func == "lt" {
			c = c.implied(a, b, bPlus-aPlus)
		}
		if p.Func == "eq" || p.Func == "ge" || p.Func == "gt" {
			c = c.implied(b, a, aPlus-bPlus)
		}
	}
	return c
}

// shiftedColumn recognizes a time column plus or minus a constant interval, which it returns in microseconds.
func shiftedColumn(n *tree.Node) (column int, micros int64, ok bool) {
	switch {
	case !n.Type.IsInstant():
	case n.Kind == plan.ExprCol:
		return n.Col, 0, true
	case n.Kind == plan.ExprCall && (n.Func == "add" || n.Func == "sub") && n.Args[0].Kind == plan.ExprCol && n.Args[0].Type.IsInstant():
		by := n.Args[1]
		if by.Kind != plan.ExprConst || by.Type != record.IntervalT || by.Value.Null || by.Value.Interval.Months != 0 {
			break
		}
		if micros, ok = syntax.Micros(by.Value.Interval); n.Func == "sub" {
			micros = -micros
		}
		return n.Args[0].Col, micros, ok && max(micros, -micros) < math.MaxInt64/4
	}
	return 0, 0, false
}

// flooredColumn recognizes an expression that rounds a time column down.
func flooredColumn(n *tree.Node) (column int, ok bool) {
	switch {
	case !tree.IsTime(n.Type):
	case n.Kind == plan.ExprCol:
		return n.Col, true
	case n.Kind == plan.ExprCast:
		return flooredColumn(n.Args[0])
	case n.Kind == plan.ExprCall && (n.Func == "date_bin" || n.Func == "date_trunc" && len(n.Args) == 2):
		return flooredColumn(n.Args[1])
	}
	return 0, false
}
