package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// match plans MATCH_RECOGNIZE.
func (p *planner) match(r *tree.Rel, need tree.IDSet) *stream {
	m, op := r.Match, r.Match.Plan
	defines, flags := p.rowConditions(m)
	refs := neededRefs(m, defines, need)
	aggs := slices.DeleteFunc(slices.Clone(m.Aggs), func(a *tree.Aggregate) bool { return !need[a.ID] })
	aggregated := tree.IDSet{}
	for _, a := range aggs {
		a.Each(func(n **tree.Node) { aggregated.AddNode(*n) })
	}
	delete(aggregated, m.Variables)
	delete(aggregated, m.Position)
	members := slices.Sorted(maps.Keys(aggregated))

	// The operator breaks ties by its columns in order, so those of the relation come first.
	cols := slices.Concat(m.Row, m.Keys, tree.OrderIDs(m.Order), members)
	for _, ref := range refs {
		cols = append(cols, ref.From)
	}
	for _, flag := range flags {
		cols = append(cols, flag.ID)
	}
	cols = slices.DeleteFunc(tree.Unique(cols), func(id int) bool { return id == 0 })
	s := p.matchInput(m, tree.Extend(r.In[0], slices.DeleteFunc(slices.Clone(flags), func(it tree.Item) bool { return it.ID == 0 })...), cols)

	op.Keys, op.Order, op.AggregateColumns = s.positions(m.Keys), s.sortKeys(m.Order), s.positions(members)
	outs, slots := slices.Clone(m.Keys), map[int]int{}
	for i, ref := range refs {
		slots[ref.ID] = i
	}
	for i, ref := range refs {
		planned := ref.MatchRef
		if planned.Col, planned.Step = -1, optionalExpr(ref.Fold, slots); ref.From != 0 {
			planned.Col = s.at(ref.From)
		}
		if op.Refs = append(op.Refs, planned); need[ref.ID] {
			op.Output, outs = append(op.Output, i), append(outs, ref.ID)
		}
	}
	op.Variables = slices.Clone(op.Variables)
	for v := range op.Variables {
		if op.Variables[v].Define = optionalExpr(defines[v], slots); flags[v].ID != 0 {
			op.Variables[v].Column = s.at(flags[v].ID) + 1
		}
	}
	op.Aggregates = p.matchAggregates(m, aggs, members)
	for _, a := range aggs {
		outs = append(outs, a.ID)
	}
	schema := record.Schema{}
	for _, id := range outs {
		schema = append(schema, record.Field{Name: p.a.Cols.Of(id).Name, Type: p.a.Cols.Of(id).Type})
	}
	p.add(s, plan.Op{Kind: plan.OpMatch, Schema: schema, Match: &op})
	p.relabel(s, outs)
	s.keys = nil
	return s
}

func optionalExpr(n *tree.Node, pos map[int]int) *plan.Expr {
	if n == nil {
		return nil
	}
	e := n.Expr(pos)
	return &e
}

// rowConditions separates the conditions that depend only on the row that is tested. They become flags: input columns,
// which are computed for many rows at once. A condition that can fail stays, because it must be evaluated only for the
// rows that reach its variable. Both results are indexed by variable.
func (p *planner) rowConditions(m *tree.MatchRel) (defines []*tree.Node, flags []tree.Item) {
	defines, flags = slices.Clone(m.Defines), make([]tree.Item, len(m.Defines))
	for v, n := range defines {
		if n == nil || tree.CanFail(n) {
			continue
		}
		var own []tree.Item
		current := tree.IDSet{}
		for _, ref := range m.Refs {
			if ref.From != 0 && ref.Prev == 0 && ref.Current(v) {
				own, current[ref.ID] = append(own, tree.Item{ID: ref.ID, Node: p.a.ColumnNode(ref.From, n.Pos)}), true
			}
		}
		if current.Within(n) {
			defines[v], flags[v] = nil, tree.Item{ID: p.a.NewColumn(m.Plan.Variables[v].Name, record.Boolean), Node: tree.Inline(n, own)}
		}
	}
	return defines, flags
}

// neededRefs returns the references that the conditions or the operators above read.
func neededRefs(m *tree.MatchRel, defines []*tree.Node, need tree.IDSet) []*tree.MatchRef {
	used := maps.Clone(need)
	for _, n := range defines {
		if n != nil {
			used.AddNode(n)
		}
	}
	for _, ref := range m.Refs {
		if ref.Fold != nil && used[ref.ID] {
			used.AddNode(ref.Fold)
		}
	}
	return slices.DeleteFunc(slices.Clone(m.Refs), func(ref *tree.MatchRef) bool { return !used[ref.ID] })
}

// matchInput plans the columns cols of the input without its late rows, where equal keys meet.
func (p *planner) matchInput(m *tree.MatchRel, in *tree.Rel, cols []int) *stream {
	need := tree.SetOf(cols)
	below := maps.Clone(need)
	if m.Mark != 0 {
		below[m.Mark] = true
	}
	s := p.build(in, below)
	if time := m.Order[0].ID; m.Mark != 0 {
		p.settle(s, below, time, m.Mark)
		p.add(s, plan.Op{Kind: plan.OpDropLate, DropLate: &plan.DropLate{Time: s.at(time), Watermark: s.at(m.Mark), Ties: p.a.Cols.Of(time).Ties}})
	}
	p.together(s, need, m.Keys)
	p.project(s, cols, nil)
	return s
}

// matchAggregates plans the stage of plan.Match's Aggregates, over the input columns members.
func (p *planner) matchAggregates(m *tree.MatchRel, aggs []*tree.Aggregate, members []int) []plan.Op {
	if len(aggs) == 0 {
		return nil
	}
	number := p.a.NewColumn("match", record.BigInt)
	s := p.leaf(p.newStage(), slices.Concat(members, []int{number, m.Variables, m.Position}), plan.Op{Kind: plan.OpInput, Input: &plan.Input{}})
	g := &groupPlan{keys: []int{number}, aggs: aggs}
	p.groupInput(s, g)
	p.phase(s, g, plan.AggSingle, s.positions(g.keys), nil, nil)
	return s.st.ops
}
