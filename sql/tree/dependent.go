package tree

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Where decorrelation can't take out of a subquery what names columns of the outer query, the subquery is computed for all of
// their values at once: these, each combination once, are its domain. That is joined to what names the columns, and goes through all
// that is above, whose groups are then apart for each combination (T. Neumann, A. Kemper: Unnesting Arbitrary Queries, BTW 2015).

// domain is the values of the outer query's columns that a subquery names.
type domain struct {
	a     *Analysis
	outer []int // these columns
	def   *SharedDef
	// working is the columns that working tables have for the domain's.
	working map[*Recursion][]int
}

// applyRel is a join with a subquery that names the columns of two queries around it, of which the outer one isn't joined yet.
type applyRel struct {
	cols []int // what it gives besides the columns of its first input
	// join puts the two together; on says which rows of the subquery are for which of the left ones.
	join func(left, inside *Rel, preds, on []*Node) *Rel
}

// apply joins r, which names columns of left, to it under preds.
func (a *Analysis) apply(left, r *Rel, preds []*Node, to *applyRel) (*Rel, error) {
	have := SetOf(left.Outs())
	var outer []int
	r.Names(func(id int) {
		if have[id] && !slices.Contains(outer, id) {
			outer = append(outer, id)
		}
	})
	switch {
	case len(outer) == 0:
		return to.join(left, r, preds, nil), nil
	case left.Free():
		return &Rel{Kind: relApply, In: []*Rel{left, r}, Preds: preds, apply: to}, nil
	}
	slices.Sort(outer)
	d := &domain{a: a, outer: outer}
	if left = d.of(left); d.def.Size > maxDependent {
		return nil, fault.SQL(fault.Invalid, syntax.StateTooDeep, "the query has too many correlated subqueries that are computed for each combination of "+
			"outer values; about fifteen are possible, so split it into materialized views")
	}
	inside, ids, err := d.push(r)
	if err != nil {
		return nil, err
	}
	on := make([]*Node, len(ids))
	for i, id := range outer {
		on[i] = sameValues(a.distinguished(id), a.ColumnNode(ids[i], 0))
	}
	return to.join(left, inside, preds, on), nil
}

// of computes left once, for itself and for the domain.
func (d *domain) of(left *Rel) *Rel {
	all := d.a.NewShared(left)
	all.Outer = true
	var items []Item
	var cols []int
	again := d.a.Use(all)
	for _, id := range d.outer {
		n := d.a.distinguished(id)
		n, _ = n.Rewrite(func(n *Node) (*Node, error) {
			if n.Kind == plan.ExprCol {
				return Column(again.Shared.Cols[slices.Index(all.Cols, n.Col)], n.Type, 0), nil
			}
			return nil, nil
		})
		fresh := d.a.NewColumn(d.a.Cols.Of(id).Name, n.Type) // not event time: no row of the domain is late
		items, cols = append(items, Item{fresh, n}), append(cols, fresh)
	}
	d.def = d.a.NewShared(&Rel{Kind: RelDistinct, In: []*Rel{Extend(again, items...)}, Cols: cols})
	all.Uses++
	use := &SharedRel{Def: all, Cols: all.Cols}
	all.bound = append(all.bound, use)
	return &Rel{Kind: RelShared, Shared: use}
}

// distinguished is a column as the domain has it: as text where equal values may look different, and as bytes where it has rows, whose
// text doesn't tell the fields' types.
func (a *Analysis) distinguished(id int) *Node {
	n := a.ColumnNode(id, 0)
	if n.Type.Elem() == record.Row {
		return Call("record_bytes", record.Bytea, 0, n)
	}
	if n.Type.HasForms() {
		return New(plan.ExprCast, record.Text, 0, n)
	}
	return n
}

// sameValues is x IS NOT DISTINCT FROM y.
func sameValues(x, y *Node) *Node { return Not(Call("distinct", record.Boolean, 0, x, y)) }

// pairs compares columns one by one.
func (d *domain) pairs(x, y []int) []*Node {
	out := make([]*Node, len(x))
	for i := range x {
		out[i] = sameValues(d.a.ColumnNode(x[i], 0), d.a.ColumnNode(y[i], 0))
	}
	return out
}

// put returns a function that puts the domain's columns ids in the place of the outer ones.
func (d *domain) put(ids []int) func(*Node) *Node {
	return func(n *Node) *Node {
		out, _ := n.Rewrite(func(n *Node) (*Node, error) {
			if n.Kind != plan.ExprCol {
				return nil, nil
			}
			i := slices.Index(d.outer, n.Col)
			switch {
			case i < 0:
				return n, nil
			case n.Type == record.Row:
				return Call("record_of", n.Type, n.Pos, d.a.ColumnNode(ids[i], n.Pos)), nil
			case n.Type.Elem() == record.Row:
				return Call("record_array_of", n.Type, n.Pos, d.a.ColumnNode(ids[i], n.Pos)), nil
			case n.Type.HasForms():
				return New(plan.ExprCast, n.Type, n.Pos, d.a.ColumnNode(ids[i], n.Pos)), nil
			}
			return Column(ids[i], n.Type, n.Pos), nil
		})
		return out
	}
}

