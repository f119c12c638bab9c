package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// totals adds the rows that grouping sets without columns have over nothing, too. Each is there while the grouping has no row of
// its set.
func (q *selection) totals() {
	none := 0
	for _, s := range q.sets {
		if len(s) == 0 {
			none++
		}
	}
	if none == 0 {
		return
	}
	a, grouped := q.a, q.rel
	cols := tree.Unique(grouped.Outs())
	again := func() (*tree.Rel, []int) { return grouped.Copied(), cols }
	if !grouped.Free() {
		def := a.NewShared(grouped)
		again = func() (*tree.Rel, []int) {
			r := a.Use(def)
			return r, r.Shared.Cols
		}
	}
	out := &tree.Rel{Kind: tree.RelUnion, Branches: &tree.BranchesRel{Kind: syntax.SetUnion, All: true, Cols: cols}}
	add := func(r *tree.Rel, from []int) {
		out.In, out.Branches.From = append(out.In, r), append(out.Branches.From, from)
	}
	add(again())
	keys := len(q.keys)
	bits := slices.Index(cols, grouped.Agg.Keys[len(grouped.Agg.Keys)-1])
	for i := range none {
		set := tree.BigInt(int64(1<<keys-1|i<<keys), 0) // as dataflow numbers sets that come again
		r, from := again()
		r = tree.Filter(r, tree.Call("eq", record.Boolean, 0, a.ColumnNode(from[bits], 0), set))
		count := &tree.Aggregate{ID: a.NewColumn("count(*)", record.BigInt), Name: "count(*)", Func: plan.AggCountStar, Type: record.BigInt}
		r = &tree.Rel{Kind: tree.RelAggregate, In: []*tree.Rel{r}, Agg: &tree.AggregateRel{Aggs: []*tree.Aggregate{count}, Global: true}}
		r = tree.Filter(r, tree.Call("eq", record.Boolean, 0, tree.Column(count.ID, record.BigInt, 0), tree.BigInt(0, 0)))
		items, ids := make([]tree.Item, len(cols)), make([]int, len(cols))
		for c, id := range cols {
			n := tree.Null(a.Cols.Of(id).Type, 0)
			if c == bits {
				n = set
			} else if g := slices.IndexFunc(grouped.Agg.Aggs, func(g *tree.Aggregate) bool { return g.ID == id }); g >= 0 {
				n = grouped.Agg.Aggs[g].OverNothing()
			}
			ids[c] = a.NewColumn(a.Cols.Of(id).Name, n.Type)
			items[c] = tree.Item{ID: ids[c], Node: n}
		}
		add(tree.Extend(r, items...), ids)
	}
	q.rel = out
}
