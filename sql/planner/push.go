package planner

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// maxInline bounds an expression that grows because a computed column is written out in it.
const maxInline = 512

// push moves predicates down to where their columns come from, and with them what they imply: cross joins become joins
// on keys, outer joins inner ones, and ROW_NUMBER() with a limit on the place a top-N. It returns a tree whose rows are
// r's for which all of preds are true.
func (a *rewriter) push(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	switch r.Kind {
	case tree.RelFilter:
		return a.push(r.In[0], append(slices.Clone(r.Preds), preds...))
	case tree.RelBarrier:
		return a.pushBarrier(r, preds)
	case tree.RelExtend:
		return a.pushExtend(r, preds)
	case tree.RelJoin:
		return a.pushJoin(r, preds)
	case tree.RelTemporal:
		left := tree.SetOf(r.In[0].Outs())
		// A left row that time takes back below the join would take back what the right side is then, not what it was joined with.
		down, stay := tree.Split(preds, func(n *tree.Node) bool { return left.Within(n) && !(a.Live && tree.UsesNow(n)) })
		r.In[0], r.In[1] = a.push(r.In[0], down), a.push(r.In[1], nil)
		a.chooseMethod(r)
		return tree.Filter(r, stay...)
	case tree.RelAsOf:
		// A condition on the right side stays above: below the join it would change which row is the nearest.
		down, stay := tree.Split(preds, tree.SetOf(r.In[0].Outs()).Within)
		r.In[0], r.In[1] = a.push(r.In[0], down), a.push(r.In[1], nil)
		return tree.Filter(r, stay...)
	case tree.RelMatch:
		keys := tree.SetOf(r.Match.Keys)
		down, stay := tree.Split(preds, func(n *tree.Node) bool { return keys.Within(n) && !(a.Live && tree.UsesNow(n)) })
		r.In[0] = a.push(r.In[0], down)
		return tree.Filter(r, stay...)
	case tree.RelWindow:
		have := tree.SetOf(r.In[0].Outs())
		if r.Window.Kind == tree.WindowSession {
			have = tree.SetOf(r.Window.Keys)
		}
		down, stay := tree.Split(preds, have.Within)
		r.In[0] = a.push(r.In[0], append(down, a.timesWithin(r.Window, stay)...))
		return tree.Filter(r, stay...)
	case tree.RelLate, tree.RelVolatile:
		down, stay := tree.Split(preds, tree.SetOf(r.In[0].Outs()).Within)
		r.In[0] = a.push(r.In[0], down)
		return tree.Filter(r, stay...)
	case tree.RelAggregate:
		return a.pushAggregate(r, preds)
	case tree.RelDistinct, tree.RelEmit:
		r.In[0] = a.push(r.In[0], preds)
		return r
	case tree.RelTopN:
		down, stay := tree.Split(preds, tree.SetOf(r.Top.Keys).Within)
		if len(r.Top.Keys) == 0 {
			down, stay = nil, preds
		}
		r.In[0] = a.push(r.In[0], down)
		return tree.Filter(r, stay...)
	case tree.RelOver:
		return a.pushOver(r, preds)
	case tree.RelUnnest:
		down, stay := tree.Split(preds, tree.SetOf(r.In[0].Outs()).Within)
		if r.Unnest.Outer {
			for _, p := range stay {
				if a.rejectsNull(p, tree.SetOf(r.Unnest.Outs)) {
					r.Unnest.Outer = false
				}
			}
		}
		r.In[0] = a.push(r.In[0], down)
		return tree.Filter(r, stay...)
	case tree.RelUnion:
		return a.pushUnion(r, preds)
	case tree.RelExpand:
		for i := range r.In {
			r.In[i] = a.push(r.In[i], nil)
		}
		return tree.Filter(r, preds...)
	}
	for i := range r.In {
		r.In[i] = a.push(r.In[i], nil)
	}
	return tree.Filter(r, preds...)
}

