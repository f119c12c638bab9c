package main

import (
	"hash/crc32"
	"math/rand/v2"

	"github.com/millrace/millrace/sql/tree"
)

// inventedCounts gives the planner row counts that depend only on a view's text. The real relations are too small for most join methods, and
// no count may change a result.
func inventedCounts(text string) *tree.JoinOptions {
	return &tree.JoinOptions{Partitions: 4, Rows: func(object uint64) int64 {
		counts := []int64{0, 10, 10, 1000, 5_000_000}
		return counts[rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(text))), object).Uint64()%uint64(len(counts))]
	}}
}

// inventedIndexes gives the tables and views indexes that depend only on a view's text. The runtime builds those that a plan uses.
func inventedIndexes(names catalog, text string) catalog {
	out := catalog{}
	for name, o := range names {
		r, indexed := rand.New(rand.NewPCG(uint64(crc32.ChecksumIEEE([]byte(text))), o.ID)), *o
		for c := range o.Columns {
			if o.Plan != nil && r.IntN(2) == 0 {
				indexed.Indexes = append(indexed.Indexes, tree.Index{Columns: []int{c, r.IntN(len(o.Columns))}})
			}
		}
		out[name] = &indexed
	}
	return out
}

// joinTree joins up to six relations, each with the first or another earlier one, and mostly by its key if it has one.
func (g *gen) joinTree() (query, bool) {
	sides := []source{g.base(g.relation(nil))}
	out := source{isJoin: true, text: sides[0].text, cols: sides[0].cols, size: sides[0].size}
	g.d.list(1, 5, 85, func(int) {
		r := g.relation(func(r *relation) bool { return r.unique != nil })
		if r == nil || g.d.chance(25) {
			r = g.relation(nil)
		}
		next, parent, size := g.base(r), sides[g.d.n(len(sides))*g.d.n(2)], out.size
		on, ok := g.onKey(&parent, &next)
		if !ok || g.d.chance(15) {
			on, ok = g.onCondition(&parent, &next)
			size = max(size, size*next.size/5)
		}
		if !ok || size > maxRows {
			return
		}
		if out.cols = joined(&out, &next); g.d.chance(15) {
			on = format("%s AND %s", on, g.predicate(pick(g.d, [][]column{next.cols, out.cols}), 0))
		}
		sides, out.size = append(sides, next), size
		out.text = format("%s %s %s ON %s", out.text, pick(g.d, []string{"JOIN", "LEFT JOIN"}), next.text, on)
	})
	q := query{size: out.size}
	q.text = format("SELECT %s FROM %s", join(g.items(&q, &out, 0), ", "), out.text)
	return q, len(sides) > 1
}

// onKey equates the key of r with columns of l.
func (g *gen) onKey(l, r *source) (text, bool) {
	var parts []text
	for _, k := range r.unique {
		key := r.cols[k]
		c, ok := g.column(l.cols, func(c *column) bool { return c.typ == key.typ && !c.inexact && !c.event })
		if !ok || key.inexact || key.event {
			return text{}, false
		}
		parts = append(parts, format("%s = %s", c.text, key.text))
	}
	return join(parts, " AND "), len(parts) > 0
}
