package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// groupKey is one expression of GROUP BY and the column that it is after the grouping.
type groupKey struct {
	node  *tree.Node
	id    int
	below bool // FROM has computed it: a key of sessions
}

// maxGroupingSets bounds GROUPING SETS after ROLLUP and CUBE are written out, as PostgreSQL does.
const maxGroupingSets = 4096

// groupBy checks GROUP BY: an input column goes before an output column of the same name, and a bare integer is the
// position of an output column.
func (q *selection) groupBy() error {
	b := q.a.binder(q.scope, "GROUP BY")
	b.env, b.subs = q.env, &q.below
	if q.a.change.clause(q.s) == "" {
		b.sets = &q.setCalls
	}
	if len(q.s.GroupBy) > syntax.MaxColumns {
		return q.a.Src.Fail(q.s.GroupBy[syntax.MaxColumns].Pos(), syntax.StateTooManyColumns, "", "GROUP BY has more than %d columns", syntax.MaxColumns)
	}
	// GROUP BY a, ROLLUP (b, c) means each set of the one with each set of the other.
	sets := [][]int{{}}
	plainOnly := true
	for _, g := range q.s.GroupBy {
		more, err := q.groupSets(b, g)
		if err != nil {
			return err
		}
		plainOnly = plainOnly && g.Kind == syntax.GroupExpr
		if len(more)*len(sets) > maxGroupingSets {
			return q.a.Src.Fail(g.Pos(), syntax.StateTooDeep, "", "more than %d grouping sets", maxGroupingSets)
		}
		var product [][]int
		for _, s := range sets {
			for _, m := range more {
				product = append(product, append(slices.Clone(s), m...))
			}
		}
		sets = product
	}
	if q.s.GroupOnce {
		sets = distinctSets(sets)
	}
	if !plainOnly && len(sets) > 1 {
		q.sets = sets
	}
	q.fillSessions()
	return nil
}

// distinctSets leaves out sets of the same keys as one before.
func distinctSets(sets [][]int) [][]int {
	var out [][]int
	for _, s := range sets {
		s = tree.Unique(s)
		slices.Sort(s)
		if !slices.ContainsFunc(out, func(o []int) bool { return slices.Equal(o, s) }) {
			out = append(out, s)
		}
	}
	return out
}

// apart gives each of a subquery's columns a number of its own where two are the same one: a grouping set may have one of them
// without the other, which is NULL there.
func (a *Analyzer) apart(r *tree.Rel, cols []scopeColumn) (*tree.Rel, []scopeColumn) {
	cols = slices.Clone(cols)
	var items []tree.Item
	for i, c := range cols {
		if slices.ContainsFunc(cols[:i], func(o scopeColumn) bool { return o.id == c.id && o.table == c.table }) {
			cols[i].id = a.Cols.Add(*a.Cols.Of(c.id))
			items = append(items, tree.Item{ID: cols[i].id, Node: a.ColumnNode(c.id, 0)})
		}
	}
	return tree.Extend(r, items...), cols
}

// groupSets returns the sets of keys (indexes of q.keys) that an item of GROUP BY means.
func (q *selection) groupSets(b *Binder, g syntax.GroupItem) ([][]int, error) {
	switch g.Kind {
	case syntax.GroupExpr:
		k, err := q.groupKey(b, g.Expr)
		return [][]int{{k}}, err
	case syntax.GroupList:
		set := []int{}
		for _, e := range g.List {
			k, err := q.groupKey(b, e)
			if err != nil {
				return nil, err
			}
			set = append(set, k)
		}
		return [][]int{set}, nil
	}
	var parts [][][]int
	for _, m := range g.Sets {
		sets, err := q.groupSets(b, m)
		if err != nil {
			return nil, err
		}
		parts = append(parts, sets)
	}
	var out [][]int
	switch g.Kind {
	case syntax.GroupSets:
		for _, p := range parts {
			out = append(out, p...)
		}
	case syntax.GroupRollup:
		for n := len(parts); n >= 0; n-- {
			set := []int{}
			for _, p := range parts[:n] {
				set = append(set, p[0]...)
			}
			out = append(out, set)
		}
	case syntax.GroupCube:
		if len(parts) > 12 {
			return nil, q.a.Src.Fail(g.Pos(), syntax.StateTooDeep, "", "CUBE is limited to 12 elements")
		}
		// From all parts to none, as PostgreSQL lists them: the first part is the highest bit.
		for bits := 1<<len(parts) - 1; bits >= 0; bits-- {
			set := []int{}
			for i, p := range parts {
				if bits&(1<<(len(parts)-1-i)) != 0 {
					set = append(set, p[0]...)
				}
			}
			out = append(out, set)
		}
	}
	if len(out) > maxGroupingSets {
		return nil, q.a.Src.Fail(g.Pos(), syntax.StateTooDeep, "", "more than %d grouping sets", maxGroupingSets)
	}
	return out, nil
}

