package planner

import (
	"github.com/millrace/millrace/sql/tree"
	"maps"
)

// volatile plans the calls, whose values become columns at once: a column that is only computed where it is named would differ each time.
func (p *planner) volatile(r *tree.Rel, need tree.IDSet) *stream {
	below := maps.Clone(need)
	for _, it := range r.Items {
		delete(below, it.ID)
		below.AddNode(it.Node)
	}
	s := p.build(r.In[0], below)
	var ids []int
	for _, it := range r.Items {
		if need[it.ID] || tree.Contains(it.Node, tree.IsSystemCall) { // its side effect happens even if nothing reads the result
			s.virt[it.ID] = it.Node
			ids = append(ids, it.ID)
		}
	}
	p.settle(s, need, ids...)
	return s
}

// mayHaveEffects reports whether an aggregate must be computed even if nothing reads it.
func mayHaveEffects(a *tree.Aggregate) (found bool) {
	a.Each(func(n **tree.Node) { found = found || tree.Contains(*n, tree.IsSystemCall) })
	return found
}
