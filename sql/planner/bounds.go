package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// bound says that whatever of a relation still changes has column col plus slack (microseconds) above the horizon: all
// else is final. drop is the stream whose late rows must be dropped for that, nil if they are anyway.
type bound struct {
	col   int
	slack int64
	drop  *tree.Rel
	// retained says that the bound holds only because the view's retention drops later changes: see plan.Expire.Retained.
	retained bool
}

// boundsSearch finds the bounds in a tree that does not change meanwhile. It examines a shared query only once, because each decorrelated subquery
// doubles the paths to the queries below it.
type boundsSearch struct {
	*rewriter
	plain, chained map[*tree.SharedDef][]bound
}

func (a *rewriter) searchBounds() *boundsSearch {
	return &boundsSearch{a, map[*tree.SharedDef][]bound{}, map[*tree.SharedDef][]bound{}}
}

// bounds returns what is known of r's late changes.
func (a *rewriter) bounds(r *tree.Rel) []bound { return a.searchBounds().bounds(r) }

func (a *boundsSearch) bounds(r *tree.Rel) []bound {
	switch {
	case r.TTL != nil && r.TTL.Deduplicate:
		return a.bounds(r.In[0])
	case r.TTL != nil && r.Kind != tree.RelJoin: // its rows are retracted whenever their keys expire
		return nil
	case r.Kind == tree.RelScan && r.Scan.Mark == 0 && a.ByTick:
		return nil
	}
	switch r.Kind {
	case tree.RelScan:
		if r.Scan.Mark == 0 {
			return viewBounds(r.Scan)
		}
		b := bound{col: r.Scan.Event, slack: a.Cols.Of(r.Scan.Event).OrderLag(), drop: r}
		if r.Scan.Drop {
			b.drop = nil
		}
		return []bound{b}
	case tree.RelFilter, tree.RelExtend, tree.RelEmit, tree.RelUnnest:
		return a.bounds(r.In[0])
	case tree.RelWindow:
		return a.windowBounds(r)
	case tree.RelAggregate:
		return keepBounds(a.bounds(r.In[0]), r.Agg.Keys)
	case tree.RelDistinct:
		return keepBounds(a.bounds(r.In[0]), r.Cols)
	case tree.RelTopN:
		return keepBounds(a.bounds(r.In[0]), r.Top.Keys)
	case tree.RelOver:
		return keepBounds(a.bounds(r.In[0]), slices.Concat(r.Over.Keys, a.forwardOrder(r.Over)))
	case tree.RelShared:
		return sharedBounds(r.Shared, a.plain, a.bounds)
	case tree.RelJoin:
		return a.joinBounds(r)
	}
	return nil
}

// sharedBounds maps the bounds of a shared query to the columns of one of its uses. It calls find unless they are known.
func sharedBounds(use *tree.SharedRel, known map[*tree.SharedDef][]bound, find func(*tree.Rel) []bound) (out []bound) {
	bounds, ok := known[use.Def]
	if !ok {
		bounds = find(use.Def.Rel)
		known[use.Def] = bounds
	}
	for _, b := range bounds {
		i := slices.Index(use.Def.Cols, b.col)
		if i < 0 || b.drop != nil {
			continue
		}
		if mapped := (bound{col: use.Cols[i], slack: b.slack}); !slices.Contains(out, mapped) {
			out = append(out, mapped)
		}
	}
	return out
}

// forwardOrder returns the window bound by which window functions are ordered, if a change affects no row before it in that order.
func (a *rewriter) forwardOrder(o *tree.OverRel) []int {
	if len(o.Order) == 0 || o.Order[0].Desc || a.Cols.Of(o.Order[0].ID).Window == nil || slices.ContainsFunc(o.Funcs, LooksAhead) {
		return nil
	}
	return []int{o.Order[0].ID}
}

// LooksAhead reports whether a window function reads rows that follow the current one.
func LooksAhead(f *tree.OverCall) bool {
	fn := windowFuncOf(f)
	return !fn.CanBeFinal() || fn.RowsAhead() > 0 || fn.RangeAhead()
}

