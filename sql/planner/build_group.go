package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// groupPlan is an aggregate while it is planned.
type groupPlan struct {
	r    *tree.Rel
	keys []int
	aggs []*tree.Aggregate
	need tree.IDSet // of the input
	// final holds the rows of a window back until it is over.
	final    bool
	shaped   bool       // the last phase forms windows: it packs no values
	partial  []plan.Agg // as phase partial has them
	advances tree.IDSet // min and max whose values go their way alone: see plan.Agg
}

// aggregate groups rows. They are combined before they move: a partition sends at most one row for each group and tick. Only where
// rows are taken back and an aggregate keeps values do the rows themselves move.
func (p *planner) aggregate(r *tree.Rel, need tree.IDSet) *stream { return p.grouped(r, need, false) }

func (p *planner) grouped(r *tree.Rel, need tree.IDSet, final bool) *stream {
	g := &groupPlan{r: r, keys: r.Agg.Keys, need: tree.IDSet{}, final: final, advances: tree.IDSet{}}
	g.need.AddAll(g.keys)
	for _, a := range r.Agg.Aggs {
		if need[a.ID] || mayHaveEffects(a) {
			g.aggs = append(g.aggs, a)
			g.advances[a.ID] = p.live && !p.a.AppendOnly(r.In[0]) && p.a.extremeAdvances(r, a)
			a.Each(func(n **tree.Node) { g.need.AddNode(*n) })
		}
	}
	if r.TTL != nil {
		return p.groupedWithTTL(g)
	}
	if s := p.paned(g); s != nil {
		return s
	}
	bounds := keepBounds(p.a.bounds(r.In[0]), g.keys)
	if r == p.final.grouping {
		bounds = p.final.closes
	}
	told := p.leaveOutTold(g, need)
	s := p.build(r.In[0], g.need)
	p.groupInput(s, g)
	if !s.appendOnly {
		bounds = nil
	}
	by := g.keys
	if want := p.by[r]; want != nil && !p.serves(s, by) {
		by = want
	}
	s = p.phases(s, g, bounds, by, nil)
	if len(told) > 0 {
		s.keys = [][]int{r.Agg.Keys, g.keys} // who sees the key gets it as it was written
		maps.Copy(s.virt, told)
	}
	return s
}

// leaveOutTold takes the columns out of the keys that other keys tell, and returns what they are computed of afterwards: one bound of a window of a fixed
// size tells the other, and a column one that is equal in all rows. Each key costs its bytes wherever a group is hashed, sent and stored.
func (p *planner) leaveOutTold(g *groupPlan, need tree.IDSet) map[int]*tree.Node {
	told, tells := map[int]*tree.Node{}, tree.IDSet{}
	by := tree.SetOf(p.by[g.r])
	for _, id := range g.keys {
		w := p.a.Cols.Of(id).Window
		if w == nil || w.Size == 0 || !w.End || !slices.Contains(g.keys, w.Twin) {
			continue
		}
		// The start stays, unless the end alone is wanted, or what follows waits for it.
		id, from, fn := id, w.Twin, "add"
		if g.final || p.awaited[id] || need[id] && !need[from] || by[id] {
			id, from, fn = from, id, "sub"
		}
		if by[id] {
			continue
		}
		tells[from] = true
		length := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: w.Size}}, 0)
		told[id] = tree.Call(fn, p.a.Cols.Of(id).Type, 0, p.a.ColumnNode(from, 0), length)
	}
	equalities(g.r.In[0], func(one, other int) {
		at, behind := slices.Index(g.keys, one), slices.Index(g.keys, other)
		if at > behind {
			at, behind, other, one = behind, at, one, other
		}
		if at >= 0 && at != behind && told[one] == nil && told[other] == nil && !tells[other] && !by[other] {
			told[other], tells[one] = p.a.ColumnNode(one, 0), true
		}
	})
	if len(told) == 0 {
		return nil
	}
	g.keys = slices.DeleteFunc(slices.Clone(g.keys), func(id int) bool { return told[id] != nil })
	for id := range told {
		if !slices.ContainsFunc(g.aggs, func(a *tree.Aggregate) bool { return reads(a, id) }) {
			delete(g.need, id)
		}
	}
	return told
}

