package tree

import "slices"

// size returns how many relations r's tree has, those of shared queries counted for each use; no more than twice maxDependent.
func (r *Rel) size() int {
	n := 1
	if r.Kind == RelShared {
		n += r.Shared.Def.Size
	}
	for _, in := range r.In {
		n = min(n+in.size(), 2*maxDependent)
	}
	return n
}

// MaxShared bounds the tree of a query that is computed once. What is asked of such a tree is asked through each of its uses, so
// that a chain of queries that use the one before twice would take for ever.
const MaxShared = 1 << 16

// maxDependent is the same bound for the outer query of a dependent join. Each such subquery multiplies its size, so this allows about fifteen.
const maxDependent = 1 << 26

// Stateful tells whether the tree has an operator that keeps rows.
func (r *Rel) Stateful() bool {
	switch r.Kind {
	case RelAggregate, RelJoin, RelTemporal, RelAsOf, RelMatch, RelSetOp, RelDistinct, RelTopN, RelOver, RelShared, RelVolatile, RelRecursive:
		return true
	case RelWindow:
		if r.Window.Kind == WindowSession {
			return true
		}
	}
	for _, in := range r.In {
		if in.Stateful() {
			return true
		}
	}
	return false
}

// NewShared makes r, which names no outer columns, a query that is computed once for all of its uses.
func (a *Analysis) NewShared(r *Rel) *SharedDef {
	d := &SharedDef{Rel: r, Cols: Unique(r.Outs()), Need: map[int]bool{}, Size: r.size()}
	a.Shared = append(a.Shared, d)
	return d
}

// Use returns the rows of a shared query, under new numbers.
func (a *Analysis) Use(d *SharedDef) *Rel {
	d.Uses++
	use := &SharedRel{Def: d}
	d.bound = append(d.bound, use)
	number := map[int]int{}
	for _, id := range d.Cols {
		info := *a.Cols.Of(id)
		info.Mark = 0
		fresh := a.Cols.Add(info)
		use.Cols, number[id] = append(use.Cols, fresh), fresh
	}
	for _, id := range use.Cols { // the other bound of a window is another number now, too
		a.Cols.Of(id).Arrival = number[a.Cols.Of(id).Arrival]
		if w := a.Cols.Of(id).Window; w != nil {
			mine := *w
			mine.Twin = number[w.Twin]
			a.Cols.Of(id).Window = &mine
		}
	}
	r := &Rel{Kind: RelShared, Shared: use}
	order := slices.Clone(a.Orders[d.Rel])
	for i := range order {
		if order[i].ID = number[order[i].ID]; order[i].ID == 0 {
			return r // by a column that only the query itself has
		}
	}
	a.Remember(r, order)
	return r
}
