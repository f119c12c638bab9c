package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// regroupPending puts what a subquery names of a grouped query over its keys.
func (q *selection) regroupPending(p *tree.Subquery) error {
	return p.Rel.MapNodes(func(n *tree.Node) (*tree.Node, error) {
		uses := false
		n.Walk(func(n *tree.Node) bool {
			uses = uses || n.Kind == plan.ExprCol && q.own(n.Col)
			return !uses
		})
		if !uses {
			return n, nil
		}
		return q.regroup(n)
	})
}

// where checks WHERE. Its EXISTS, IN, ANY and ALL become joins; other subqueries give columns to filter by.
func (q *selection) where() error {
	if q.s.Where == nil {
		return nil
	}
	b := q.a.binder(q.scope, "WHERE")
	var subs []*tree.Subquery
	b.env, b.subs = q.env, &subs
	var preds []*tree.Node
	var joins []*tree.Subquery
	for _, e := range conjunctExprs(q.s.Where, nil) {
		p, err := b.conditionJoin(e)
		if err != nil {
			return err
		}
		if p != nil {
			joins = append(joins, p)
			continue
		}
		n, err := b.Condition(e, "WHERE")
		if err == nil {
			n, err = q.a.useComputed(n)
		}
		if err != nil {
			return err
		}
		preds = q.a.Conditions(n, preds)
	}
	q.lockConds, preds = tree.Split(preds, q.locksRows)
	var plain, after []*tree.Node
	made := tree.IDSet{}
	for _, s := range subs {
		made[s.ID] = true
	}
	for _, n := range preds {
		if made.Touches(n) {
			after = append(after, n)
		} else {
			plain = append(plain, n)
		}
	}
	q.rel = tree.Filter(q.rel, plain...)
	var early, late []*tree.Subquery // late ones compare what other subqueries give
	for _, p := range joins {
		if p.Key != nil && made.Touches(p.Key) || slices.ContainsFunc(p.Preds, made.Touches) {
			late = append(late, p)
		} else {
			early = append(early, p)
		}
	}
	for _, list := range [][]*tree.Subquery{early, subs, late} {
		var err error
		if q.rel, err = q.a.ApplySubqueries(q.rel, list); err != nil {
			return err
		}
	}
	q.rel = tree.Filter(q.rel, after...)
	return nil
}

// conjunctExprs splits e at its ANDs.
func conjunctExprs(e syntax.Expr, out []syntax.Expr) []syntax.Expr {
	if l, ok := e.(*syntax.Logic); ok && l.Op == syntax.LogicAnd {
		for _, a := range l.Args {
			out = conjunctExprs(a, out)
		}
		return out
	}
	return append(out, e)
}

// conditionJoin returns the join that a condition of WHERE means, or nil when it means none.
func (b *Binder) conditionJoin(e syntax.Expr) (*tree.Subquery, error) {
	not := false
	for {
		l, ok := e.(*syntax.Logic)
		if !ok || l.Op != syntax.LogicNot {
			break
		}
		not, e = !not, l.Args[0]
	}
	s, ok := e.(*syntax.Subquery)
	if !ok || s.Kind == syntax.SubScalar {
		return nil, nil
	}
	if not = not != s.Not; not && (s.Kind == syntax.SubAny || s.Kind == syntax.SubAll) {
		return nil, nil
	}
	p, err := b.newPending(s)
	if err != nil {
		return nil, err
	}
	if s.Kind == syntax.SubExists {
		p.Kind = plan.JoinSemi
		if not {
			p.Kind = plan.JoinAnti
		}
		return p, nil
	}
	cmp, err := b.compareSub(s, p)
	if err != nil {
		return nil, err
	}
	switch {
	case s.Kind == syntax.SubIn && not && s.Test != nil: // no row that is equal, or may be
		p.Kind, p.Preds = plan.JoinAnti, []*tree.Node{tree.New(plan.ExprCoal, record.Boolean, s.Pos(), cmp, tree.Boolean(true, s.Pos()))}
	case s.Kind == syntax.SubIn && not:
		p.Kind, p.Key = plan.JoinNotIn, cmp
	case s.Kind == syntax.SubRow && not:
		p.Kind, p.Preds = plan.JoinSemi, []*tree.Node{tree.Not(cmp)}
	case s.Kind == syntax.SubIn, s.Kind == syntax.SubAny, s.Kind == syntax.SubRow:
		p.Kind, p.Preds = plan.JoinSemi, tree.Conjuncts(cmp, nil)
	default: // ALL: no row for which it isn't true
		p.Kind = plan.JoinAnti
		p.Preds = []*tree.Node{tree.Not(tree.New(plan.ExprCoal, record.Boolean, s.Pos(), cmp, tree.Boolean(false, s.Pos())))}
	}
	return p, nil
}