// equalities calls fn with columns of r that have the same value in each of its rows, and look the same.
func equalities(r *tree.Rel, fn func(one, other int)) {
	switch {
	case r.Kind == tree.RelJoin && r.Join == plan.JoinInner:
		equalities(r.In[1], fn)
	case r.Kind != tree.RelFilter && r.Kind != tree.RelExtend && r.Kind != tree.RelWindow:
		return
	}
	equalities(r.In[0], fn)
	if r.Kind == tree.RelWindow {
		return
	}
	for _, n := range r.Preds {
		if n.Kind != plan.ExprCall || n.Func != "eq" || n.Args[0].Kind != plan.ExprCol || n.Args[1].Kind != plan.ExprCol {
			continue
		}
		if t := n.Args[0].Type; t == n.Args[1].Type && !t.HasForms() {
			fn(n.Args[0].Col, n.Args[1].Col)
		}
	}
}

// reads tells whether an aggregate's arguments name a column.
func reads(a *tree.Aggregate, id int) (is bool) {
	a.Each(func(n **tree.Node) { is = is || tree.IDSet{id: true}.Touches(*n) })
	return is
}

// groupInput makes the keys and arguments columns: if they aren't, there is one projection to just them.
func (p *planner) groupInput(s *stream, g *groupPlan) {
	var wanted []int
	plain := true
	note := func(n *tree.Node) int {
		if n.Kind == plan.ExprCol {
			_, there := s.pos[n.Col]
			plain = plain && there
			wanted = append(wanted, n.Col)
			return n.Col
		}
		plain = false
		for id, v := range s.virt { // count(x), sum(x) of a computed x
			if tree.Same(v, s.node(n)) {
				wanted = append(wanted, id)
				return id
			}
		}
		id := p.a.NewColumn(p.a.Text(n), n.Type)
		s.virt[id] = s.node(n)
		wanted = append(wanted, id)
		return id
	}
	for _, k := range g.keys {
		note(p.a.ColumnNode(k, 0))
	}
	aggs := make([]*tree.Aggregate, len(g.aggs))
	for i, a := range g.aggs {
		c := *a
		c.Order = slices.Clone(a.Order)
		c.More = slices.Clone(a.More)
		c.Each(func(n **tree.Node) { *n = p.a.ColumnNode(note(*n), (*n).Pos) })
		aggs[i] = &c
	}
	g.aggs = aggs
	if !plain {
		p.project(s, tree.Unique(wanted), nil)
	}
}

// agg makes a's operator part over the stream's columns.
func (p *planner) agg(s *stream, a *tree.Aggregate) *plan.Agg {
	out := &plan.Agg{Func: a.Func, Arg: -1, Type: a.Type, Distinct: a.Distinct, Const: a.Consts}
	if a.Fold != nil {
		out.Fold = a.Fold.Plan()
	}
	if a.Arg != nil {
		out.Arg, out.ArgType = s.at(a.Arg.Col), a.Arg.Type
	}
	if a.Filter != nil {
		out.Filter = s.at(a.Filter.Col) + 1
	}
	p.aggMore(s, a, out)
	return out
}

// phases appends the aggregate: in one phase where equal keys meet already, else in two, with an exchange by the columns
// of by between them. shape sets what is particular to a phase.
func (p *planner) phases(s *stream, g *groupPlan, bounds []bound, by []int, shape func(*plan.Aggregate)) *stream {
	// One phase where equal keys are together already, or where rows that are taken back can't be combined before they move.
	together := p.live && p.serves(s, by) || !p.live && s.st == p.gate
	combine := s.appendOnly || !p.live || g.combines()
	keys := identity(len(g.keys))
	g.shaped = shape != nil
	switch {
	case shape == nil && (together || !combine):
		if !together {
			p.project(s, g.columns(s), nil)
		}
		p.together(s, tree.SetOf(g.columns(s)), by)
		p.phase(s, g, plan.AggSingle, s.positions(g.keys), bounds, nil)
	default:
		p.phase(s, g, plan.AggPartial, s.positions(g.keys), nil, nil)
		p.relabel(s, g.keys)
		switch {
		case !p.live:
			if s.st != p.gate {
				p.move(s, plan.Exchange{Key: []int{}, Gather: true})
				s.dist = distribution{kind: distSingle}
			}
		case p.serves(s, by):
			if s.st.scan {
				p.stay(s)
			}
		default:
			p.move(s, plan.Exchange{Key: s.positions(by)})
			s.dist = hashed(by)
		}
		p.phase(s, g, plan.AggFinal, keys, bounds, shape)
	}
	p.relabel(s, g.keys)
	for i, a := range g.aggs {
		s.pos[a.ID] = len(g.keys) + i
	}
	s.appendOnly = !p.live
	s.keys = [][]int{g.keys}
	return s
}

// combines tells whether rows that may be taken back can be combined: no aggregate has to know of each value whether it is still there.
func (g *groupPlan) combines() bool {
	return !slices.ContainsFunc(g.aggs, func(a *tree.Aggregate) bool {
		return !plan.Agg{Func: a.Func, Distinct: a.Distinct, Advances: g.advances[a.ID]}.CombinesRetractions()
	})
}

