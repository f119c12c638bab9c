package tree

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// NotDecorrelated says that a subquery can't be made a join. The caller knows its position.
type NotDecorrelated struct{ What, Hint string }

func (e *NotDecorrelated) Error() string { return e.What }

// decorrelation takes out of a subquery's tree what names columns of outer queries: conditions become conditions of the
// join with the outer query, computed columns are computed after it. An aggregate, DISTINCT, LIMIT or window function
// that such a condition has to pass is computed for each value of the subquery's side of the condition, which must be an
// equality then.
type decorrelation struct {
	a *Analysis
	// exists says that only the existence of rows matters: how often one comes doesn't.
	exists bool
	// bare says that nothing else is asked of the rows that are looked at, and that none is filtered or joined after them:
	// LIMIT changes nothing.
	bare  bool
	preds []*Node
	items []Item
	// empty is what the aggregates of a subquery without GROUP BY are over no rows.
	empty map[int]*Node
}

const hintDecorrelate = "use only = and AND in the correlation, or rewrite the subquery as a join"

func (d *decorrelation) fail(what string) error {
	return &NotDecorrelated{What: "a subquery that references the outer query " + what + " is not supported", Hint: hintDecorrelate}
}

// pull returns r without what names outer columns.
func (d *decorrelation) pull(r *Rel) (*Rel, error) {
	if !r.Free() {
		return r, nil
	}
	out := *r
	out.In = slices.Clone(r.In)
	d.bare = d.bare && (r.Kind == RelExtend || r.Kind == RelDistinct || r.Kind == RelTopN)
	switch r.Kind {
	case RelValues:
		return d.pullValues(r)
	case RelFilter, RelExtend, RelWindow, RelEmit, RelUnnest:
		return d.pullUnary(&out)
	case RelJoin, RelTemporal:
		return d.pullJoin(&out)
	case RelAggregate, RelDistinct, RelTopN, RelOver:
		return d.pullGrouped(&out)
	}
	return nil, d.fail("inside UNION, INTERSECT, EXCEPT or grouping sets")
}

func (d *decorrelation) pullUnary(r *Rel) (*Rel, error) {
	in, err := d.pull(r.In[0])
	if err != nil {
		return nil, err
	}
	r.In[0] = in
	have := SetOf(in.Outs())
	switch r.Kind {
	case RelFilter:
		if len(d.empty) > 0 { // the row over nothing would have to pass, too
			return nil, d.fail("under a condition on an aggregate without GROUP BY")
		}
		var keep []*Node
		for _, p := range r.Preds {
			if have.Within(p) {
				keep = append(keep, p)
			} else {
				d.preds = append(d.preds, p)
			}
		}
		return Filter(in, keep...), nil
	case RelExtend:
		var keep []Item
		for _, it := range r.Items {
			if have.Within(it.Node) {
				keep = append(keep, it)
			} else {
				d.items = append(d.items, Item{it.ID, d.inline(it.Node)})
			}
		}
		return Extend(in, keep...), nil
	case RelWindow:
		if r.Window.Kind == WindowSession || !have[r.Window.Time] {
			return nil, d.fail("in a window's input")
		}
	case RelUnnest:
		for _, n := range r.Unnest.Args {
			if !have.Within(n) {
				return nil, d.fail("in a function in FROM")
			}
		}
	}
	return r, nil
}

func (d *decorrelation) pullJoin(r *Rel) (*Rel, error) {
	sides := []int{0} // of which each row that isn't filtered is in the result
	if r.Kind == RelJoin {
		switch {
		case r.Join == plan.JoinInner:
			sides = []int{0, 1}
		case r.Join == plan.JoinSemi && d.exists:
			r.Join, sides = plan.JoinInner, []int{0, 1}
		case r.Join == plan.JoinRight:
			sides = []int{1}
		case r.Join == plan.JoinFull:
			sides = nil
		}
	}
	have := IDSet{}
	for _, i := range sides {
		in, err := d.pull(r.In[i])
		if err != nil {
			return nil, err
		}
		if len(d.empty) > 0 { // the row over nothing would have to be joined, too
			return nil, d.fail("in an aggregate without GROUP BY that is joined")
		}
		r.In[i] = in
	}
	for _, in := range r.In {
		if in.Free() {
			return nil, d.fail("in the inner side of an outer join")
		}
		have.AddAll(in.Outs())
	}
	var keep []*Node
	for _, p := range r.Preds {
		switch {
		case have.Within(p):
			keep = append(keep, p)
		case r.Join == plan.JoinInner && r.Kind == RelJoin:
			d.preds = append(d.preds, p)
		default:
			return nil, d.fail("in the condition of an outer join, NOT EXISTS or NOT IN")
		}
	}
	r.Preds = keep
	return r, nil
}