// newPending checks the subquery itself.
func (b *Binder) newPending(s *syntax.Subquery) (*tree.Subquery, error) {
	if b.subs == nil {
		where := b.noAggs
		if where == "" {
			where = "this context"
		}
		return nil, b.src.Unsupported(s.Pos(), "join the subquery in FROM", "a subquery in %s is not supported", where)
	}
	e := b.env.inner(b.scope)
	e.exists, e.outer = s.Kind == syntax.SubExists, b
	q, err := b.a.query(s.Query, e)
	if err != nil {
		return nil, err
	}
	order := q.Sort
	b.a.ApplyCut(q)
	p := &tree.Subquery{Rel: q.Rel, Kind: plan.JoinInner, Order: order, Pos: s.Pos(), What: string(s.Kind)}
	if s.Kind != syntax.SubExists {
		switch {
		case len(q.Outs) != max(s.Width, 1) && s.Width > 0:
			return nil, b.src.Fail(s.Query.Set.FirstPos(s.Query), syntax.StateSyntax, "", "subquery has %d columns, but is compared with a row of %d columns", len(q.Outs), s.Width)
		case len(q.Outs) != max(s.Width, 1):
			return nil, b.src.Fail(s.Query.Set.FirstPos(s.Query), syntax.StateSyntax, "", "subquery must return only one column")
		}
		p.Out, p.Row = q.Outs[0].ID, q.IDs()
	}
	if s.Kind == syntax.SubRow && !p.Rel.AtMostOne(tree.IDSet{}) {
		return nil, b.a.ManyRows(p)
	}
	return p, nil
}

// compareSub returns arg op (the subquery's column), or the same of a row.
func (b *Binder) compareSub(s *syntax.Subquery, p *tree.Subquery) (*tree.Node, error) {
	if s.Test != nil {
		inside := *b
		inside.row = p.Row
		return inside.Bind(s.Test)
	}
	arg, err := b.Bind(s.Arg)
	if err != nil {
		return nil, err
	}
	name, ok := operatorNames[s.Op]
	if !ok {
		return nil, b.src.Unsupported(s.Pos(), "", "operator %s before %s is not supported", s.Op, s.Kind)
	}
	return b.Typer().Operator(name, s.Op, s.Pos(), []*tree.Node{arg, b.a.ColumnNode(p.Out, s.Pos())})
}

// subquery checks a query in an expression, whose value is then a column.
func (b *Binder) subquery(s *syntax.Subquery) (*tree.Node, error) {
	switch s.Kind {
	case syntax.SubScalar:
		if n := b.inlineSubquery(s.Query); n != nil {
			return n, nil
		}
		p, err := b.newPending(s)
		if err != nil {
			return nil, err
		}
		return b.scalar(p), nil
	case syntax.SubExists:
		n, err := b.countOf(s, nil)
		if err != nil {
			return nil, err
		}
		return tree.Call("gt", record.Boolean, s.Pos(), n, tree.BigInt(0, s.Pos())), nil
	case syntax.SubIn:
		if s.Test == nil {
			return b.inValue(s)
		}
	case syntax.SubArray:
		return b.arrayOfRows(s)
	}
	return b.anyOrAll(s)
}

// anyOrAll is x op ANY (subquery) or x op ALL (subquery) as a value: NULL where no row decides and some comparison is NULL. The row
// of a scalar subquery may be missing, too.
func (b *Binder) anyOrAll(s *syntax.Subquery) (*tree.Node, error) {
	pos := s.Pos()
	rows := func(test func(*tree.Node) *tree.Node) (*tree.Node, error) {
		n, err := b.countOf(s, func(p *tree.Subquery) (*tree.Node, error) {
			cmp, err := b.compareSub(s, p)
			if err != nil {
				return nil, err
			}
			return test(cmp), nil
		})
		if err != nil {
			return nil, err
		}
		return tree.Call("gt", record.Boolean, pos, n, tree.BigInt(0, pos)), nil
	}
	all := s.Kind == syntax.SubAll
	decided, err := rows(func(cmp *tree.Node) *tree.Node {
		if all {
			return tree.Not(cmp)
		}
		return cmp
	})
	if err != nil {
		return nil, err
	}
	if s.Kind == syntax.SubRow {
		differs, err := rows(tree.Not)
		if err != nil {
			return nil, err
		}
		return tree.New(plan.ExprCase, record.Boolean, pos, decided, tree.Boolean(true, pos), differs, tree.Boolean(false, pos), tree.Null(record.Boolean, pos)), nil
	}
	unknown, err := rows(tree.IsNull)
	if err != nil {
		return nil, err
	}
	n := tree.New(plan.ExprCase, record.Boolean, pos, decided, tree.Boolean(!all, pos), unknown, tree.Null(record.Boolean, pos), tree.Boolean(all, pos))
	if s.Not {
		n = tree.Not(n)
	}
	return n, nil
}

