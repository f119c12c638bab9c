package bind

import (
	"slices"

	"github.com/millrace/millrace/sql/tree"
)

// A subquery can read what its own SELECT computes: the argument of a function that reads a table, or the left side of IN, may be
// a window function, a set-returning function, a volatile call or another subquery. It must be joined after those. A list of
// subqueries is in the order of binding, so each reads only earlier ones.

// addInputs adds to used the columns that the subqueries in used read.
func addInputs(used tree.IDSet, subs []*tree.Subquery) {
	for _, p := range slices.Backward(subs) {
		if used[p.ID] {
			p.Rel.Names(func(id int) { used[id] = true })
		}
	}
}

// groupingInputs returns the columns on which the keys of GROUP BY depend.
func (q *selection) groupingInputs() tree.IDSet {
	used := tree.IDSet{}
	for _, k := range q.keys {
		used.AddNode(k.node)
	}
	addInputs(used, slices.Concat(q.subs, q.below))
	return used
}

// lateColumns returns the columns that are computed after HAVING: window functions, set-returning functions, and the volatile
// calls that none of these need. Such a call is evaluated for each row of the result.
func (q *selection) lateColumns() tree.IDSet {
	late, needed := tree.IDSet{}, tree.IDSet{}
	if q.having != nil {
		needed.AddNode(q.having)
	}
	for _, u := range q.setCalls {
		late.AddAll(u.Outs)
		for _, arg := range u.Args {
			needed.AddNode(arg)
		}
	}
	for _, o := range q.overs {
		late[o.ID] = true
		o.Rewrite(func(n *tree.Node) (*tree.Node, error) { needed.AddNode(n); return n, nil }) //nolint:errcheck // it changes nothing
	}
	addInputs(needed, q.subs)
	for _, p := range q.subs {
		if p.Volatile != nil && !needed[p.ID] {
			late[p.ID] = true
		}
	}
	return late
}

// applyReady joins the pending subqueries, except those that wait for a column of late that has not been computed yet.
func (q *selection) applyReady(late tree.IDSet) (err error) {
	if len(q.subs) == 0 {
		return nil
	}
	have, missing := tree.SetOf(q.rel.Outs()), tree.IDSet{}
	for id := range late {
		missing[id] = !have[id]
	}
	var ready, waiting []*tree.Subquery
	for _, p := range q.subs {
		if missing[p.ID] || p.Rel.NamesAny(missing) {
			waiting, missing[p.ID] = append(waiting, p), true
		} else {
			ready = append(ready, p)
		}
	}
	q.subs = waiting
	q.rel, err = q.a.ApplySubqueries(q.rel, ready)
	return err
}

// applyLast computes the remaining volatile calls in one operator, and joins the remaining subqueries.
func (q *selection) applyLast() error {
	var calls []tree.Item
	q.subs = slices.DeleteFunc(q.subs, func(p *tree.Subquery) bool {
		if p.Volatile != nil {
			calls = append(calls, tree.Item{ID: p.ID, Node: p.Volatile})
		}
		return p.Volatile != nil
	})
	q.rel = tree.Volatile(q.rel, calls...)
	return q.applyReady(nil)
}
