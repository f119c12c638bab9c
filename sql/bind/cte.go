package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// env is the names that stand around a query: the columns of outer queries, and the queries of WITH.
type env struct {
	scope *scope // of the outer query whose columns may be named; nil: none
	// lateral is the columns of the relations before one in FROM, which it may name if it is LATERAL.
	lateral *scope
	ctes    *cteScope
	// outer is what checks the expression of the outer query in which this one stands; nil: it stands in none.
	outer *Binder
	// exists says that nobody looks at the query's columns.
	exists bool
}

// cteScope is one query of WITH and those before and around it.
type cteScope struct {
	parent *cteScope
	def    *syntax.CteDef
	env    *env        // what the query itself may name
	bound  *tree.Query // its first use
	shared *tree.SharedDef

	working *tree.Recursion // what the query reads under its own name; nil: it stands for itself
}

// with returns e with the queries of WITH, each of which sees those before it.
func (e *env) with(defs []*syntax.CteDef) *env {
	out := *e
	for _, d := range defs {
		inside := out
		inside.exists, inside.lateral = false, nil
		out.ctes = &cteScope{parent: out.ctes, def: d, env: &inside}
	}
	return &out
}

func (e *env) cte(name string) *cteScope {
	for c := e.ctes; c != nil; c = c.parent {
		if c.def.Name == name {
			return c
		}
	}
	return nil
}

func (e *env) cteNames() []string {
	var out []string
	for c := e.ctes; c != nil; c = c.parent {
		out = append(out, c.def.Name)
	}
	return out
}

// inner returns the names around a subquery of a query with this scope.
func (e *env) inner(s *scope) *env { return &env{scope: s, ctes: e.ctes} }

// useCTE returns the rows of a WITH query. One that only filters and computes is planned anew for each use, so that each
// reads what it needs; one that keeps state is computed once.
func (a *Analyzer) useCTE(c *cteScope) (*tree.Rel, []tree.Output, error) {
	if c.shared != nil {
		return a.useShared(c)
	}
	check := func() (*tree.Query, error) { return a.subqueryRel(c.def.Query, c.env) }
	if c.def.Recursive {
		check = func() (*tree.Query, error) { return a.recursive(c) }
	}
	q, err := check()
	if err != nil {
		return nil, nil, err
	}
	if len(c.def.Columns) > len(q.Outs) {
		return nil, nil, a.Src.Fail(c.def.Pos(), syntax.StateColumnRef, "", "%q has %d columns, but %d column names are specified", c.def.Name, len(q.Outs), len(c.def.Columns))
	}
	for i, name := range c.def.Columns {
		q.Outs[i].Name = name
	}
	if !q.Rel.Stateful() || q.Rel.Free() {
		return q.Rel, q.Outs, nil
	}
	c.bound = q
	c.shared = a.NewShared(q.Rel)
	c.shared.Name, c.shared.Cols = c.def.Name, tree.Unique(q.IDs())
	if c.shared.Size > tree.MaxShared {
		return nil, nil, a.Src.Fail(c.def.Pos(), syntax.StateTooDeep, "split the query into views",
			"%q expands to more than %d relations, counting each use of a WITH query", c.def.Name, tree.MaxShared)
	}
	return a.useShared(c)
}

func (a *Analyzer) useShared(c *cteScope) (*tree.Rel, []tree.Output, error) {
	r := a.Use(c.shared)
	outs := make([]tree.Output, len(c.bound.Outs))
	for i, o := range c.bound.Outs {
		outs[i] = tree.Output{Name: o.Name, ID: r.Shared.Cols[slices.Index(c.shared.Cols, o.ID)], Pos: o.Pos}
	}
	return r, outs, nil
}