// arrayOfRows is ARRAY(subquery): array_agg in the subquery's order, and an empty array of no rows.
func (b *Binder) arrayOfRows(s *syntax.Subquery) (*tree.Node, error) {
	p, err := b.newPending(s)
	if err != nil {
		return nil, err
	}
	agg := &tree.Aggregate{Func: plan.AggArrayAgg, Arg: b.a.ColumnNode(p.Out, s.Pos())}
	if len(p.Order) == 0 {
		p.Order = b.a.RowOrder(p.Rel)
	}
	agg.Order = b.a.sortNodes(p.Order)
	var ok bool
	if agg.Type, ok = agg.Func.Result(agg.Arg.Type); !ok {
		return nil, b.src.Unsupported(s.Pos(), "use jsonb_agg", "ARRAY(subquery) is not supported for %s", agg.Arg.Type)
	}
	agg.Name = b.aggName(agg)
	agg.ID = b.a.newColumnFrom(agg.Name, agg.Type, agg.Arg)
	b.a.setWidth(agg.ID, func(sure bool) record.DeclaredKind { return b.Typer().WidthOfAggregate(agg, sure) })
	p.Out = agg.ID
	p.Rel = &tree.Rel{Kind: tree.RelAggregate, In: []*tree.Rel{p.Rel}, Agg: &tree.AggregateRel{Aggs: []*tree.Aggregate{agg}, Global: true}}
	none, err := syntax.ParseLiteral(b.src, s.Pos(), agg.Type, "{}")
	if err != nil {
		return nil, err
	}
	return tree.New(plan.ExprCoal, agg.Type, s.Pos(), b.pendingColumn(p, "array", agg.Type), tree.WithWidth(tree.Constant(none, s.Pos()), b.a.Cols.Of(agg.ID).Limit.Kind)), nil
}

// scalar is the value of a subquery's row. One that may have several rows fails where its value is asked for and there are.
func (b *Binder) scalar(p *tree.Subquery) *tree.Node {
	out := b.a.Cols.Of(p.Out)
	name, t := out.Name, out.Type
	value := b.pendingColumn(p, name, t)
	if p.Rel.AtMostOne(tree.IDSet{}) {
		return value
	}
	p.Rows = b.a.NewColumn("rows", record.BigInt)
	single := tree.Call("single_row", record.Boolean, p.Pos, tree.Column(p.Rows, record.BigInt, p.Pos))
	return tree.New(plan.ExprCase, t, p.Pos, single, value, tree.Null(t, p.Pos))
}

func (b *Binder) pendingColumn(p *tree.Subquery, name string, t record.Type) *tree.Node {
	p.ID = b.a.NewColumn(name, t)
	if t.Elem() == record.Row {
		b.a.Cols.Of(p.ID).Limit = b.a.Cols.Of(p.Out).Limit
	}
	b.a.setWidth(p.ID, func(sure bool) record.DeclaredKind { return b.Typer().WidthOf(b.a.ColumnNode(p.Out, p.Pos), sure) })
	*b.subs = append(*b.subs, p)
	return tree.Column(p.ID, t, p.Pos)
}

// countOf counts the subquery's rows: all of them, or those for which keep's condition is true.
func (b *Binder) countOf(s *syntax.Subquery, keep func(p *tree.Subquery) (*tree.Node, error)) (*tree.Node, error) {
	p, err := b.newPending(s)
	if err != nil {
		return nil, err
	}
	if keep != nil {
		n, err := keep(p)
		if err != nil {
			return nil, err
		}
		p.Rel = tree.Filter(p.Rel, n)
	}
	p.Out = b.a.NewColumn("count(*)", record.BigInt)
	agg := &tree.Aggregate{ID: p.Out, Name: "count(*)", Func: plan.AggCountStar, Type: record.BigInt}
	p.Rel = &tree.Rel{Kind: tree.RelAggregate, In: []*tree.Rel{p.Rel}, Agg: &tree.AggregateRel{Aggs: []*tree.Aggregate{agg}, Global: true, Existence: true}}
	return b.pendingColumn(p, "count", record.BigInt), nil
}

// inValue is x IN (subquery) as a value, NULL where SQL says so: true with an equal row; else false when there is no row;
// else NULL when x or some row is NULL; else false.
func (b *Binder) inValue(s *syntax.Subquery) (*tree.Node, error) {
	pos := s.Pos()
	arg, err := b.Bind(s.Arg)
	if err != nil {
		return nil, err
	}
	equal, err := b.countOf(s, func(p *tree.Subquery) (*tree.Node, error) { return b.compareSub(s, p) })
	if err != nil {
		return nil, err
	}
	all, err := b.countOf(s, nil)
	if err != nil {
		return nil, err
	}
	nulls, err := b.countOf(s, func(p *tree.Subquery) (*tree.Node, error) { return tree.IsNull(b.a.ColumnNode(p.Out, pos)), nil })
	if err != nil {
		return nil, err
	}
	if arg, err = b.Typer().OrText(arg); err != nil {
		return nil, err
	}
	some := func(n *tree.Node) *tree.Node { return tree.Call("gt", record.Boolean, pos, n, tree.BigInt(0, pos)) }
	n := tree.New(plan.ExprCase, record.Boolean, pos, some(equal), tree.Boolean(true, pos), tree.Not(some(all)), tree.Boolean(false, pos),
		tree.New(plan.ExprOr, record.Boolean, pos, tree.IsNull(arg), some(nulls)), tree.Null(record.Boolean, pos), tree.Boolean(false, pos))
	if s.Not {
		return tree.Not(n), nil
	}
	return n, nil
}