// pullGrouped passes equalities through an operator that works on groups of rows, by grouping by their inner side.
func (d *decorrelation) pullGrouped(r *Rel) (*Rel, error) {
	if d.exists && r.Kind == RelDistinct || d.bare && r.Kind == RelTopN && r.Top.Offset == 0 && r.Top.Limit != 0 && r.Top.Place == 0 {
		return d.pull(r.In[0]) // there is a row exactly if there is one below
	}
	before, hidden := len(d.preds), len(d.items)
	exists := d.exists
	d.exists = false // how often a row comes matters to r
	in, err := d.pull(r.In[0])
	if err != nil {
		return nil, err
	}
	d.exists = exists
	if len(d.empty) > 0 && r.Kind == RelAggregate {
		return nil, d.fail("in an aggregate without GROUP BY under another aggregate")
	}
	have := SetOf(in.Outs())
	if !d.without(r, d.items[hidden:], have) {
		return nil, d.fail("in its grouping keys or aggregate arguments")
	}
	var keys []int
	for i, p := range d.preds[before:] {
		mine, outer, ok := SplitEquality(d.inline(p), have)
		if !ok {
			return nil, d.fail("other than by an equality under an aggregate, DISTINCT, LIMIT or window function")
		}
		if mine.Kind != plan.ExprCol {
			id := d.a.NewColumn(d.a.Text(mine), mine.Type)
			in = Extend(in, Item{id, mine})
			mine = Column(id, mine.Type, mine.Pos)
		}
		keys = append(keys, mine.Col)
		d.preds[before+i] = Call("eq", record.Boolean, p.Pos, mine, outer)
	}
	r.In[0] = in
	d.group(r, Unique(keys))
	return r, nil
}

// without takes the columns that are computed after the join out of what r groups and orders by: those that are the same
// for all rows that meet there change nothing. It tells whether r needs no other ones. have is what r has.
func (d *decorrelation) without(r *Rel, items []Item, have IDSet) bool {
	if len(items) == 0 && r.Kind != RelAggregate {
		return true
	}
	// later: columns that aren't there yet; same: those of them that come of the outer row alone, and so are one value for all rows that meet it.
	later, same := IDSet{}, IDSet{}
	for _, it := range items {
		later[it.ID], same[it.ID] = true, !have.Touches(it.Node)
	}
	keys := func(ids []int) []int {
		return slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return same[id] })
	}
	order := func(by []SortColumn) []SortColumn {
		return slices.DeleteFunc(slices.Clone(by), func(c SortColumn) bool { return same[c.ID] })
	}
	needs := func(ids []int) bool { return slices.ContainsFunc(ids, func(id int) bool { return later[id] }) }
	sorts := func(by []SortColumn) bool {
		return slices.ContainsFunc(by, func(c SortColumn) bool { return later[c.ID] })
	}
	switch r.Kind {
	case RelDistinct:
		r.Cols = keys(r.Cols)
		return len(r.Cols) > 0 && !needs(r.Cols)
	case RelTopN:
		t := *r.Top
		t.Keys, t.Order = keys(t.Keys), order(t.Order)
		r.Top = &t
		return !needs(t.Keys) && !sorts(t.Order)
	case RelOver:
		o := *r.Over
		o.Keys, o.Order = keys(o.Keys), order(o.Order)
		r.Over = &o
		return !needs(o.Keys) && !sorts(o.Order) && !slices.ContainsFunc(o.Funcs, func(f *OverCall) bool { return needs(f.Inputs()) })
	}
	used := needs(r.Agg.Keys)
	for _, a := range r.Agg.Aggs {
		a.Each(func(n **Node) { used = used || !have.Within(*n) })
	}
	return !used
}

