package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// A query that tries advisory locks on its rows must lock only those that it returns. Operators process whole batches, so the order of evaluation
// that PostgreSQL's executor gives has to be part of the plan: the other conditions come first, then a sort, and then a call that stops trying once
// it has the locks that LIMIT asks for.

// locksRows reports whether an expression calls an advisory lock function for the rows of FROM.
func (q *selection) locksRows(n *tree.Node) bool {
	return q.a.Systems && len(q.s.From) > 0 && tree.Contains(n, tree.IsLockCall)
}

// filterByLocks applies the conditions of WHERE that call advisory lock functions.
func (q *selection) filterByLocks() error {
	if len(q.lockConds) == 0 {
		return nil
	}
	cut := &tree.Query{}
	if err := q.a.rowRange(cut, q.s); err != nil {
		return err
	}
	conds, top := q.lockConds, &tree.TopRel{Func: plan.RankRowNumber, Limit: -1}
	if cut.Limit >= 0 {
		if limited := limitLocks(conds[0], q.a.NewColumn("lock", conds[0].Type), cut.Limit+cut.Offset); limited != nil && len(conds) == 1 && q.returnsRowsOfWhere() {
			order, err := q.orderOfLocks()
			if err != nil {
				return err
			}
			conds, top.Order = []*tree.Node{limited}, order
		} else if len(q.a.used) > 0 { // a query of no relation has few rows
			return q.a.Src.Unsupported(conds[0].Pos, "write a subquery of the form SELECT ... WHERE ... AND pg_try_advisory_lock(key) ORDER BY ... LIMIT n",
				"this query would lock more rows than its LIMIT returns")
		}
	}
	if !q.rel.Free() { // no condition moves below the sort, and no lock is acquired before all partitions have been read
		q.rel = &tree.Rel{Kind: tree.RelTopN, In: []*tree.Rel{q.rel}, Top: top}
	}
	q.rel = tree.Filter(q.rel, conds...)
	q.input = q.rel
	return nil
}

// returnsRowsOfWhere reports whether LIMIT counts the rows that pass WHERE, in an order that is known before it.
func (q *selection) returnsRowsOfWhere() bool {
	own := tree.SetOf(q.rel.Outs())
	return len(q.aggs)+len(q.s.GroupBy)+len(q.overs)+len(q.setCalls)+len(q.on) == 0 && q.having == nil && !q.s.Distinct && !q.s.Ties && !q.rel.Free() &&
		own.Within(q.lockConds[0]) && !slices.ContainsFunc(q.sort, func(k sortItem) bool { return !own.Within(q.outs[k.out].Node) })
}

// orderOfLocks returns the order of the result, and adds the columns that it needs to the rows of WHERE.
func (q *selection) orderOfLocks() (order []tree.SortColumn, err error) {
	if len(q.sort) == 0 {
		return q.a.RowOrder(q.rel), nil
	}
	var items []tree.Item
	for _, k := range q.sort {
		o := q.outs[k.out]
		id := o.Node.Col
		if o.Node.Kind != plan.ExprCol {
			id = q.a.newColumnOf(o.Name, o.Node)
			items = append(items, tree.Item{ID: id, Node: o.Node})
		}
		order = append(order, tree.SortColumn{ID: id, Desc: k.desc, NullsFirst: k.nullsFirst})
	}
	q.rel, order, err = q.a.inLabelOrder(tree.Extend(q.rel, items...), order)
	return order, err
}

// limitLocks returns a condition that acquires at most limit locks, or nil if a row could fail the condition although it has got its lock. site
// distinguishes the conditions of a statement.
func limitLocks(cond *tree.Node, site int, limit int64) *tree.Node {
	args := slices.Clone(cond.Args)
	switch {
	case cond.Kind == plan.ExprSystem && plan.LimitedLockFunction(cond.Func) != "":
		out := tree.New(plan.ExprSystem, cond.Type, cond.Pos, append([]*tree.Node{tree.BigInt(int64(site), cond.Pos), tree.BigInt(limit, cond.Pos)}, args...)...)
		out.Func = plan.LimitedLockFunction(cond.Func)
		return out
	case cond.Kind != plan.ExprCase:
		return nil
	}
	for i, arg := range args {
		if !tree.Contains(arg, tree.IsLockCall) {
			continue
		}
		if args[i] = limitLocks(arg, site, limit); args[i] == nil || i%2 == 0 && i < len(args)-1 { // only a result decides the condition
			return nil
		}
	}
	return tree.New(plan.ExprCase, cond.Type, cond.Pos, args...)
}