// columns returns the keys and then what the aggregates read.
func (g *groupPlan) columns(*stream) []int {
	ids := slices.Clone(g.keys)
	for _, a := range g.aggs {
		a.Each(func(n **tree.Node) { ids = append(ids, (*n).Col) })
	}
	return tree.Unique(ids)
}

// relabel says that the stream's first columns are the keys.
func (p *planner) relabel(s *stream, keys []int) {
	s.pos, s.virt = map[int]int{}, map[int]*tree.Node{}
	for i, k := range keys {
		s.pos[k] = i
	}
}

func (p *planner) phase(s *stream, g *groupPlan, phase plan.AggPhase, keys []int, bounds []bound, shape func(*plan.Aggregate)) {
	in := s.schema()
	op := &plan.Aggregate{Phase: phase, Keys: keys, Aggs: []plan.Agg{}, AppendOnly: s.appendOnly || !p.live}
	schema := make(record.Schema, 0, len(keys)+len(g.aggs)+1)
	for i, k := range keys {
		name := in[k].Name
		if w := p.a.Cols.Of(g.keys[i]).Window; w != nil && shape != nil {
			name = p.a.Cols.Of(g.keys[i]).Name
		}
		schema = append(schema, record.Field{Name: name, Type: in[k].Type})
	}
	for i, a := range g.aggs {
		var out plan.Agg
		if phase == plan.AggFinal {
			out = g.partial[i]
		} else {
			out = *p.agg(s, a)
			out.Advances = g.advances[a.ID]
			// An exchange would reorder the rows, and a query may be spread at an aggregate with keys.
			direct := phase == plan.AggPartial || !p.live && len(keys) == 0
			out.Runs = direct && op.AppendOnly && !p.a.Systems && g.r.TTL == nil && a.ListsElementsOf(g.r.In[0])
		}
		op.Aggs = append(op.Aggs, out)
		if phase != plan.AggPartial {
			schema = append(schema, record.Field{Name: a.Name, Type: a.Type})
			continue
		}
		for j, t := range out.PartialTypes() {
			schema = append(schema, record.Field{Name: plan.PartialName(a.Name, j), Type: t})
		}
	}
	op.Packed = (p.live || len(keys) == 0) && op.AppendOnly && !g.shaped && slices.ContainsFunc(op.Aggs, plan.Agg.Packs)
	if phase == plan.AggPartial {
		g.partial = op.Aggs
		schema = append(schema, record.Field{Name: "rows", Type: record.BigInt})
	}
	if phase != plan.AggPartial { // a partial aggregate keeps nothing that could expire
		for _, b := range bounds {
			if i := slices.Index(g.keys, b.col); i >= 0 && b.drop == nil && p.live && op.AppendOnly {
				op.Expire = &plan.Expire{Col: i, Delay: b.slack, Retained: b.retained}
				break
			}
		}
	}
	if shape != nil {
		shape(op)
		op.Packed = p.live && op.Panes != nil && op.Expire != nil
	}
	p.add(s, plan.Op{Kind: plan.OpAggregate, Schema: schema, Aggregate: op})
}

// paned plans a grouping by hopping, growing or session windows in a way that touches each row once: by panes, or by
// fragments of sessions. It returns nil where that can't be.
func (p *planner) paned(g *groupPlan) *stream {
	in := g.r.In[0]
	var items []tree.Item
	for in.Kind == tree.RelExtend {
		items = append(slices.Clone(in.Items), items...)
		in = in.In[0]
	}
	if in.Kind != tree.RelWindow || in.Window.Kind == tree.WindowTumble || p.live && !p.a.AppendOnly(in.In[0]) {
		return nil
	}
	w := in.Window
	start, end := slices.Contains(g.keys, w.Start), slices.Contains(g.keys, w.End)
	if !start && !end || w.Kind == tree.WindowCumulate && !end {
		return nil
	}
	// The windows are made by the aggregate itself: nothing below it, nor its arguments, can know their bounds.
	bounds := tree.SetOf([]int{w.Start, w.End})
	for _, it := range items {
		if bounds.Touches(it.Node) {
			return nil
		}
	}
	for _, a := range g.aggs {
		touched := false
		a.Each(func(n **tree.Node) { touched = touched || bounds.Touches(*n) })
		if touched {
			return nil
		}
	}
	var others []int
	for _, k := range g.keys {
		if !bounds[k] {
			others = append(others, k)
		}
	}
	if w.Kind == tree.WindowSession && !sameIDs(w.Keys, others, items) {
		return nil
	}
	g.keys = append(slices.Clone(others), w.Start, w.End)
	g.need.AddAll([]int{w.Time})
	if w.Mark != 0 {
		g.need[w.Mark] = true
	}
	delete(g.need, w.Start)
	delete(g.need, w.End)
	return p.panedInput(g, in, items, others)
}