// group adds keys to the groups of r.
func (d *decorrelation) group(r *Rel, keys []int) {
	switch r.Kind {
	case RelAggregate:
		g := *r.Agg
		r.Agg = &g
		if g.Global {
			r.Agg.Global = false
			if d.empty == nil {
				d.empty = map[int]*Node{}
			}
			for _, a := range g.Aggs {
				d.empty[a.ID] = a.OverNothing()
			}
		}
		r.Agg.Keys = Unique(append(slices.Clone(g.Keys), keys...))
	case RelDistinct:
		r.Cols = Unique(append(slices.Clone(r.Cols), keys...))
	case RelTopN:
		t := *r.Top
		t.Keys = Unique(append(slices.Clone(t.Keys), keys...))
		r.Top = &t
	case RelOver:
		o := *r.Over
		o.Keys = Unique(append(slices.Clone(o.Keys), keys...))
		r.Over = &o
	}
}

// SplitEquality returns the sides of mine = outer.
func SplitEquality(p *Node, have IDSet) (mine, outer *Node, ok bool) {
	if p.Kind != plan.ExprCall || p.Func != "eq" {
		return nil, nil, false
	}
	for i := range 2 {
		if have.Within(p.Args[i]) && !have.Touches(p.Args[1-i]) {
			return p.Args[i], p.Args[1-i], true
		}
	}
	return nil, nil, false
}

// pullValues makes VALUES over outer columns a choice by the row's number.
func (d *decorrelation) pullValues(r *Rel) (*Rel, error) {
	if len(r.Values.Rows) == 1 {
		for i, id := range r.Values.Cols {
			d.items = append(d.items, Item{id, d.inline(r.Values.Rows[0][i])})
		}
		return &Rel{Kind: RelValues, Values: &ValuesRel{Rows: [][]*Node{{}}}}, nil
	}
	number := d.a.NewColumn("row", record.BigInt)
	out := &ValuesRel{Cols: []int{number}}
	for i := range r.Values.Rows {
		out.Rows = append(out.Rows, []*Node{BigInt(int64(i), 0)})
	}
	for c, id := range r.Values.Cols {
		t := d.a.Cols.Of(id).Type
		var args []*Node
		for i, row := range r.Values.Rows {
			args = append(args, Call("eq", record.Boolean, 0, Column(number, record.BigInt, 0), BigInt(int64(i), 0)), d.inline(row[c]))
		}
		d.items = append(d.items, Item{id, New(plan.ExprCase, t, 0, append(args, Null(t, 0))...)})
	}
	return &Rel{Kind: RelValues, Values: out}, nil
}

// inline replaces the columns that are computed after the join by what computes them.
func (d *decorrelation) inline(n *Node) *Node { return Inline(n, d.items) }

// overNothing returns n, an expression over r, as it is when the aggregates below have no input rows.
func (d *decorrelation) overNothing(r *Rel, n *Node) *Node {
	out, _ := n.Rewrite(func(n *Node) (*Node, error) {
		if n.Kind != plan.ExprCol {
			return nil, nil
		}
		if e, ok := d.empty[n.Col]; ok {
			return e, nil
		}
		if def := r.definition(n.Col); def != nil {
			return d.overNothing(r, def), nil
		}
		for _, it := range d.items {
			if it.ID == n.Col {
				return d.overNothing(r, it.Node), nil
			}
		}
		if SetOf(r.Outs())[n.Col] {
			return Null(n.Type, n.Pos), nil
		}
		return n, nil // an outer column
	})
	return out
}

// definition returns what computes a column above the first aggregate, or nil.
func (r *Rel) definition(id int) *Node {
	switch r.Kind {
	case RelExtend:
		for _, it := range r.Items {
			if it.ID == id {
				return it.Node
			}
		}
	case RelFilter, RelTopN:
	default:
		return nil
	}
	return r.In[0].definition(id)
}

// exactlyOne tells whether r has one row at all times.
func (r *Rel) exactlyOne() bool {
	switch r.Kind {
	case RelAggregate:
		return r.Agg.Global
	case RelValues:
		return len(r.Values.Rows) == 1
	case RelExtend, RelVolatile:
		return r.In[0].exactlyOne()
	case RelShared:
		return r.Shared.Def.Rel.exactlyOne()
	case RelJoin:
		return r.Join == plan.JoinInner && len(r.Preds) == 0 && r.In[0].exactlyOne() && r.In[1].exactlyOne() ||
			r.Join == plan.JoinLeft && r.In[0].exactlyOne() && r.In[1].AtMostOne(IDSet{})
	}
	return false
}