// groupKey returns the index in q.keys of an expression, adding it if need be.
func (q *selection) groupKey(b *Binder, e syntax.Expr) (int, error) {
	n, err := q.groupExpr(b, e)
	if err != nil {
		return 0, err
	}
	if n, err = b.Typer().OrText(n); err != nil {
		return 0, err
	}
	for i, k := range q.keys {
		if tree.Same(k.node, n) {
			return i, nil
		}
	}
	if len(q.keys) >= syntax.MaxColumns {
		return 0, q.a.Src.Fail(e.Pos(), syntax.StateTooManyColumns, "", "GROUP BY has more than %d columns", syntax.MaxColumns)
	}
	k := groupKey{node: n, id: n.Col}
	if n.Kind != plan.ExprCol || !q.own(n.Col) {
		name, _ := columnName(e)
		k.id = q.a.newColumnOf(name, n)
	}
	q.keys = append(q.keys, k)
	return len(q.keys) - 1, nil
}

func (q *selection) groupExpr(b *Binder, e syntax.Expr) (*tree.Node, error) {
	i, err := q.ordinal(e, "GROUP BY")
	if err != nil {
		return nil, err
	}
	if r, ok := e.(*syntax.ColumnRef); ok && i < 0 && r.Table == "" && !q.scope.has(r.Name) {
		if i, err = q.alias(r, "GROUP BY"); err != nil {
			return nil, err
		}
	}
	if i < 0 {
		return b.Bind(e)
	}
	n := q.outs[i].Node
	bad := ""
	n.Walk(func(n *tree.Node) bool {
		if n.Kind == plan.ExprCol && q.computed(n.Col) {
			bad = "aggregate"
			if slices.ContainsFunc(q.overs, func(o *tree.OverCall) bool { return o.ID == n.Col }) {
				bad = "window function"
			}
		}
		return bad == ""
	})
	if bad != "" {
		return nil, q.a.Src.Fail(e.Pos(), syntax.StateGrouping, "", "%s is not allowed in GROUP BY", bad)
	}
	return n, nil
}

// own tells whether id is a column of the query's FROM.
func (q *selection) own(id int) bool {
	return slices.ContainsFunc(q.scope.cols, func(c scopeColumn) bool { return c.id == id })
}

// computed tells whether id is an aggregate, a window function or a subquery of this query.
func (q *selection) computed(id int) bool {
	return slices.ContainsFunc(q.aggs, func(a *tree.Aggregate) bool { return a.ID == id }) ||
		slices.ContainsFunc(q.overs, func(o *tree.OverCall) bool { return o.ID == id })
}

// assemble puts the tree together: FROM, WHERE, grouping, HAVING, subqueries, window functions.
func (q *selection) assemble() error {
	for _, o := range q.overs {
		if q.groupingInputs()[o.ID] {
			return q.a.Src.Fail(o.Pos, syntax.StateGrouping, "", "window function is not allowed in GROUP BY")
		}
	}
	if err := q.groupSetCalls(); err != nil {
		return err
	}
	q.grouped = len(q.aggs) > 0 || len(q.s.GroupBy) > 0 || q.having != nil
	if q.grouped {
		// Aggregates read what their subqueries give, so these are joined before the rows are grouped; all others see groups.
		if err := q.subqueriesBelow(); err != nil {
			return err
		}
		if err := q.group(); err != nil {
			return err
		}
		q.totals()
	}
	for _, o := range q.outs {
		if !q.grouped && tree.Contains(o.Node, func(n *tree.Node) bool { return n.Kind == nodeGrouping }) {
			return q.a.Src.Fail(o.Node.Pos, syntax.StateGrouping, "", "arguments of GROUPING must be expressions of GROUP BY")
		}
	}
	late := q.lateColumns()
	if err := q.applyReady(late); err != nil {
		return err
	}
	if q.having != nil {
		q.rel = tree.Filter(q.rel, tree.Conjuncts(q.having, nil)...)
	}
	// Window functions see the groups that HAVING has left, and functions that make several rows of one come after them.
	if err := q.applyOver(); err != nil {
		return err
	}
	if err := q.applySetCalls(late); err != nil {
		return err
	}
	return q.applyLast()
}