func (d *domain) named(r *Rel) bool {
	found := false
	r.Names(func(id int) { found = found || slices.Contains(d.outer, id) })
	return found || len(d.working) > 0 && d.carries(r)
}

// push returns r for each row of the domain, and the columns that hold this row.
func (d *domain) push(r *Rel) (*Rel, []int, error) {
	if r.Kind == RelWorking && d.carries(r) {
		return r, d.working[r.Recursion], nil
	}
	if !d.named(r) {
		use := d.a.Use(d.def)
		return Join(plan.JoinInner, use, r), use.Shared.Cols, nil
	}
	switch r.Kind {
	case RelValues:
		return d.values(r)
	case RelJoin:
		return d.join(r)
	case RelUnion, RelSetOp:
		return d.branches(r)
	case RelRecursive:
		return d.recursive(r)
	case RelWindow, RelEmit, RelTemporal, RelLate:
		return nil, nil, (&decorrelation{}).fail("in a window's input")
	}
	// From below: what is above groups and compares by the domain's columns too, so that each row of the domain keeps its own result.
	in, ids, err := d.push(r.In[0])
	if err != nil {
		return nil, nil, err
	}
	out := *r
	out.In = slices.Clone(r.In)
	out.In[0] = in
	put := d.put(ids)
	with := func(keys []int) []int { return Unique(append(slices.Clone(keys), ids...)) }
	switch r.Kind {
	case relApply:
		for _, part := range []*Rel{r.In[1], {Preds: r.Preds}} {
			if err := part.MapNodes(func(n *Node) (*Node, error) { return put(n), nil }); err != nil {
				return nil, nil, err
			}
		}
		joined, err := d.a.apply(in, r.In[1], r.Preds, r.apply)
		return joined, ids, err
	case RelAggregate:
		return d.aggregate(&out, ids)
	case RelDistinct:
		out.Cols = with(r.Cols)
	case RelTopN:
		t := *r.Top
		t.Keys, out.Top = with(t.Keys), &t
	case RelOver:
		o := *r.Over
		o.Keys, out.Over = with(o.Keys), &o
	case RelUnnest:
		u := *r.Unnest
		u.Args, out.Unnest = each(u.Args, put), &u
	}
	out.Preds = each(r.Preds, put)
	out.Items = slices.Clone(r.Items)
	for i := range out.Items {
		out.Items[i].Node = put(out.Items[i].Node)
	}
	return &out, ids, nil
}

func each(nodes []*Node, fn func(*Node) *Node) []*Node {
	out := make([]*Node, len(nodes))
	for i, n := range nodes {
		out[i] = fn(n)
	}
	return out
}

// values is VALUES over outer columns: a choice by the row's number.
func (d *domain) values(r *Rel) (*Rel, []int, error) {
	of := &decorrelation{a: d.a}
	rows, err := of.pullValues(r)
	if err != nil {
		return nil, nil, err
	}
	return d.push(Extend(rows, of.items...))
}

// join joins the domain to the sides that name its columns, and to one that keeps its rows without a match.
func (d *domain) join(r *Rel) (*Rel, []int, error) {
	out := *r
	out.In = slices.Clone(r.In)
	var ids [2][]int
	left := r.Join != plan.JoinRight || d.named(r.In[0])
	right := r.Join == plan.JoinRight || r.Join == plan.JoinFull || d.named(r.In[1])
	if left && right && r.Join == plan.JoinInner && !d.named(r.In[0]) {
		left = false
	}
	for i, with := range []bool{left, right} {
		if !with {
			continue
		}
		var err error
		if out.In[i], ids[i], err = d.push(r.In[i]); err != nil {
			return nil, nil, err
		}
	}
	mine := ids[0]
	if !left || r.Join == plan.JoinRight {
		mine = ids[1]
	}
	out.Preds = each(r.Preds, d.put(mine))
	if left && right {
		out.Preds = append(out.Preds, d.pairs(ids[0], ids[1])...)
	}
	if r.Join != plan.JoinFull {
		return &out, mine, nil
	}
	items := make([]Item, len(mine)) // a row has them from one side, or both
	both := make([]int, len(mine))
	for i := range mine {
		x, y := d.a.ColumnNode(ids[0][i], 0), d.a.ColumnNode(ids[1][i], 0)
		both[i] = d.a.NewColumn(d.a.Cols.Of(mine[i]).Name, x.Type)
		items[i] = Item{both[i], New(plan.ExprCoal, x.Type, 0, x, y)}
	}
	return Extend(&out, items...), both, nil
}

