package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// late lets late rows alone through.
func (p *planner) late(r *tree.Rel, need tree.IDSet) *stream {
	l := r.Late
	below := maps.Clone(need)
	delete(below, l.Start)
	delete(below, l.End)
	below[l.Time], below[l.Mark] = true, true
	s := p.build(r.In[0], below)
	p.settle(s, below, l.Time, l.Mark)
	op := &plan.Late{Of: plan.LateOfDropLate, Time: s.pos[l.Time], Watermark: s.pos[l.Mark], Ties: l.Kind == "" && p.a.Cols.Of(l.Time).Ties}
	schema := slices.Clone(s.schema())
	if l.Kind != "" {
		s.pos[l.Start], s.pos[l.End] = len(schema), len(schema)+1
		schema = append(schema, p.windowFields(l.Time)...)
		op.Size, op.Offset = l.Size, l.Offset
	}
	switch l.Kind {
	case tree.WindowTumble:
		op.Of = plan.LateOfTumble
	case tree.WindowHop, tree.WindowCumulate:
		op.Of, op.Slide, op.Cumulate = plan.LateOfHop, l.Slide, l.Kind == tree.WindowCumulate
	case tree.WindowSession:
		op.Of, op.Offset = plan.LateOfSession, 0
	}
	p.add(s, plan.Op{Kind: plan.OpLate, Schema: schema, Late: op})
	return s
}
