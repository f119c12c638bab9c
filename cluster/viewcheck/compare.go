package viewcheck

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// The comparison is one query. It counts the copies of each distinct row on both sides, and then groups the rows whose counts differ by
// the view's key. All other rows form one group for each caveat, so the node that asked receives little more than the differences.

// The columns of the comparison's result. The key follows them, and is NULL for rows that agree.
const (
	colConfirmed = iota // rows that both sides have, and to which no blind caveat applies
	colMatched          // rows that both sides have
	colAbsent           // rows that only the query has
	colMissing          // those of them that no caveat explains
	colSurplus          // rows that only the view has
	colExtra            // those of them that no caveat explains
	colCaveat           // the number of the first caveat that applies, from 1
	colKey
)

func (v *verification) compare(ctx context.Context) (*Result, error) {
	q, err := v.bind()
	if err != nil {
		return nil, err
	}
	caveats, key := v.caveats(q), v.view.Plan.Key
	if len(key) == 0 {
		for i := range q.stored.Outs {
			key = append(key, i)
		}
	}
	p, err := planner.Select(&q.Analysis, q.comparison(caveats, key))
	if err != nil {
		return nil, err
	}
	result, repair := &Result{Tick: v.layout.Tick}, newRepair(v.view, key)
	err = v.run(ctx, p, func(d *record.Delta) error {
		for row := range d.N {
			if result.add(d, row, caveats) {
				repair.add(d.Cols[colKey:], row)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if result.Differs() {
		result.Repair = repair.statement()
	}
	if q.computed == nil && len(result.Unchecked) == 0 { // the view may lack rows
		result.Unchecked = []Unchecked{{Reason: caveats[0].reason}}
	}
	return result, nil
}

// add counts a row of the comparison, and reports whether it is a difference.
func (r *Result) add(d *record.Delta, row int, caveats []caveat) (differs bool) {
	n := func(column int) int64 { return d.Cols[column].Value(row).Int }
	var missing, extra, different int64
	if differs = n(colMissing)+n(colExtra) > 0; differs {
		different = min(n(colAbsent), n(colSurplus))
		missing, extra = max(0, n(colMissing)-different), max(0, n(colExtra)-different)
		key := keyText(d.Cols[colKey:], row)
		r.Missing.add(key, missing)
		r.Extra.add(key, extra)
		r.Different.add(key, different)
	}
	r.Rows += n(colConfirmed) + missing + different
	if unchecked := n(colMatched) - n(colConfirmed) + max(n(colAbsent), n(colSurplus)) - missing - extra - different; unchecked > 0 {
		r.addUnchecked(caveats[n(colCaveat)-1].reason, unchecked)
	}
	return differs
}

func keyText(key []record.Column, row int) string {
	parts := make([]string, len(key))
	for i := range key {
		if parts[i] = "NULL"; !key[i].Null(row) {
			parts[i] = string(record.AppendText(nil, &key[i], row))
		}
	}
	if len(parts) == 1 {
		return parts[0]
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// comparison returns the query that compares both sides. It puts the blind caveats first, and drops q.computed if one of them applies to all rows.
func (q *query) comparison(caveats []caveat, key []int) *tree.Query {
	var outputs tree.IDSet
	if q.computed != nil {
		outputs = tree.SetOf(q.computed.IDs())
	}
	rank := func(c caveat) int {
		switch {
		case !c.blind(outputs):
			return 2
		case len(c.exact) > 0:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(caveats, func(a, b caveat) int { return cmp.Compare(rank(a), rank(b)) })
	blind := 0
	for blind < len(caveats) && rank(caveats[blind]) < 2 {
		blind++
	}
	if blind > 0 && rank(caveats[0]) == 0 {
		q.computed = nil
	}
	both, columns, tag := q.bothSides(caveats)
	is := func(function string, n int) *tree.Node { return compare(function, tag, tree.BigInt(int64(n), 0)) }
	stored, computed, certain := q.count(is("lt", 0)), q.count(is("ge", 0)), q.count(is("eq", 0))
	sighted := q.count(tree.New(plan.ExprOr, record.Boolean, 0, is("eq", 0), is("gt", blind)))
	why := q.aggregate(plan.AggMin, tag, is("gt", 0))
	rows := groupBy(both, columns, stored, computed, certain, sighted, why)

	of := func(a *tree.Aggregate) *tree.Node { return q.ColumnNode(a.ID, 0) }
	excess := func(a, b *tree.Aggregate) *tree.Node {
		return arithmetic("greatest", arithmetic("sub", of(a), of(b)), tree.BigInt(0, 0))
	}
	onStored := slices.Clone(caveats)
	for i := 0; i < len(caveats) && q.computed != nil; i++ {
		onStored[i] = caveats[i].copied(q.computed.IDs(), columns)
	}
	whySurplus := q.firstCaveat(onStored, tree.SetOf(columns), func(c caveat) bool { return c.more })
	explained := compare("gt", whySurplus, tree.BigInt(0, 0))
	caveat := choice(tree.New(plan.ExprAnd, record.Boolean, 0, compare("gt", of(stored), of(computed)), explained), whySurplus, of(why))

	agrees := compare("eq", of(stored), of(computed))
	groups := []tree.Item{q.item(agrees), q.item(choice(agrees, caveat, tree.Null(record.BigInt, 0)))}
	for _, i := range key {
		column := q.ColumnNode(columns[i], 0)
		groups = append(groups, q.item(choice(agrees, tree.Null(column.Type, 0), column)))
	}
	totals := []*tree.Aggregate{
		colConfirmed: q.aggregate(plan.AggSum, arithmetic("least", of(stored), of(sighted)), nil),
		colMatched:   q.aggregate(plan.AggSum, arithmetic("least", of(stored), of(computed)), nil),
		colAbsent:    q.aggregate(plan.AggSum, excess(computed, stored), nil),
		colMissing:   q.aggregate(plan.AggSum, excess(certain, stored), nil),
		colSurplus:   q.aggregate(plan.AggSum, excess(stored, computed), nil),
		colExtra:     q.aggregate(plan.AggSum, choice(explained, tree.BigInt(0, 0), excess(stored, computed)), nil),
		colCaveat:    q.aggregate(plan.AggMin, caveat, nil),
	}
	var counts []tree.Item
	for _, a := range totals {
		counts = append(counts, q.item(tree.Cast(of(a), record.BigInt)))
	}
	out := &tree.Query{Rel: tree.Extend(groupBy(tree.Extend(rows, groups...), idsOf(groups), totals...), counts...), Limit: -1}
	for _, id := range slices.Concat(idsOf(counts), idsOf(groups[2:])) {
		out.Outs = append(out.Outs, tree.Output{Name: "column", ID: id})
	}
	return out
}

// bothSides returns the rows of both sides. The tag is -1 for a stored row. For a computed row it is the number of the first caveat by which the
// view may lack the row, or 0.
func (q *query) bothSides(caveats []caveat) (rows *tree.Rel, columns []int, tag *tree.Node) {
	stored := q.item(tree.BigInt(-1, 0))
	rows = tree.Extend(q.stored.Rel, stored)
	if q.computed == nil {
		return rows, q.stored.IDs(), q.ColumnNode(stored.ID, 0)
	}
	computed := q.item(q.firstCaveat(caveats, tree.SetOf(q.computed.Rel.Outs()), func(c caveat) bool { return c.fewer }))
	branches := &tree.BranchesRel{Kind: syntax.SetUnion, All: true, From: [][]int{append(q.stored.IDs(), stored.ID), append(q.computed.IDs(), computed.ID)}}
	for _, id := range branches.From[0] {
		branches.Cols = append(branches.Cols, q.NewColumn(q.Cols.Of(id).Name, q.Cols.Of(id).Type))
	}
	last := len(branches.Cols) - 1
	rows = &tree.Rel{Kind: tree.RelUnion, In: []*tree.Rel{rows, tree.Extend(q.computed.Rel, computed)}, Branches: branches}
	return rows, slices.Clone(branches.Cols[:last]), q.ColumnNode(branches.Cols[last], 0)
}

// firstCaveat returns an expression for the number of the first caveat of some kind that applies to a row, or 0.
func (q *query) firstCaveat(caveats []caveat, columns tree.IDSet, counts func(caveat) bool) *tree.Node {
	var branches []*tree.Node
	for i, c := range caveats {
		if counts(c) {
			branches = append(branches, tree.Not(c.isExact(&q.Analysis, columns)), tree.BigInt(int64(i+1), 0))
		}
	}
	if branches == nil {
		return tree.BigInt(0, 0)
	}
	return tree.New(plan.ExprCase, record.BigInt, 0, append(branches, tree.BigInt(0, 0))...)
}

func (q *query) item(n *tree.Node) tree.Item {
	return tree.Item{ID: q.NewColumn("column", n.Type), Node: n}
}

func (q *query) count(filter *tree.Node) *tree.Aggregate {
	return q.aggregate(plan.AggCountStar, nil, filter)
}

// aggregate returns an aggregate of a BIGINT.
func (q *query) aggregate(f plan.AggFunc, arg, filter *tree.Node) *tree.Aggregate {
	t, _ := f.Result(record.BigInt)
	return &tree.Aggregate{ID: q.NewColumn(string(f), t), Name: string(f), Func: f, Arg: arg, Type: t, Filter: filter}
}

func groupBy(in *tree.Rel, keys []int, aggs ...*tree.Aggregate) *tree.Rel {
	return &tree.Rel{Kind: tree.RelAggregate, In: []*tree.Rel{in}, Agg: &tree.AggregateRel{Keys: tree.Unique(keys), Aggs: aggs, Global: len(keys) == 0}}
}

func arithmetic(function string, a, b *tree.Node) *tree.Node {
	return tree.Call(function, record.BigInt, 0, a, b)
}

func choice(when, then, otherwise *tree.Node) *tree.Node {
	return tree.New(plan.ExprCase, then.Type, 0, when, then, otherwise)
}

func idsOf(items []tree.Item) (ids []int) {
	for _, item := range items {
		ids = append(ids, item.ID)
	}
	return ids
}