// fixed returns bound and the columns that conditions of r fix to a constant, or to a column of an outer query.
func (r *Rel) fixed(bound IDSet) IDSet {
	if r.Kind != RelFilter {
		return bound
	}
	out := maps.Clone(r.In[0].fixed(bound))
	own := SetOf(r.In[0].Outs())
	for _, p := range r.Preds {
		if p.Kind != plan.ExprCall || p.Func != "eq" {
			continue
		}
		for i, side := range p.Args {
			if side.Kind == plan.ExprCol && own[side.Col] && !own.Touches(p.Args[1-i]) {
				out[side.Col] = true
			}
		}
	}
	return out
}

// AtMostOne tells whether r has at most one row for given values of the bound columns.
func (r *Rel) AtMostOne(bound IDSet) bool {
	if r.exactlyOne() {
		return true
	}
	switch r.Kind {
	case RelAggregate:
		// There is a row for each group: one, if conditions on the input fix all keys.
		return r.In[0].fixed(bound).HasAll(r.Agg.Keys)
	case RelTopN:
		if r.Top.Func == plan.RankRowNumber && r.Top.Limit >= 0 && r.Top.Limit <= 1 && bound.HasAll(r.Top.Keys) {
			return true
		}
		return r.In[0].AtMostOne(bound)
	case RelDistinct:
		return bound.HasAll(r.Cols) || r.In[0].AtMostOne(bound)
	case RelFilter:
		return r.In[0].AtMostOne(r.fixed(bound))
	case RelExtend, RelOver, RelEmit, RelVolatile, RelBarrier:
		return r.In[0].AtMostOne(bound)
	case RelScan:
		if r.Scan.Object.Key == nil || r.Scan.Kind != plan.ScanView {
			return false
		}
		for _, k := range r.Scan.Object.Key {
			if !bound[r.Scan.Cols[k]] {
				return false
			}
		}
		return true
	case RelJoin:
		if LeftOnly(r.Join) {
			return r.In[0].AtMostOne(bound)
		}
		return r.Join == plan.JoinInner && r.In[0].AtMostOne(bound) && r.In[1].AtMostOne(bound)
	}
	return false
}

// Combine joins two relations of FROM; the right one may name the left one's columns.
func (a *Analysis) Combine(k plan.JoinKind, left, right *Rel, preds []*Node) (*Rel, error) {
	if left == nil {
		return right, nil
	}
	if !right.Free() {
		return Join(k, left, right, preds...), nil
	}
	if k != plan.JoinInner && k != plan.JoinLeft {
		if !right.NamesAny(SetOf(left.Outs())) { // what it names is of a query around this one
			return Join(k, left, right, preds...), nil
		}
		return nil, &NotDecorrelated{What: "LATERAL on the right of " + strings.ToUpper(string(k)) + " JOIN is not supported", Hint: "use LEFT JOIN LATERAL"}
	}
	if k == plan.JoinInner || trueAlone(preds) {
		if out := a.onto(right, left, k == plan.JoinLeft); out != nil {
			if k == plan.JoinInner {
				return Filter(out, preds...), nil
			}
			return out, nil
		}
	}
	if right.volatile() {
		return nil, &NotDecorrelated{What: volatileDependent, Hint: "compute it in the outer query"}
	}
	if single := singleRowOf(right); single != nil && k == plan.JoinInner && (single.filtered() || len(preds) > 0) {
		out, there, err := single.beside(a, left)
		if err != nil {
			return nil, err
		}
		return Filter(out, append(there, preds...)...), nil
	}
	out, err := a.decorrelated(k, left, right, preds)
	if _, ok := err.(*NotDecorrelated); ok {
		return a.apply(left, right, preds, &applyRel{cols: right.Outs(), join: func(left, inside *Rel, preds, on []*Node) *Rel {
			return Join(k, left, inside, append(slices.Clone(preds), on...)...)
		}})
	}
	return out, err
}