// pushExtend writes computed columns out in the predicates, so that they can move below.
func (a *rewriter) pushExtend(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	have := tree.SetOf(r.In[0].Outs())
	var down, stay []*tree.Node
	for _, p := range preds {
		if !have.Within(p) {
			inlined := a.simple.Of(tree.Inline(p, r.Items))
			if inlined.Size > maxInline || !have.Within(inlined) || readsScript(p, r.Items) {
				stay = append(stay, p)
				continue
			}
			p = inlined
		}
		down = append(down, p)
	}
	r.In[0] = a.push(r.In[0], down)
	return tree.Filter(r, stay...)
}

func (a *rewriter) pushAggregate(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	keys := tree.SetOf(r.Agg.Keys)
	if r.In[0].Kind == tree.RelExpand {
		keys = tree.IDSet{} // in grouping sets, a key is NULL where its set lacks it
	}
	down, stay := tree.Split(preds, func(p *tree.Node) bool {
		ok := keys.Within(p) && len(r.Agg.Keys) > 0
		p.Walk(func(n *tree.Node) bool {
			if n.Kind == plan.ExprCol {
				if w := a.Cols.Of(n.Col).Window; w != nil && !w.Closes || w != nil && w.Size == 0 {
					ok = false // windows of several panes and sessions are formed by the aggregate itself
				}
			}
			return ok
		})
		return ok && !(windowed(r.In[0]) && a.usesWindow(p))
	})
	if a.View.FilterAfterGrouping && len(down) > 0 {
		a.Note("conditions on the keys stay above the grouping, which also keeps the groups that they exclude")
		down, stay, a.FiltersAfterGrouping = nil, preds, true
	}
	r.In[0] = a.push(r.In[0], down)
	return tree.Filter(r, stay...)
}

// usesWindow tells whether n names a window's bound.
func (a *rewriter) usesWindow(n *tree.Node) bool {
	found := false
	n.Walk(func(n *tree.Node) bool {
		found = found || n.Kind == plan.ExprCol && a.Cols.Of(n.Col).Window != nil
		return !found
	})
	return found
}

// windowed tells whether r is a window that the aggregate above may form out of panes or sessions.
func windowed(r *tree.Rel) bool {
	for r.Kind == tree.RelExtend {
		r = r.In[0]
	}
	return r.Kind == tree.RelWindow && r.Window.Kind != tree.WindowTumble
}

func (a *rewriter) pushUnion(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	for i := range r.In {
		var items []tree.Item
		for c, id := range r.Branches.Cols {
			items = append(items, tree.Item{ID: id, Node: a.ColumnNode(r.Branches.From[i][c], 0)})
		}
		mine := make([]*tree.Node, len(preds))
		for j, p := range preds {
			mine[j] = tree.Inline(p, items)
		}
		r.In[i] = a.push(r.In[i], mine)
	}
	return r
}

// pushOver finds the pattern of top-N: a rank alone, and a condition that bounds it.
func (a *rewriter) pushOver(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	down, stay := tree.Split(preds, tree.SetOf(r.Over.Keys).Within)
	if len(r.Over.Keys) == 0 {
		down, stay = nil, preds
	}
	f := r.Over.Funcs[0]
	fn := plan.RankFunc(f.Name)
	if r.Over.Final || len(r.Over.Funcs) > 1 || fn != plan.RankRowNumber && fn != plan.RankRank && fn != plan.RankDense {
		r.In[0] = a.push(r.In[0], down)
		return tree.Filter(r, stay...)
	}
	low, high := int64(1), int64(math.MaxInt64)
	var rest []*tree.Node
	for _, p := range stay {
		l, h, ok := placeBounds(p, f.ID)
		if !ok {
			rest = append(rest, p)
			continue
		}
		low, high = max(low, l), min(high, h)
	}
	r.In[0] = a.push(r.In[0], down)
	if high == math.MaxInt64 {
		return tree.Filter(r, stay...)
	}
	top := &tree.TopRel{Func: fn, Keys: r.Over.Keys, Order: r.Over.Order, Offset: low - 1, Limit: max(high-low+1, 0), Place: f.ID}
	return tree.Filter(&tree.Rel{Kind: tree.RelTopN, In: r.In, Top: top}, rest...)
}

