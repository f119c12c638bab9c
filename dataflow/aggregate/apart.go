package aggregate

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// rowGroups makes each row a group by itself in phase partial. Where nearly every row of a tick has a key of its own, to look for equal ones costs more than
// the few rows that it saves the final phase; it is tried again now and then.
type rowGroups struct {
	can   bool // the aggregate is one for which it pays
	now   bool
	left  int // ticks until equal keys are looked for again
	rows  int // of the tick, while they are looked for
	slots []int32
}

const (
	apartRows  = 1024 // of a tick that tells how many of its keys are alike
	apartTicks = 16
)

// newRowGroups tells by the plan whether rows may be groups by themselves: their keys have one form each, and their partials are a few integers.
func newRowGroups(p *plan.Aggregate, in record.Schema) rowGroups {
	can := p.Phase == plan.AggPartial && p.AppendOnly && p.Session == nil && len(p.Keys) > 0
	for _, k := range p.Keys {
		can = can && in[k].Type.Layout() == record.LayoutInts
	}
	for i := range p.Aggs {
		for _, t := range p.Aggs[i].PartialTypes() {
			can = can && t.Layout() == record.LayoutInts
		}
	}
	return rowGroups{can: can}
}

// assignApart gives each row a slot of its own, whose keys are in keyCols.
func (a *Operator) assignApart(in *record.Delta) []int32 {
	first := a.table.Len()
	a.table.SetLen(a.table.Len() + in.N)
	for k, c := range a.keys {
		a.keyCols.Cols[k].AppendAll(&in.Cols[c])
	}
	a.apart.slots = buffer.Resize(a.apart.slots, in.N)
	for i := range a.apart.slots {
		a.apart.slots[i] = int32(first + i)
	}
	return a.apart.slots
}

// learn decides how the next tick's rows are grouped, after one with so many groups.
func (x *rowGroups) learn(groups int) {
	switch {
	case x.now:
		x.left--
		x.now = x.left > 0
	case x.can && x.rows >= apartRows && groups > x.rows-x.rows/8:
		x.now, x.left = true, apartTicks
	}
	x.rows = 0
}
