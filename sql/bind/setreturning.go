package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// setCall checks a set-returning function of a select list, or of GROUP BY: each row of the query comes once for each row
// of the function, after grouping and window functions, unless it is grouped by.
func (b *Binder) setCall(e *syntax.Call) (*tree.Node, error) {
	if b.sets == nil {
		return nil, b.src.Unsupported(e.Pos(), "move the call to the FROM clause, as in FROM your_table, "+e.Name+"(...)", "set-returning function %s is not supported in this context", e.Name)
	}
	args, err := b.bindAll(e.Args)
	if err != nil {
		return nil, err
	}
	u := &tree.UnnestRel{Func: e.Name}
	used := tree.IDSet{}
	for _, arg := range args {
		used.AddNode(arg)
	}
	if b.subs != nil {
		addInputs(used, *b.subs)
	}
	for _, other := range *b.sets {
		if slices.ContainsFunc(other.Outs, func(id int) bool { return used[id] }) {
			u.Level = max(u.Level, other.Level+1)
		}
	}
	names, types, err := b.a.tableFunction(b, e.Name, e.Pos(), args, u)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(*b.sets, func(o *tree.UnnestRel) bool { return o.Func == u.Func && slices.EqualFunc(o.Args, u.Args, tree.Same) }); i >= 0 {
		u = (*b.sets)[i]
	} else {
		for i, t := range types {
			id := b.a.newColumnFrom(e.Name, t, u.Args[0])
			b.a.setWidth(id, func(sure bool) record.DeclaredKind { return b.Typer().WidthOfRows(u, i, sure) })
			u.Outs = append(u.Outs, id)
		}
		*b.sets = append(*b.sets, u)
	}
	if len(types) == 1 {
		return tree.Column(u.Outs[0], types[0], e.Pos()), nil
	}
	fields := make([]*tree.Node, len(types)) // a row, of which (jsonb_each(x)).* takes the columns
	for i, t := range types {
		fields[i] = tree.Column(u.Outs[i], t, e.Pos())
	}
	return b.Typer().NewRow(e.Pos(), fields, names)
}

// withoutSets returns a binder for what is computed for a row at a time.
func (b *Binder) withoutSets() *Binder {
	c := *b
	c.sets = nil
	return &c
}

// sideBySide makes one of several functions: the n-th elements of all are one row, as long as one of them has some.
func sideBySide(calls []*tree.UnnestRel) *tree.UnnestRel {
	if len(calls) == 1 {
		return calls[0]
	}
	out := &tree.UnnestRel{Func: plan.RowsFrom}
	for _, u := range calls {
		out.Parts = append(out.Parts, plan.UnnestPart{Func: u.Func, Args: len(u.Args)})
		out.Args, out.Outs = append(out.Args, u.Args...), append(out.Outs, u.Outs...)
	}
	return out
}

// groupSetCalls makes the rows of the set-returning functions that are grouped by.
func (q *selection) groupSetCalls() error {
	var grouped, rest []*tree.UnnestRel
	for _, u := range q.setCalls {
		keyed := q.groupingInputs()
		if !slices.ContainsFunc(u.Outs, func(id int) bool { return keyed[id] }) {
			rest = append(rest, u)
			continue
		}
		have := tree.SetOf(q.rel.Outs())
		for _, arg := range u.Args {
			if !have.Within(arg) {
				return q.a.Src.Unsupported(arg.Pos, "compute it in a subquery in FROM first", "an aggregate, a window function or a subquery in a set-returning function of GROUP BY is not supported")
			}
		}
		grouped = append(grouped, u)
	}
	if q.setCalls = rest; len(grouped) > 0 {
		q.rel = &tree.Rel{Kind: tree.RelUnnest, In: []*tree.Rel{q.rel}, Unnest: sideBySide(grouped)}
	}
	return nil
}

// checkDistinctOn refuses functions of the select list that PostgreSQL calls for the rows that DISTINCT ON has left.
func (q *selection) checkDistinctOn() error {
	if len(q.s.On) == 0 || len(q.setCalls) == 0 {
		return nil
	}
	used := tree.IDSet{}
	for _, i := range q.on {
		used.AddNode(q.outs[i].Node)
	}
	for _, k := range q.sort {
		used.AddNode(q.outs[k.out].Node)
	}
	for _, u := range q.setCalls {
		if !slices.ContainsFunc(u.Outs, func(id int) bool { return used[id] }) {
			return q.a.Src.Unsupported(q.s.On[0].Pos(), "write SELECT DISTINCT ON in a subquery, and the function outside", "DISTINCT ON together with set-returning function %s is not supported", u.Func)
		}
	}
	return nil
}

// applySetCalls makes the rows of the other ones: side by side those of a level, and above them those that they are arguments of.
func (q *selection) applySetCalls(late tree.IDSet) error {
	for level, left := 0, len(q.setCalls); left > 0; level++ {
		if err := q.applyReady(late); err != nil {
			return err
		}
		var calls []*tree.UnnestRel
		for _, u := range q.setCalls {
			if u.Level == level {
				calls = append(calls, u)
			}
		}
		if left -= len(calls); len(calls) > 0 {
			q.rel = &tree.Rel{Kind: tree.RelUnnest, In: []*tree.Rel{q.rel}, Unnest: sideBySide(calls)}
		}
	}
	return nil
}

// regroupSetCalls rewrites their arguments over the keys.
func (q *selection) regroupSetCalls() error {
	for _, u := range q.setCalls {
		for i, arg := range u.Args {
			var err error
			if u.Args[i], err = q.regroup(arg); err != nil {
				return err
			}
		}
	}
	return nil
}