// valuesQuery checks VALUES (...), ....
func (a *Analyzer) valuesQuery(s *syntax.Select, e *env) (*tree.Query, error) {
	scope := newScope(nil)
	scope.parent = e.scope
	subs := make([][]*tree.Subquery, len(s.Values)) // of each row
	b := a.binder(scope, "VALUES")
	b.env = e
	width := len(s.Values[0])
	if width > syntax.MaxColumns {
		return nil, a.Src.Fail(s.At, syntax.StateTooManyColumns, "", "VALUES has more than %d columns", syntax.MaxColumns)
	}
	rows := make([][]*tree.Node, len(s.Values))
	for i, row := range s.Values {
		if len(row) != width {
			return nil, a.Src.Fail(row[0].Pos(), syntax.StateSyntax, "", "VALUES lists must all be the same length")
		}
		b.subs = &subs[i]
		var err error
		if rows[i], err = b.bindAll(row); err != nil {
			return nil, err
		}
		for c := range min(width, len(s.Want)) {
			switch n, want := rows[i][c], s.Want[c]; {
			case want.Type.Elem() == record.Row && (n.Type == want.Type || n.Type == record.Unknown):
				rows[i][c], err = b.Typer().CastRow(n, want, false)
			case n.Type == record.Unknown:
				rows[i][c], err = b.Typer().Coerce(n, want.Type)
			}
			if err != nil {
				return nil, err
			}
		}
	}
	q := &tree.Query{At: s.At, Limit: -1}
	v := &tree.ValuesRel{Rows: rows}
	for c := range width {
		list := make([]*tree.Node, len(rows))
		for i := range rows {
			list[i] = rows[i][c]
		}
		list, t, err := b.Typer().Unify(list, "VALUES")
		if err != nil {
			return nil, err
		}
		for i := range rows {
			rows[i][c] = list[i]
		}
		name := "column" + syntax.Itoa(int32(c+1))
		id := a.newColumnOf(name, list[0])
		if t.Elem() != record.Row {
			a.Cols.Of(id).Limit = record.Declared{}
			a.setWidth(id, func(sure bool) record.DeclaredKind { return b.Typer().Widest(list, sure) })
		}
		v.Cols = append(v.Cols, id)
		q.Outs = append(q.Outs, tree.Output{Name: name, ID: id, Pos: s.Values[0][c].Pos()})
	}
	q.Rel = &tree.Rel{Kind: tree.RelValues, Values: v}
	if slices.ContainsFunc(subs, func(of []*tree.Subquery) bool { return len(of) > 0 }) {
		var err error
		if q.Rel, err = a.unionOfRows(v, subs); err != nil {
			return nil, err
		}
	}
	return q, a.orderOf(q, s)
}

// unionOfRows makes a relation of each row of VALUES, to which its subqueries are joined.
func (a *Analyzer) unionOfRows(v *tree.ValuesRel, subs [][]*tree.Subquery) (*tree.Rel, error) {
	out := &tree.Rel{Kind: tree.RelUnion, Branches: &tree.BranchesRel{Kind: syntax.SetUnion, All: true, Cols: v.Cols}}
	for i, row := range v.Rows {
		one, err := a.ApplySubqueries(&tree.Rel{Kind: tree.RelValues, Values: &tree.ValuesRel{Rows: [][]*tree.Node{{}}}}, subs[i])
		if err != nil {
			return nil, err
		}
		items, from := make([]tree.Item, len(row)), make([]int, len(row))
		for c, n := range row {
			from[c] = a.newColumnOf(a.Cols.Of(v.Cols[c]).Name, n)
			items[c] = tree.Item{ID: from[c], Node: n}
		}
		out.In, out.Branches.From = append(out.In, tree.Extend(one, items...)), append(out.Branches.From, from)
	}
	return out, nil
}

