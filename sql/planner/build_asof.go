package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// asOfJoin plans an ASOF JOIN. Its rows are placed like those of a regular join on its keys.
func (p *planner) asOfJoin(r *tree.Rel, need tree.IDSet) *stream {
	a := r.AsOf
	j := &joinPlan{kind: r.Join, keys: a.Keys}
	sides := [2]*tree.Rel{r.In[0], r.In[1]}
	for i, side := range sides {
		j.needs(i, side, need)
		j.need[i][a.Time[i]] = true
	}
	j.left, j.right = p.build(sides[0], j.need[0]), p.build(sides[1], j.need[1])
	p.place(j, sides)
	l, m := j.left, j.right
	p.narrow(l, j.need[0])
	if p.narrow(m, j.need[1]); p.a.AsView {
		a.Row = m.columnsOf(j.need[1])
	}
	op := &plan.AsOfJoin{
		LeftKeys: l.positions(a.Keys[0]), RightKeys: m.positions(a.Keys[1]), LeftTime: l.at(a.Time[0]), RightTime: m.at(a.Time[1]),
		Forward: a.Forward, Strict: a.Strict, Outer: r.Join == plan.JoinLeft,
	}
	both := maps.Clone(l.pos)
	for id, at := range m.pos {
		both[id] = len(l.schema()) + at
	}
	out := &stream{st: l.st, op: l.op, pos: both, virt: map[int]*tree.Node{}, dist: l.dist, appendOnly: !p.live, keys: l.keys}
	p.add(out, plan.Op{Kind: plan.OpAsOfJoin, Schema: slices.Concat(l.schema(), m.schema()), AsOfJoin: op}, m.op)
	return out
}