// subqueriesBelow joins the subqueries that the grouping needs: those of aggregates, of GROUP BY, and of the select list where that
// is grouped by.
func (q *selection) subqueriesBelow() (err error) {
	keyed := q.groupingInputs()
	q.subs = slices.DeleteFunc(q.subs, func(p *tree.Subquery) bool {
		if keyed[p.ID] {
			q.below = append(q.below, p)
		}
		return keyed[p.ID]
	})
	q.rel, err = q.a.ApplySubqueries(q.rel, q.below)
	return err
}

// group adds the grouping, and rewrites what stands after it over the keys.
func (q *selection) group() error {
	agg := &tree.AggregateRel{Aggs: q.aggs, Global: len(q.keys) == 0 && q.sets == nil}
	rename := map[int]int{} // keys to what they are after Expand
	q.orderAggregates()
	if q.sets != nil {
		q.expand(agg, rename)
	} else {
		var items []tree.Item
		for _, k := range q.keys {
			agg.Keys = append(agg.Keys, k.id)
			if !k.below && (k.node.Kind != plan.ExprCol || k.id != k.node.Col) {
				items = append(items, tree.Item{ID: k.id, Node: k.node})
			}
		}
		q.rel = tree.Extend(q.rel, items...)
	}
	q.rel = &tree.Rel{Kind: tree.RelAggregate, In: []*tree.Rel{q.rel}, Agg: agg}
	keys := slices.Clone(q.keys)
	for i := range keys {
		if id, ok := rename[keys[i].id]; ok {
			keys[i].id = id
		}
	}
	q.keys = keys
	for i := range q.outs {
		n, err := q.regroup(q.outs[i].Node)
		if err != nil {
			return err
		}
		q.outs[i].Node = n
	}
	for _, o := range q.overs {
		if err := o.Rewrite(q.regroup); err != nil {
			return err
		}
	}
	if err := q.regroupSetCalls(); err != nil {
		return err
	}
	for _, s := range q.subs {
		if err := q.regroupPending(s); err != nil {
			return err
		}
	}
	if q.having == nil {
		return nil
	}
	n, err := q.regroup(q.having)
	q.having = n
	return err
}

// showsOrder tells whether an aggregate shows the order of its rows, and has none of its own.
func showsOrder(a *tree.Aggregate) bool {
	return a != nil && len(a.Order) == 0 && !a.Distinct && (a.Func == plan.AggStringAgg || a.Func == plan.AggArrayAgg || a.Func == plan.AggJSONBAgg || a.Func == plan.AggUser)
}

// orderAggregates gives the order of the input to the aggregates that show an order and have none of their own.
func (q *selection) orderAggregates() {
	var lists []*tree.Aggregate
	for _, a := range q.aggs {
		if a.Arg != nil && a.Arg.Kind == plan.ExprConst && len(a.More) == 0 { // equal values are stored once if they have no order
			continue
		}
		// jsonb_object_agg keeps the last value of a repeated key.
		picks := a.Func == plan.AggJSONBObjectAgg || a.Func == plan.AggFirst || a.Func == plan.AggLast
		if showsOrder(a) || picks && len(a.Order) == 0 && !a.Distinct {
			if a.Order = q.a.sortNodes(q.a.RowOrder(q.rel)); !picks && a.Func != plan.AggUser && !a.ListsElementsOf(q.rel) {
				lists = append(lists, a)
			}
		}
	}
	shareOrder(lists)
}

// shareOrder makes aggregates list their rows in one order, so that their elements belong together. Each would otherwise break ties by its own values.
func shareOrder(lists []*tree.Aggregate) {
	var order []tree.OrderNode
	for _, a := range lists {
		if !slices.ContainsFunc(order, func(k tree.OrderNode) bool { return tree.Same(k.Node, a.Arg) }) {
			order = append(order, tree.OrderNode{Node: a.Arg})
		}
	}
	if len(order) < 2 {
		return
	}
	for _, a := range lists {
		a.Order = slices.Concat(a.Order, order)
	}
}

// sortNodes returns an order by columns as one by expressions.
func (a *Analyzer) sortNodes(order []tree.SortColumn) (out []tree.OrderNode) {
	for _, k := range order {
		out = append(out, tree.OrderNode{Node: a.ColumnNode(k.ID, 0), Desc: k.Desc, NullsFirst: k.NullsFirst})
	}
	return out
}