// setOperation checks UNION, INTERSECT and EXCEPT.
func (a *Analyzer) setOperation(s *syntax.Select, e *env) (*tree.Query, error) {
	left, err := a.subqueryRel(s.Set.Left, e)
	if err != nil {
		return nil, err
	}
	right, err := a.subqueryRel(s.Set.Right, e)
	if err != nil {
		return nil, err
	}
	if len(left.Outs) != len(right.Outs) {
		return nil, a.Src.Fail(right.Outs[0].Pos, syntax.StateSetColumns, "", "each %s query must have the same number of columns", s.Set.Kind)
	}
	b := a.binder(newScope(nil), string(s.Set.Kind))
	r := &tree.BranchesRel{Kind: s.Set.Kind, All: s.Set.All, From: make([][]int, 2)}
	items := make([][]tree.Item, 2)
	out := &tree.Query{At: s.At, Limit: -1}
	for i, l := range left.Outs {
		pair, char := b.Typer().CharBranches([]*tree.Node{a.branchColumn(l), a.branchColumn(right.Outs[i])})
		pair, t, err := b.Typer().Unify(pair, string(s.Set.Kind))
		if err != nil {
			return nil, err
		}
		for side, n := range pair {
			id := n.Col
			if n.Kind != plan.ExprCol {
				id = a.newColumnOf(l.Name, n)
				items[side] = append(items[side], tree.Item{ID: id, Node: n})
			}
			r.From[side] = append(r.From[side], id)
		}
		// What is known of a column holds for the result where it holds in both branches.
		info := tree.ColumnInfo{Name: l.Name, Type: t, Char: char, Limit: typing.WithTextDefaults(b.Typer().RowDeclaration(pair[0]))}
		if d := b.Typer().ModifierOf(pair[0]); d.String() == b.Typer().ModifierOf(pair[1]).String() && typing.HasModifier(d) {
			info.Limit = d
		}
		if w, v := a.Cols.Of(r.From[0][i]).Window, a.Cols.Of(r.From[1][i]).Window; w != nil && v != nil && w.End == v.End {
			info.Window = &tree.WindowColumn{End: w.End, Size: w.Size}
			if w.Size != v.Size {
				info.Window.Size = 0
			}
		}
		if l, m := a.Cols.Of(r.From[0][i]), a.Cols.Of(r.From[1][i]); l.Timed && m.Timed {
			info.Timed, info.Lag, info.Ties = true, max(l.Lag, m.Lag), l.Ties || m.Ties
		}
		id := a.Cols.Add(info)
		a.setWidth(id, func(sure bool) record.DeclaredKind { return b.Typer().Widest(pair, sure) })
		r.Cols = append(r.Cols, id)
		out.Outs = append(out.Outs, tree.Output{Name: l.Name, ID: id, Pos: l.Pos})
	}
	in := []*tree.Rel{tree.Extend(left.Rel, items[0]...), tree.Extend(right.Rel, items[1]...)}
	if s.Set.Kind == syntax.SetUnion {
		out.Rel = &tree.Rel{Kind: tree.RelUnion, In: in, Branches: r}
		if !s.Set.All {
			out.Rel = &tree.Rel{Kind: tree.RelDistinct, In: []*tree.Rel{out.Rel}, Cols: tree.Unique(r.Cols)}
		}
	} else {
		out.Rel = &tree.Rel{Kind: tree.RelSetOp, In: in, Branches: r}
	}
	return out, a.orderOf(out, s)
}

// branchColumn is what a set operation takes from a branch.
func (a *Analyzer) branchColumn(o tree.Output) *tree.Node {
	if o.Literal != nil {
		return o.Literal
	}
	return a.ColumnNode(o.ID, o.Pos)
}

// orderOf checks ORDER BY, LIMIT and OFFSET of a set operation or VALUES: they see the result's columns alone.
func (a *Analyzer) orderOf(q *tree.Query, s *syntax.Select) error {
	cols := make([]scopeColumn, len(q.Outs))
	sel := &selection{a: a, s: &syntax.Select{Base: s.Base, OrderBy: s.OrderBy, Distinct: true}, visible: len(q.Outs)}
	for i, o := range q.Outs {
		t := a.Cols.Of(o.ID).Type
		cols[i] = scopeColumn{name: o.Name, typ: t, id: o.ID}
		sel.outs = append(sel.outs, Output{Name: o.Name, Node: tree.Column(o.ID, t, o.Pos), Pos: o.Pos})
	}
	if err := sel.orderBy(a.binder(newScope(cols), "ORDER BY")); err != nil {
		return err
	}
	for _, k := range sel.sort {
		q.Sort = append(q.Sort, tree.SortColumn{ID: q.Outs[k.out].ID, Desc: k.desc, NullsFirst: k.nullsFirst})
	}
	var err error
	if q.Rel, q.Sort, err = a.inLabelOrder(q.Rel, q.Sort); err != nil {
		return err
	}
	return a.limit(q, s)
}