// onto computes over left what r computes of a single row: columns, conditions and set-returning functions. With outer a row of
// left without one of r stays. It returns nil where r is something else.
func (a *Analysis) onto(r, left *Rel, outer bool) *Rel {
	if r.Kind == RelValues && len(r.Values.Rows) == 1 {
		items := make([]Item, len(r.Values.Cols))
		for i, id := range r.Values.Cols {
			items[i] = Item{id, r.Values.Rows[0][i]}
		}
		return Extend(left, items...)
	}
	if r.Kind != RelUnnest && r.Kind != RelExtend && r.Kind != RelFilter && r.Kind != RelVolatile || outer && r.Kind == RelFilter {
		return nil
	}
	always := r.In[0].exactlyOne()
	out := a.onto(r.In[0], left, outer)
	switch {
	case out == nil:
	case r.Kind == RelFilter:
		return Filter(out, r.Preds...)
	case r.Kind == RelVolatile:
		return Volatile(out, r.Items...)
	case r.Kind == RelUnnest && (!outer || always):
		u := *r.Unnest
		u.Outer = u.Outer || outer
		return &Rel{Kind: RelUnnest, In: []*Rel{out}, Unnest: &u}
	case r.Kind == RelExtend:
		mine := SetOf(r.In[0].Outs())
		if outer && !always && slices.ContainsFunc(r.Items, func(it Item) bool { return !a.NullWith(it.Node, mine) }) {
			return nil // what isn't NULL of a row that isn't there
		}
		return Extend(out, r.Items...)
	}
	return nil
}

// decorrelated joins left and right, which names columns of it, without them.
func (a *Analysis) decorrelated(k plan.JoinKind, left, right *Rel, preds []*Node) (*Rel, error) {
	d := &decorrelation{a: a}
	inside, err := d.pull(right)
	if err != nil {
		return nil, err
	}
	all := append(slices.Clone(preds), d.preds...)
	for i := range all {
		all[i] = d.inline(all[i])
	}
	if k == plan.JoinInner && len(d.empty) == 0 {
		return Extend(Join(k, left, inside, all...), d.items...), nil
	}
	return a.combineOuter(left, inside, d, preds, all)
}

func trueAlone(preds []*Node) bool {
	return !slices.ContainsFunc(preds, func(n *Node) bool { return n.Kind != plan.ExprConst || n.Value.Null || n.Value.Int == 0 })
}

// combineOuter is LEFT JOIN LATERAL, and LATERAL over an aggregate that has a row even over nothing.
func (a *Analysis) combineOuter(left, inside *Rel, d *decorrelation, preds, all []*Node) (*Rel, error) {
	if len(d.empty) > 0 && !trueAlone(preds) {
		return nil, d.fail("under an aggregate without GROUP BY in LATERAL with a condition")
	}
	found := a.NewColumn("found", record.Boolean)
	inside = Extend(inside, Item{found, Boolean(true, 0)})
	out := Join(plan.JoinLeft, left, inside, all...)
	missing := IsNull(Column(found, record.Boolean, 0))
	var items []Item
	for _, it := range d.items {
		none := Null(it.Node.Type, 0)
		if len(d.empty) > 0 {
			none = d.overNothing(inside, it.Node)
		}
		items = append(items, Item{it.ID, New(plan.ExprCase, it.Node.Type, 0, missing, none, it.Node)})
	}
	if len(d.empty) == 0 {
		return Extend(out, items...), nil
	}
	// The columns that aren't NULL over nothing are computed anew under numbers of their own, and take the old ones' place.
	rename := map[int]int{}
	for _, id := range inside.Outs() {
		if id == found {
			continue // it tells what is missing
		}
		n := a.ColumnNode(id, 0)
		if v := d.overNothing(inside, n); v.Kind != plan.ExprConst || !v.Value.Null {
			rename[id] = a.Cols.Add(*a.Cols.Of(id))
			items = append(items, Item{id, New(plan.ExprCase, n.Type, 0, missing, v, Column(rename[id], n.Type, 0))})
		}
	}
	out.In[1] = inside.renamed(a, rename)
	return Extend(out, items...), nil
}

// renamed gives columns of r other numbers.
func (r *Rel) renamed(a *Analysis, rename map[int]int) *Rel {
	use := &BranchesRel{Kind: syntax.SetUnion, All: true, From: [][]int{nil}}
	for _, id := range r.Outs() {
		to, ok := rename[id]
		if !ok {
			to = id
		}
		use.Cols, use.From[0] = append(use.Cols, to), append(use.From[0], id)
	}
	return &Rel{Kind: RelUnion, In: []*Rel{r}, Branches: use}
}

// NullWith tells whether n is NULL when all of ids are.
func (a *Analysis) NullWith(n *Node, ids IDSet) bool {
	switch n.Kind {
	case plan.ExprCol:
		return ids[n.Col]
	case plan.ExprCast, plan.ExprField:
		return a.NullWith(n.Args[0], ids)
	case plan.ExprCall:
		return !NullCall(n.Func) && slices.ContainsFunc(n.Args, func(n *Node) bool { return a.NullWith(n, ids) })
	}
	return false
}