// sameIDs tells whether the sessions' keys are what is grouped by.
func sameIDs(keys, others []int, _ []tree.Item) bool {
	return len(keys) == len(others) && tree.SetOf(keys).HasAll(others)
}

func (p *planner) panedInput(g *groupPlan, in *tree.Rel, items []tree.Item, others []int) *stream {
	w := in.Window
	need := maps.Clone(g.need)
	for _, it := range slices.Backward(items) { // those above may be made of those below
		if need[it.ID] {
			need.AddNode(it.Node)
		}
	}
	s := p.build(in.In[0], need)
	p.settle(s, need, w.Time)
	if w.Kind == tree.WindowSession {
		p.sessionFragments(s, w, need)
	} else {
		p.hop(s, w, true)
	}
	for _, it := range items {
		if need[it.ID] {
			s.virt[it.ID] = s.node(it.Node)
		}
	}
	p.groupInput(s, g)
	var expires []bound
	if w.Mark != 0 || w.ByTick {
		expires = []bound{{col: w.End}}
	} else if g.r == p.final.grouping {
		expires = p.final.closes
	}
	return p.phases(s, g, expires, others, func(a *plan.Aggregate) {
		if w.Kind == tree.WindowSession {
			a.Session = &plan.SessionKeys{Gap: w.Size, Final: g.final}
			return
		}
		a.Panes = &plan.Panes{Size: w.Size, Slide: w.Slide, Offset: w.Offset, Cumulate: w.Kind == tree.WindowCumulate, Final: g.final}
	})
}

// sessionFragments gives each row the session that it would be alone: from its time to the gap after it. A row is late when
// that has ended.
func (p *planner) sessionFragments(s *stream, w *tree.WindowRel, need tree.IDSet) {
	s.pos[w.Start] = s.pos[w.Time]
	gap := tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: w.Size}}, 0)
	s.virt[w.End] = tree.Call("add", p.a.Cols.Of(w.Time).Type, 0, p.a.ColumnNode(w.Time, 0), gap)
	ids := s.columnsOf(withKeys(need, []int{w.Start, w.End}))
	p.project(s, ids, nil)
	op := &plan.DropLate{Time: s.pos[w.End], Watermark: -1, Event: s.pos[w.Time] + 1}
	if w.Mark != 0 {
		op.Watermark = s.pos[w.Mark]
	}
	p.add(s, plan.Op{Kind: plan.OpDropLate, DropLate: op})
}

// expand repeats each row for each grouping set.
func (p *planner) expand(r *tree.Rel, need tree.IDSet) *stream {
	x := r.Expand
	below := maps.Clone(need)
	for _, id := range append(slices.Clone(x.Out), x.Grouping) {
		delete(below, id)
	}
	below.AddAll(x.Keys)
	s := p.build(r.In[0], below)
	ids := slices.DeleteFunc(s.columnsOf(below), func(id int) bool { return slices.Contains(x.Keys, id) })
	p.project(s, append(ids, x.Keys...), nil) // a copy of each key, which becomes NULL in place
	op := &plan.Expand{Keys: s.positions(x.Keys), Sets: x.Sets}
	for i, id := range x.Out {
		s.pos[id] = op.Keys[i]
		delete(s.pos, x.Keys[i])
	}
	schema := append(slices.Clone(s.schema()), record.Field{Name: "grouping", Type: record.BigInt})
	s.pos[x.Grouping] = len(schema) - 1
	p.add(s, plan.Op{Kind: plan.OpExpand, Schema: schema, Expand: op})
	s.keys = nil
	if s.dist.kind == distHash { // a key is NULL where its set lacks it
		s.dist = distribution{}
	}
	return s
}

// aggMore sets what an aggregate has besides its argument and filter.
func (p *planner) aggMore(s *stream, a *tree.Aggregate, out *plan.Agg) {
	for _, n := range a.More {
		out.More, out.MoreTypes = append(out.More, s.at(n.Col)), append(out.MoreTypes, n.Type)
	}
	for _, k := range a.Order {
		out.Order = append(out.Order, plan.SortKey{Col: s.at(k.Node.Col), Desc: k.Desc, NullsFirst: k.NullsFirst})
		out.OrderTypes = append(out.OrderTypes, k.Node.Type)
	}
}