// branches puts the domain into each branch of a set operation.
func (d *domain) branches(r *Rel) (*Rel, []int, error) {
	out, b := *r, *r.Branches
	out.In, out.Branches = slices.Clone(r.In), &b
	b.From, b.Cols = slices.Clone(b.From), slices.Clone(b.Cols)
	var ids []int
	for i, in := range r.In {
		branch, of, err := d.push(in)
		if err != nil {
			return nil, nil, err
		}
		out.In[i], b.From[i] = branch, append(slices.Clone(b.From[i]), of...)
		if i == 0 {
			for _, id := range of {
				ids = append(ids, d.a.Cols.Add(*d.a.Cols.Of(id)))
			}
		}
	}
	b.Cols = append(b.Cols, ids...)
	return &out, ids, nil
}

// aggregate groups by the domain. Without GROUP BY there is a row over nothing, too.
func (d *domain) aggregate(r *Rel, ids []int) (*Rel, []int, error) {
	g := r.Agg.copied()
	r.Agg = g
	put := d.put(ids)
	for _, c := range g.Aggs {
		c.Each(func(n **Node) { *n = put(*n) })
	}
	g.Keys = Unique(append(slices.Clone(g.Keys), ids...))
	if !g.Global {
		return r, ids, nil
	}
	g.Global = false
	found := d.a.NewColumn("found", record.Boolean)
	missing := IsNull(Column(found, record.Boolean, 0))
	var items []Item
	for _, c := range g.Aggs {
		was := c.ID
		c.ID = d.a.NewColumn(c.Name, c.Type)
		items = append(items, Item{was, New(plan.ExprCase, c.Type, 0, missing, c.OverNothing(), Column(c.ID, c.Type, 0))})
	}
	all := d.a.Use(d.def)
	out := Join(plan.JoinLeft, all, Extend(r, Item{found, Boolean(true, 0)}), d.pairs(all.Shared.Cols, ids)...)
	return Extend(out, items...), all.Shared.Cols, nil
}

// applyDependent is applySubquery for a subquery that can't be decorrelated.
func (a *Analysis) applyDependent(r *Rel, p *Subquery) (*Rel, error) {
	preds := p.Preds
	if p.Key != nil {
		preds = append([]*Node{p.Key}, preds...)
	}
	to := &applyRel{join: func(left, inside *Rel, preds, on []*Node) *Rel {
		return Join(p.Kind, left, inside, append(slices.Clone(preds), on...)...)
	}}
	if p.Kind == plan.JoinInner { // a scalar
		if !p.Rel.AtMostOne(IDSet{}) {
			var err error
			if p, err = a.counted(p); err != nil {
				return nil, err
			}
		}
		items := p.items(func(out int) *Node { return a.ColumnNode(out, p.Pos) })
		for _, it := range items {
			to.cols = append(to.cols, it.ID)
		}
		to.join = func(left, inside *Rel, _, on []*Node) *Rel {
			return Extend(Join(plan.JoinLeft, left, inside, on...), items...)
		}
	}
	return a.apply(r, p.Rel, preds, to)
}

// Uses adds the columns that the operators of the tree name.
func (r *Rel) Uses(used IDSet) {
	r.Names(func(id int) { used[id] = true })
	var visit func(r *Rel)
	visit = func(r *Rel) {
		used.AddAll(r.Cols)
		switch {
		case r.Window != nil:
			used.AddAll(append(slices.Clone(r.Window.Keys), r.Window.Time, r.Window.Mark))
		case r.Agg != nil:
			used.AddAll(r.Agg.Keys)
		case r.Expand != nil:
			used.AddAll(r.Expand.Keys)
		case r.Branches != nil:
			for _, from := range r.Branches.From {
				used.AddAll(from)
			}
		case r.Top != nil:
			used.AddAll(append(OrderIDs(r.Top.Order), r.Top.Keys...))
		case r.Over != nil:
			used.AddAll(append(OrderIDs(r.Over.Order), r.Over.Keys...))
			for _, f := range r.Over.Funcs {
				used.AddAll(f.Inputs())
			}
		case r.Match != nil:
			r.Match.uses(used)
		case r.AsOf != nil:
			used.AddAll(slices.Concat(r.AsOf.Keys[0], r.AsOf.Keys[1], r.AsOf.Time[:]))
		case r.Temporal != nil:
			used.AddAll([]int{r.Temporal.LeftTime, r.Temporal.RightTime})
		}
		for _, in := range r.In {
			visit(in)
		}
	}
	visit(r)
}
