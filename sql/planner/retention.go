package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// finality says when the rows of a relation stop changing: once the watermark reaches column col plus delay.
type finality struct {
	col    int
	delay  int64 // microseconds
	byTick bool
	// grouping is the grouping by windows over a view, if the rows are its groups. Nothing but the retention closes them.
	grouping *tree.Rel
	closes   []bound
}

// appended plans the result of an append-only view whose rows are stored by tick, with their stamps if those are known.
func (p *planner) appended(q *tree.Query) *stream {
	ids, names := q.IDs(), q.Names()
	if st := p.a.stamp; st.Known() {
		ids, names = append(ids, st.Tick), append(names, plan.ColTick)
	}
	s := p.build(q.Rel, tree.SetOf(ids))
	p.result(s, ids, names)
	s.keys = nil // rows that are stored by tick can be deleted by tick
	return s
}

// retained plans the result of a view that has a retention.
func (p *planner) retained(q *tree.Query) (s *stream) {
	if p.a.AppendOnly(q.Rel) {
		if s = p.appended(q); s.appendOnly {
			return s
		}
	}
	f, ok := p.a.finality(&q.Rel)
	if !ok || s != nil {
		p.stop(p.src.Fail(p.a.View.RetentionAt, syntax.StateParameter,
			"use state_ttl to remove the rows of idle keys, or group by a window over event time or _time",
			"retention requires rows that become final, but the rows of this view can change at any time"))
	}
	ids, names := append(q.IDs(), f.col), append(q.Names(), "final_at")
	p.final = f
	s = p.build(q.Rel, tree.SetOf(ids))
	p.result(s, ids, names)
	last := len(ids) - 1
	schema := append(slices.Clone(s.schema()[:last]), record.Field{Name: "expired", Type: record.Boolean})
	p.add(s, plan.Op{Kind: plan.OpRetain, Schema: schema, ByTick: f.byTick, Retain: &plan.Retain{Delay: f.delay, Retention: p.a.View.Retention}})
	return s
}

// finality finds when the rows of a view become final. It may add a column to the relation.
func (a *rewriter) finality(root **tree.Rel) (finality, bool) {
	r := *root
	for r.Kind == tree.RelExtend || r.Kind == tree.RelFilter || r.Kind == tree.RelEmit {
		r = r.In[0]
	}
	if r.Kind == tree.RelJoin && r.TTL != nil { // a row can get a match until its TTL has passed
		f := finality{col: r.TTL.Stamps[0].Time, delay: a.View.StateTTL, byTick: true}
		if !tree.LeftOnly(r.Join) {
			f.col = a.NewColumn(plan.ColArrival, record.TimestampTZ)
			*root = tree.Extend(*root, a.greatest(f.col, r.TTL.Stamps[0].Time, r.TTL.Stamps[1].Time))
		}
		return f, true
	}
	for _, b := range a.bounds(*root) {
		if b.drop == nil {
			return finality{col: b.col, delay: b.slack}, true
		}
	}
	if r.Kind == tree.RelJoin && r.Join != plan.JoinRight && r.Join != plan.JoinFull && a.AppendOnly(r.In[0]) && a.AppendOnly(r.In[1]) {
		// An outer interval join: the rows of a left record are final when the join discards that record.
		if left, _ := a.joinExpiry(r, true, true); left != nil && left.drop == nil && r.Join != plan.JoinNotIn {
			return finality{col: left.col, delay: max(left.delay, 0)}, true
		}
	}
	return a.windowFinality(r)
}

// windowFinality is finality for groupings by windows that bounds does not cover: sessions, and windows over a view.
func (a *rewriter) windowFinality(r *tree.Rel) (finality, bool) {
	if r.Kind != tree.RelAggregate || r.TTL != nil {
		return finality{}, false
	}
	in := r.In[0]
	for in.Kind == tree.RelExtend || in.Kind == tree.RelFilter {
		in = in.In[0]
	}
	if in.Kind != tree.RelWindow || !a.AppendOnly(in.In[0]) {
		return finality{}, false
	}
	w := in.Window
	for _, id := range []int{w.End, w.Start} {
		if info := a.Cols.Of(id); info.Timed && slices.Contains(r.Agg.Keys, id) {
			f := finality{col: id, delay: info.Lag}
			if w.Kind == tree.WindowSession { // a row that is not late can still extend a session for one gap after its end
				f.delay = tree.Saturated(f.delay, w.Size)
				if !a.ByTick { // one gap later still, every row that could join the session has expired too
					f.grouping, f.closes = r, []bound{{col: w.End, slack: tree.Saturated(f.delay, w.Size), retained: true}}
				}
			} else if !a.ByTick && a.Cols.Of(w.End).Lag == 0 {
				f.grouping, f.closes = r, []bound{{col: w.End, retained: true}, {col: w.Start, slack: w.Size, retained: true}}
			}
			return f, true
		}
	}
	return finality{}, false
}

// clockByTick makes now() the watermark of a view whose windows are over _time.
func (p *planner) clockByTick(q *tree.Query, out *plan.Plan) {
	if !p.a.ByTick {
		return
	}
	p.a.WalkAll(q.Rel, func(r *tree.Rel) {
		event := r.Kind == tree.RelScan && r.Scan.Drop || r.Kind == tree.RelTemporal && r.Temporal.ByTime || r.Kind == tree.RelMatch
		switch {
		case r.Kind == tree.RelWindow:
			info := p.a.Cols.Of(r.Window.End)
			event = info.Timed && !info.ByTick
		case r.Kind == tree.RelOver && r.Over.Final:
			event = !p.a.Cols.Of(r.Over.Order[0].ID).ByTick
		case r.Kind == tree.RelEmit:
			event = !p.a.Cols.Of(r.Cols[0]).ByTick
		}
		if event {
			p.stop(p.src.Unsupported(max(p.a.View.FinalAt, p.a.View.RetentionAt), "compute one of them in a view of its own",
				"emit = 'final' and retention are not supported in a view that uses both _time and event time"))
		}
	})
	for i := range out.Stages {
		for j := range out.Stages[i].Ops {
			op := &out.Stages[i].Ops[j]
			op.ByTick = op.ByTick || op.UsesMarks()
		}
	}
	out.Times = nil // views above must not compare these times with the watermark of event time
}
