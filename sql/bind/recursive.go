package bind

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// WITH RECURSIVE t AS (first UNION [ALL] rest): rest reads as t the rows that it gave last, at first those of first, until it gives none.
// An ad-hoc query evaluates it at the node that received the query, and a view in one partition.

func (a *Analyzer) recursive(c *cteScope) (*tree.Query, error) {
	s, name := c.def.Query, c.def.Name
	if s.Set == nil || s.Set.Kind != syntax.SetUnion || len(s.OrderBy) > 0 || s.Limit != nil || s.Offset != nil {
		return nil, a.Src.Fail(c.def.Pos(), syntax.StateRecursion, "", "recursive query %q does not have the form non-recursive-term UNION [ALL] recursive-term", name)
	}
	within := func(r *tree.Recursion) *env {
		e := *c.env
		e.ctes = &cteScope{parent: e.ctes, def: c.def, working: r}
		return e.with(s.With)
	}
	first, err := a.subqueryRel(s.Set.Left, within(&tree.Recursion{Name: name, At: -1}))
	if err != nil {
		return nil, err
	}
	if len(c.def.Columns) > len(first.Outs) {
		return nil, a.Src.Fail(c.def.Pos(), syntax.StateColumnRef, "", "%q has %d columns, but %d column names are specified", name, len(first.Outs), len(c.def.Columns))
	}
	out := &tree.Query{At: s.At, Limit: -1}
	b := &tree.BranchesRel{Kind: syntax.SetUnion, All: s.Set.All, From: make([][]int, 2)}
	rec := &tree.Recursion{Name: name, Pos: c.def.Pos(), At: a.recursions}
	for i, o := range first.Outs {
		if i < len(c.def.Columns) {
			o.Name = c.def.Columns[i]
		}
		info := a.Cols.Of(o.ID)
		copied := tree.ColumnInfo{Name: o.Name, Type: info.Type, Shown: a.columnTyper().WidthOf(a.ColumnNode(o.ID, o.Pos), false)}
		if info.Type.Elem() == record.Row { // what its fields are
			copied.Limit = typing.WithTextDefaults(info.Limit)
		}
		rec.Cols = append(rec.Cols, a.Cols.Add(copied))
		b.Cols = append(b.Cols, a.Cols.Add(copied))
		b.From[0] = append(b.From[0], o.ID)
		out.Outs = append(out.Outs, tree.Output{Name: o.Name, ID: b.Cols[i], Pos: o.Pos})
	}
	a.recursions++
	rest, err := a.subqueryRel(s.Set.Right, within(rec))
	if a.recursions--; err != nil {
		return nil, err
	}
	if !rec.Read { // another query of that name is read
		return a.subqueryRel(s, c.env)
	}
	if len(rest.Outs) != len(first.Outs) {
		return nil, a.Src.Fail(rest.Outs[0].Pos, syntax.StateSetColumns, "", "each UNION query must have the same number of columns")
	}
	items, err := a.likeFirst(c.def, rest, b)
	if err != nil {
		return nil, err
	}
	out.Rel = &tree.Rel{Kind: tree.RelRecursive, In: []*tree.Rel{first.Rel, tree.Extend(rest.Rel, items...)}, Branches: b, Recursion: rec}
	return out, nil
}

// likeFirst gives the columns of the second query the types of the first one's.
func (a *Analyzer) likeFirst(def *syntax.CteDef, rest *tree.Query, b *tree.BranchesRel) ([]tree.Item, error) {
	var items []tree.Item
	binder := a.binder(newScope(nil), "")
	for i, o := range rest.Outs {
		want := a.Cols.Of(b.Cols[i]).Type
		n := a.branchColumn(o)
		if !tree.Implicit(n.Type, want) {
			return nil, a.Src.Fail(o.Pos, syntax.StateMismatch, "cast the column of the non-recursive term", "recursive query %q column %d has type %s in non-recursive term but type %s overall", def.Name, i+1, want, n.Type)
		}
		var err error
		if want.Elem() == record.Row {
			n, err = binder.Typer().CastRow(n, record.Field{Type: want, Declared: a.Cols.Of(b.Cols[i]).Limit}, false)
		} else {
			n, err = binder.Typer().Coerce(n, want)
		}
		if err != nil {
			return nil, err
		}
		id := n.Col
		if n.Kind != plan.ExprCol {
			id = a.newColumnOf(o.Name, n)
			items = append(items, tree.Item{ID: id, Node: n})
		}
		b.From[1] = append(b.From[1], id)
	}
	return items, nil
}

// workingTable is what a query of WITH RECURSIVE reads under its own name.
func (a *Analyzer) workingTable(f *syntax.FromItem, c *cteScope) (*tree.Rel, []tree.Output, error) {
	r := c.working
	switch {
	case r.At < 0:
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateRecursion, "", "recursive reference to query %q must not appear within its non-recursive term", r.Name)
	case r.Read:
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateRecursion, "", "recursive reference to query %q must not appear more than once", r.Name)
	}
	r.Read = true
	outs := make([]tree.Output, len(r.Cols))
	for i, id := range r.Cols {
		outs[i] = tree.Output{Name: a.Cols.Of(id).Name, ID: id, Pos: f.NameAt}
	}
	return &tree.Rel{Kind: tree.RelWorking, Recursion: r}, outs, nil
}