func keepBounds(in []bound, ids []int) []bound {
	return slices.DeleteFunc(in, func(b bound) bool { return !slices.Contains(ids, b.col) })
}

func (a *boundsSearch) windowBounds(r *tree.Rel) []bound {
	w := r.Window
	if w.Kind == tree.WindowSession {
		return nil
	}
	if w.Mark != 0 || w.ByTick {
		return []bound{{col: w.End}, {col: w.Start, slack: w.Size}, {col: w.Time, slack: w.Size}}
	}
	for _, b := range a.bounds(r.In[0]) { // a window ends behind its rows' times
		if b.col != w.Time || b.drop != nil {
			continue
		}
		slack := b.slack
		if a.WholeWindows(w) {
			slack = max(0, slack-a.Cols.Of(w.Time).Window.Size)
		}
		return []bound{{col: w.End, slack: slack}, {col: w.Start, slack: tree.Saturated(w.Size, slack)}, b}
	}
	return nil
}

// joinBounds: a row of a join changes when a row of either side does, so a bound holds where both sides are bounded by
// columns that the join makes equal.
func (a *boundsSearch) joinBounds(r *tree.Rel) []bound {
	left := a.bounds(r.In[0])
	if tree.LeftOnly(r.Join) && r.Join != plan.JoinNotIn || r.Join == plan.JoinInner || r.Join == plan.JoinLeft {
		right := a.bounds(r.In[1])
		var out []bound
		for _, p := range r.Preds {
			if p.Kind != plan.ExprCall || p.Func != "eq" || p.Args[0].Kind != plan.ExprCol || p.Args[1].Kind != plan.ExprCol {
				continue
			}
			for _, l := range left {
				for _, m := range right {
					if l.drop != nil || m.drop != nil {
						continue
					}
					if c, d := p.Args[0].Col, p.Args[1].Col; c == l.col && d == m.col || c == m.col && d == l.col {
						out = append(out, bound{col: l.col, slack: max(l.slack, m.slack)})
						if r.Join == plan.JoinInner {
							out = append(out, bound{col: m.col, slack: max(l.slack, m.slack)})
						}
					}
				}
			}
		}
		return out
	}
	return nil
}

// offset is a column plus microseconds.
type offset struct {
	col   int
	delta int64
}

// offsetOf reads ts, ts + INTERVAL '...' and ts - INTERVAL '...'.
func offsetOf(n *tree.Node) (offset, bool) {
	if n.Kind == plan.ExprCol && n.Type.IsInstant() {
		return offset{col: n.Col}, true
	}
	if n.Kind != plan.ExprCall || n.Func != "add" && n.Func != "sub" || !n.Type.IsInstant() {
		return offset{}, false
	}
	col, iv := n.Args[0], n.Args[1]
	if col.Kind == plan.ExprConst && n.Func == "add" {
		col, iv = iv, col
	}
	o, ok := offsetOf(col)
	if !ok || iv.Kind != plan.ExprConst || iv.Type != record.IntervalT || iv.Value.Null || iv.Value.Interval.Months != 0 {
		return offset{}, false
	}
	us, ok := syntax.Micros(iv.Value.Interval)
	if !ok {
		return offset{}, false
	}
	if n.Func == "sub" {
		us = -us
	}
	if s := o.delta + us; (s > o.delta) == (us > 0) {
		o.delta = s
		return o, true
	}
	return offset{}, false
}

// atMost is low <= high, of a join's condition.
type atMost struct{ low, high offset }

// comparisons returns what the conditions say of times.
func comparisons(preds []*tree.Node) []atMost {
	var out []atMost
	for _, p := range preds {
		if p.Kind != plan.ExprCall || len(p.Args) != 2 {
			continue
		}
		l, ok := offsetOf(p.Args[0])
		r, ok2 := offsetOf(p.Args[1])
		if !ok || !ok2 {
			continue
		}
		switch p.Func {
		case "le", "lt":
			out = append(out, atMost{l, r})
		case "ge", "gt":
			out = append(out, atMost{r, l})
		case "eq":
			out = append(out, atMost{l, r}, atMost{r, l})
		}
	}
	return out
}