// placeBounds reads place <= 10, place = 1 and the like.
func placeBounds(p *tree.Node, place int) (low, high int64, ok bool) {
	low, high = 1, math.MaxInt64
	if p.Kind != plan.ExprCall || len(p.Args) != 2 {
		return 0, 0, false
	}
	col, val, op := p.Args[0], tree.FoldNegative(p.Args[1]), p.Func
	if col.Kind == plan.ExprConst {
		col, val = val, col
		op = map[string]string{"lt": "gt", "le": "ge", "gt": "lt", "ge": "le", "eq": "eq"}[op]
	}
	if col.Kind != plan.ExprCol || col.Col != place || val.Kind != plan.ExprConst || val.Type != record.BigInt || val.Value.Null || val.Value.Int > math.MaxInt64/2 || val.Value.Int < math.MinInt64/2 {
		return 0, 0, false
	}
	switch v := val.Value.Int; op {
	case "lt":
		high = v - 1
	case "le":
		high = v
	case "gt":
		low = v + 1
	case "ge":
		low = v
	case "eq":
		low, high = v, v
	default:
		return 0, 0, false
	}
	return low, high, true
}

// rejectsNull tells whether p is never true when all of ids are NULL.
func (a *rewriter) rejectsNull(p *tree.Node, ids tree.IDSet) bool {
	switch p.Kind {
	case plan.ExprCall:
		return !tree.NullCall(p.Func) && slices.ContainsFunc(p.Args, func(n *tree.Node) bool { return a.NullWith(n, ids) })
	case plan.ExprNot:
		if p.Args[0].Kind == plan.ExprIsNil {
			return a.NullWith(p.Args[0].Args[0], ids)
		}
		return a.NullWith(p.Args[0], ids)
	case plan.ExprOr:
		return !slices.ContainsFunc(p.Args, func(n *tree.Node) bool { return !a.rejectsNull(n, ids) })
	case plan.ExprAnd:
		return slices.ContainsFunc(p.Args, func(n *tree.Node) bool { return a.rejectsNull(n, ids) })
	case plan.ExprCoal: // x IS TRUE
		return !slices.ContainsFunc(p.Args, func(n *tree.Node) bool { return !tree.IsTruth(n, false) && !a.NullWith(n, ids) })
	case plan.ExprCol:
		return ids[p.Col]
	}
	return false
}

func (a *rewriter) pushJoin(r *tree.Rel, preds []*tree.Node) *tree.Rel {
	a.strengthen(r, preds)
	if r.Join == plan.JoinInner {
		return a.pushInner(r, preds)
	}
	// Of the conditions from above those on the side whose rows all come out move to it. Of the join's own those on the other side do: on the
	// first one they decide whether a row has a match, not whether it comes out.
	left, right := tree.SetOf(r.In[0].Outs()), tree.SetOf(r.In[1].Outs())
	var stay, downLeft, downRight, on []*tree.Node
	for _, p := range preds {
		switch {
		case left.Within(p) && (r.Join == plan.JoinLeft || tree.LeftOnly(r.Join)):
			downLeft = append(downLeft, p)
		case right.Within(p) && r.Join == plan.JoinRight:
			downRight = append(downRight, p)
		default:
			stay = append(stay, p)
		}
	}
	for _, p := range r.Preds {
		switch {
		case right.Within(p) && (r.Join == plan.JoinLeft || r.Join == plan.JoinSemi || r.Join == plan.JoinAnti):
			downRight = append(downRight, p)
		case left.Within(p) && (r.Join == plan.JoinRight || r.Join == plan.JoinSemi):
			downLeft = append(downLeft, p)
		default:
			on = append(on, p)
		}
	}
	downLeft, downRight = a.impliedOutside(r, downLeft, downRight)
	r.Preds = on
	r.In[0], r.In[1] = a.push(r.In[0], downLeft), a.push(r.In[1], downRight)
	a.chooseMethod(r)
	return tree.Filter(r, stay...)
}

func uniqueNodes(nodes []*tree.Node) []*tree.Node {
	var out []*tree.Node
	for _, n := range nodes {
		if n.Kind == plan.ExprConst && n.Type == record.Boolean && !n.Value.Null && n.Value.Int != 0 {
			continue // ON true
		}
		if !slices.ContainsFunc(out, func(o *tree.Node) bool { return tree.Same(o, n) }) {
			out = append(out, n)
		}
	}
	return out
}
