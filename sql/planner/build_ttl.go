package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// withStamp builds the input of an operator that has a TTL and hides the stamp from its own logic. The stamp is returned
// under new numbers, because the query itself may use _tick.
func (p *planner) withStamp(r *tree.Rel, need tree.IDSet) (*stream, tree.Stamp) {
	st := r.TTL.Stamps[0]
	s := p.build(r.In[0], withKeys(need, st.IDs()))
	own := tree.Stamp{Tick: p.a.NewColumn(plan.ColTick, record.BigInt), Time: p.a.NewColumn(plan.ColArrival, record.TimestampTZ)}
	s.virt[own.Tick], s.virt[own.Time] = s.node(p.a.ColumnNode(st.Tick, 0)), s.node(p.a.ColumnNode(st.Time, 0))
	return s, own
}

// stampLast brings equal keys together, with the columns ids followed by the stamp.
func (p *planner) stampLast(s *stream, ids, keys []int, st tree.Stamp) {
	all := slices.Concat(ids, st.IDs())
	p.project(s, all, nil)
	p.together(s, tree.SetOf(all), keys)
	p.project(s, all, nil)
}

// ttlOf returns the TTL of an operator over streams with these stamps.
func (p *planner) ttlOf(streams []*stream, stamps []tree.Stamp) plan.TTL {
	out := plan.TTL{Duration: p.a.View.StateTTL}
	for i, s := range streams {
		out.Stamps = append(out.Stamps, plan.Stamp{Tick: s.at(stamps[i].Tick), Time: s.at(stamps[i].Time)})
	}
	return out
}

// groupedWithTTL plans a grouping whose keys expire. Rows are combined before they move only if they arrived together.
func (p *planner) groupedWithTTL(g *groupPlan) *stream {
	s, st := p.withStamp(g.r, g.need)
	keys := g.keys
	g.keys = slices.Concat(keys, st.IDs())
	p.groupInput(s, g)
	p.phase(s, g, plan.AggPartial, s.positions(g.keys), nil, nil)
	p.relabel(s, g.keys)
	by := keys
	if want := p.by[g.r]; want != nil && !p.serves(s, by) {
		by = want
	}
	if !p.serves(s, by) {
		p.move(s, plan.Exchange{Key: s.positions(by)})
		s.dist = hashed(by)
	} else if s.st.scan {
		p.stay(s)
	}
	ttl := p.ttlOf([]*stream{s}, []tree.Stamp{st})
	g.keys = keys
	p.phase(s, g, plan.AggFinal, identity(len(keys)), nil, nil)
	s.st.ops[s.op].TTL = ttl
	p.relabel(s, keys)
	for i, a := range g.aggs {
		s.pos[a.ID] = len(keys) + i
	}
	s.appendOnly, s.keys = false, [][]int{keys}
	return s
}

// distinctWithTTL plans a DISTINCT whose rows expire.
func (p *planner) distinctWithTTL(r *tree.Rel) *stream {
	s, st := p.withStamp(r, tree.SetOf(r.Cols))
	p.stampLast(s, r.Cols, r.Cols, st)
	p.add(s, plan.Op{Kind: plan.OpDistinct, Schema: slices.Clone(s.schema()[:len(r.Cols)]), TTL: p.ttlOf([]*stream{s}, []tree.Stamp{st})})
	delete(s.pos, st.Tick)
	delete(s.pos, st.Time)
	s.appendOnly, s.keys = false, [][]int{r.Cols}
	return s
}

// topNWithTTL plans a top-N whose groups expire. below is what it needs of its input.
func (p *planner) topNWithTTL(r *tree.Rel, need, below tree.IDSet) *stream {
	t := r.Top
	if r.TTL.Deduplicate || r.TTL.Earliest {
		return p.deduplicate(r, need, below)
	}
	s, st := p.withStamp(r, below)
	ids := s.columnsOf(below)
	p.stampLast(s, ids, t.Keys, st)
	op := plan.Op{Kind: plan.OpTopN, Schema: slices.Clone(s.schema()[:len(ids)]), TTL: p.ttlOf([]*stream{s}, []tree.Stamp{st})}
	op.TopN = &plan.TopN{Func: t.Func, Keys: s.positions(t.Keys), Order: s.sortKeys(t.Order), Limit: t.Limit, Offset: t.Offset, AppendOnly: true, Rows: true}
	delete(s.pos, st.Tick)
	delete(s.pos, st.Time)
	if op.TopN.Place = need[t.Place] && t.Place != 0; op.TopN.Place {
		s.pos[t.Place] = len(op.Schema)
		op.Schema = append(op.Schema, record.Field{Name: p.a.Cols.Of(t.Place).Name, Type: record.BigInt})
	}
	p.add(s, op)
	s.appendOnly = false
	s.rankedBy(t, op.TopN.Place)
	return s
}

// deduplicate plans a top-N that keeps the first row of each key by arrival or by event time. A key can have several rows over time.
func (p *planner) deduplicate(r *tree.Rel, need, below tree.IDSet) *stream {
	t, st := r.Top, r.TTL.Stamps[0]
	below = maps.Clone(below)
	below.AddAll(st.IDs())
	s := p.build(r.In[0], below)
	p.settle(s, below, t.Keys...)
	p.together(s, below, t.Keys)
	p.narrow(s, below)
	p.add(s, plan.Op{Kind: plan.OpDeduplicate, TTL: p.ttlOf([]*stream{s}, r.TTL.Stamps),
		Deduplicate: &plan.Deduplicate{Keys: s.positions(t.Keys), Order: s.sortKeys(t.Order), Replaces: r.TTL.Earliest}})
	s.appendOnly = s.appendOnly && !r.TTL.Earliest
	if need[t.Place] && t.Place != 0 {
		s.virt[t.Place] = tree.BigInt(1, 0)
	}
	return s
}

// ttlExpiry says when the rows of a join with a TTL expire.
func (a *rewriter) ttlExpiry(r *tree.Rel) (left, right *expiry) {
	return &expiry{col: r.TTL.Stamps[0].Time, delay: a.View.StateTTL}, &expiry{col: r.TTL.Stamps[1].Time, delay: a.View.StateTTL}
}

// completeFirst makes a stream's rows leave their stage if an operator there emits its backfill only at the end. The right
// side of a temporal join must be complete before the join sees the first left row.
func (p *planner) completeFirst(s *stream) {
	if slices.ContainsFunc(s.st.ops, func(op plan.Op) bool { return op.HasTTL() || op.Match != nil || op.Window != nil && op.Window.Final }) {
		p.stay(s)
	}
}