// expiry says when rows of a side of a join may be forgotten: once the horizon is at or above col plus delay.
type expiry struct {
	col   int
	delay int64
	drop  *tree.Rel // the stream of the other side whose late rows must be dropped for that
	// late is set instead if the join itself drops the other side's rows that are behind this bound.
	late *bound
	// chained is set if the delay does not include how far the interval joins below can emit behind the watermark; see plan.Join.Chained.
	chained bool
}

// sideExpiry finds when rows of a side (whose columns are mine, and which is bounded by own) can no longer meet a change
// of the other side: where the conditions bound the other side's bounded column from above by a column of this side.
func (a *rewriter) sideExpiry(preds []*tree.Node, mine tree.IDSet, own, other []bound, final bool) (expiry, bool) {
	var best expiry
	found := false
	for _, c := range comparisons(preds) {
		if !mine[c.high.col] || mine[c.low.col] {
			continue
		}
		for _, o := range other {
			if o.col != c.low.col {
				continue
			}
			e := expiry{col: c.high.col, delay: c.high.delta - c.low.delta + o.slack, drop: o.drop}
			// A row that may yet be taken back must not be forgotten before it is final.
			if !final && !slices.ContainsFunc(own, func(b bound) bool { return b.col == e.col && b.drop == nil && b.slack <= e.delay }) {
				continue
			}
			if !found || best.drop != nil && e.drop == nil {
				best, found = e, true
			}
		}
	}
	return best, found
}

// joinExpiry finds when the rows of both sides of a join can be forgotten. Late rows are dropped for that only where
// both sides can: else it is a join like any other, to which no row is late.
func (a *rewriter) joinExpiry(r *tree.Rel, leftFinal, rightFinal bool) (left, right *expiry) {
	search := a.searchBounds()
	if left, right = a.expiryBy(r, search.bounds(r.In[0]), search.bounds(r.In[1]), leftFinal, rightFinal); left != nil && right != nil {
		return left, right
	}
	if l, m := a.expiryBy(r, search.chainBounds(r.In[0]), search.chainBounds(r.In[1]), leftFinal, rightFinal); l != nil && m != nil {
		l.chained, m.chained = true, true
		return l, m
	}
	return left, right
}

// chainBounds is bounds for the input of a join, and also passes the bounds of an interval join's inputs on. Their slack is too small by the
// interval, which package timing adds as a hold.
func (a *boundsSearch) chainBounds(r *tree.Rel) []bound {
	switch {
	case r.TTL != nil || a.ByTick:
	case r.Kind == tree.RelFilter, r.Kind == tree.RelExtend, r.Kind == tree.RelUnnest:
		return a.chainBounds(r.In[0])
	case r.Kind == tree.RelShared:
		return sharedBounds(r.Shared, a.chained, a.chainBounds)
	case r.Kind == tree.RelJoin && r.Join != plan.JoinNotIn:
		out, lb, rb := a.bounds(r), a.chainBounds(r.In[0]), a.chainBounds(r.In[1])
		if left, right := a.expiryBy(r, lb, rb, a.AppendOnly(r.In[0]), a.AppendOnly(r.In[1])); left == nil || right == nil {
			return out
		}
		// An outer join gives NULL to the times of a missing side, and a row without a time never expires.
		if r.Join != plan.JoinRight && r.Join != plan.JoinFull {
			out = append(out, lb...)
		}
		if r.Join == plan.JoinInner || r.Join == plan.JoinRight {
			out = append(out, rb...)
		}
		// Dropping late rows of a stream now would change the results of the join below.
		return slices.DeleteFunc(out, func(b bound) bool { return b.drop != nil })
	}
	return a.bounds(r)
}

// expiryBy is joinExpiry for given bounds of the sides.
func (a *rewriter) expiryBy(r *tree.Rel, lb, rb []bound, leftFinal, rightFinal bool) (left, right *expiry) {
	l, okLeft := a.sideExpiry(r.Preds, tree.SetOf(r.In[0].Outs()), lb, rb, leftFinal)
	m, okRight := a.sideExpiry(r.Preds, tree.SetOf(r.In[1].Outs()), rb, lb, rightFinal)
	both := okLeft && okRight
	if okLeft && (both || l.drop == nil) {
		left = &l
	}
	if okRight && (both || m.drop == nil) {
		right = &m
	}
	return left, right
}