// expand adds GROUPING SETS: each row once for each set, with copies of the keys that are NULL where the set lacks them.
func (q *selection) expand(agg *tree.AggregateRel, rename map[int]int) {
	x := &tree.ExpandRel{Sets: q.sets, Grouping: q.a.NewColumn("grouping", record.BigInt)}
	var items []tree.Item
	for _, k := range q.keys {
		copyOf := q.a.newColumnOf(q.a.Cols.Of(k.id).Name, k.node)
		items = append(items, tree.Item{ID: copyOf, Node: k.node})
		out := q.a.newColumnOf(q.a.Cols.Of(k.id).Name, k.node)
		if k.node.Kind == plan.ExprCol {
			of, info := q.a.Cols.Of(k.node.Col), q.a.Cols.Of(out)
			info.Window, info.Timed, info.Lag, info.Limit = of.Window, of.Timed, of.Lag, of.Limit
		}
		x.Keys, x.Out = append(x.Keys, copyOf), append(x.Out, out)
		rename[k.id] = out
	}
	q.rel = &tree.Rel{Kind: tree.RelExpand, In: []*tree.Rel{tree.Extend(q.rel, items...)}, Expand: x}
	agg.Keys = append(slices.Clone(x.Out), x.Grouping)
}

// determined tells whether the keys determine a column: it is a table's, and they have the table's whole primary key.
func (q *selection) determined(r *tree.Rel, id int) bool {
	if r.Kind != tree.RelScan {
		return slices.ContainsFunc(r.In, func(in *tree.Rel) bool { return q.determined(in, id) })
	}
	if !r.Scan.Object.Table || !slices.Contains(r.Scan.Cols, id) {
		return false
	}
	all := func(key []int) bool {
		return !slices.ContainsFunc(key, func(k int) bool {
			return !slices.ContainsFunc(q.keys, func(g groupKey) bool { return g.node.Kind == plan.ExprCol && g.node.Col == r.Scan.Cols[k] })
		})
	}
	return all(r.Scan.Object.Key) || r.Scan.Object.Primary != nil && all(r.Scan.Object.Primary)
}

// groupingCall is GROUPING(a, b): its bits come out of the column of all keys' bits.
func (q *selection) groupingCall(n *tree.Node) (*tree.Node, error) {
	out := tree.BigInt(0, n.Pos)
	last := len(q.keys) - 1
	for _, arg := range n.Args {
		i := slices.IndexFunc(q.keys, func(k groupKey) bool { return tree.Same(k.node, arg) })
		if i < 0 {
			return nil, q.a.Src.Fail(arg.Pos, syntax.StateGrouping, "", "arguments of GROUPING must be expressions of GROUP BY")
		}
		bit := tree.BigInt(0, n.Pos)
		if q.sets != nil {
			grouping := q.rel.Agg.Keys[len(q.rel.Agg.Keys)-1]
			bit = tree.Call("bit_and", record.BigInt, n.Pos, tree.Call("shift_right", record.BigInt, n.Pos, q.a.ColumnNode(grouping, n.Pos), tree.BigInt(int64(last-i), n.Pos)), tree.BigInt(1, n.Pos))
		}
		out = tree.Call("bit_or", record.BigInt, n.Pos, tree.Call("shift_left", record.BigInt, n.Pos, out, tree.BigInt(1, n.Pos)), bit)
	}
	return out, nil
}

// nodeGrouping is GROUPING(...) until the keys are known; its args are over the query's scope.
const nodeGrouping plan.ExprKind = "grouping"

func (q *selection) regroup(n *tree.Node) (*tree.Node, error) {
	return n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
		if n.Kind == nodeGrouping {
			bits, err := q.groupingCall(n)
			if err != nil {
				return nil, err
			}
			return tree.WithWidth(bits, record.DeclaredInteger), nil
		}
		for _, k := range q.keys {
			if tree.Same(k.node, n) {
				return tree.Column(k.id, n.Type, n.Pos), nil
			}
		}
		switch n.Kind {
		case plan.ExprCol:
			if !q.own(n.Col) {
				return n, nil
			}
			// A primary key in GROUP BY tells the table's other columns: each becomes a key once it is named.
			if q.sets == nil && q.determined(q.rel.In[0], n.Col) {
				q.rel.Agg.Keys = append(q.rel.Agg.Keys, n.Col)
				q.keys = append(q.keys, groupKey{node: n, id: n.Col})
				return n, nil
			}
			return nil, q.a.Src.Fail(n.Pos, syntax.StateGrouping, "", "column %q must be in GROUP BY or in an aggregate", q.a.Cols.Of(n.Col).Name)
		case plan.ExprConst, typing.ExprParameter:
			return n, nil
		}
		return nil, nil
	})
}