// viewExpiry is joinExpiry for an interval join that reads a view. The rows of a view have no watermark of their own, so the join drops those
// that are behind the horizon. Both results are nil if the join is of another kind.
func (a *rewriter) viewExpiry(r *tree.Rel) (left, right *expiry) {
	readsView := false
	a.WalkAll(r, func(in *tree.Rel) {
		readsView = readsView || in.Kind == tree.RelScan && in.Scan.Kind == plan.ScanView && in.Scan.Object.Plan != nil && len(in.Scan.Object.Plan.Times) > 0
	})
	if !readsView || a.ByTick || r.Join == plan.JoinNotIn || !a.AppendOnly(r.In[0]) || !a.AppendOnly(r.In[1]) {
		return nil, nil
	}
	expiryOf := func(side, other *tree.Rel) *expiry {
		// A row behind the watermark can still count for a window, so what is known of such rows comes first.
		bounds := a.bounds(other)
		for _, id := range other.Outs() {
			if info := a.Cols.Of(id); info.Timed {
				bounds = append(bounds, bound{col: id, slack: info.OrderLag()})
			}
		}
		for _, b := range bounds {
			if e, ok := a.sideExpiry(r.Preds, tree.SetOf(side.Outs()), nil, []bound{b}, true); ok {
				return &expiry{col: e.col, delay: e.delay, late: &b}
			}
		}
		return nil
	}
	if left, right = expiryOf(r.In[0], r.In[1]), expiryOf(r.In[1], r.In[0]); left == nil || right == nil {
		return nil, nil
	}
	return left, right
}

// markDrops decides, before stages are cut, which streams drop their late rows for the sake of interval joins.
func (a *rewriter) markDrops(r *tree.Rel) {
	if a.DropsMarked {
		return
	}
	live := a.Live
	a.Live = true // an ad-hoc query drops what a view drops
	defer func() { a.Live = live }()
	for _, in := range r.In {
		a.markDrops(in)
	}
	if r.Kind != tree.RelJoin || r.Join == plan.JoinNotIn {
		return
	}
	left, right := a.joinExpiry(r, a.AppendOnly(r.In[0]), a.AppendOnly(r.In[1]))
	if left == nil || right == nil {
		return
	}
	for _, e := range []*expiry{left, right} {
		if e.drop != nil {
			e.drop.Scan.Drop = true
		}
	}
}

// viewBounds is what is known of the late changes of a view. A past tick's rows have none, and need none.
func viewBounds(s *tree.ScanRel) []bound {
	if s.Kind != plan.ScanView || s.Object.Plan == nil || s.AsOf != 0 {
		return nil
	}
	var out []bound
	for _, t := range s.Object.Plan.Times {
		if t.Bounded {
			out = append(out, bound{col: s.Cols[t.Col], slack: t.Slack})
		}
	}
	return out
}

// timesOf says which outputs of a view tell event time.
func (a *rewriter) timesOf(q *tree.Query) []plan.EventTime {
	at := func(id int) int { return slices.IndexFunc(q.Outs, func(o tree.Output) bool { return o.ID == id }) }
	bounds := a.bounds(q.Rel)
	var out []plan.EventTime
	for i, o := range q.Outs {
		info := a.Cols.Of(o.ID)
		if !info.Timed {
			continue
		}
		t := plan.EventTime{Col: i, Lag: info.Lag, Ties: info.Ties}
		for _, b := range bounds {
			if b.col == o.ID && b.drop == nil && (!t.Bounded || b.slack < t.Slack) {
				t.Bounded, t.Slack = true, b.slack
			}
		}
		if w := info.Window; w != nil {
			t.Window = &plan.WindowBound{End: w.End, Size: w.Size, Slide: w.Slide, Offset: w.Offset, Closes: w.Closes, Twin: at(w.Twin) + 1}
		}
		out = append(out, t)
	}
	return out
}
