package main

import "github.com/millrace/millrace/record"

// recursiveView draws a recursion over a graph of a few nodes, so that it has cycles and parallel edges. With UNION ALL
// a depth ends it.
func (g *gen) recursiveView() (query, bool) {
	node := func(s *source) text {
		return format("(%s) %% %d", g.leaf(record.BigInt, s.cols).text, 3+g.d.n(5))
	}
	start, edges, r, e := g.base(g.relation(nil)), g.from(g.d.n(2)), g.alias("r"), g.alias("e")
	if edges.size > 200 || start.size > 200 {
		return query{}, false
	}
	union, depth, limit := "UNION", r+".d", 3
	if g.d.chance(35) {
		union, limit = "UNION ALL", 2
	}
	if union == "UNION ALL" || g.d.chance(30) {
		depth += " + 1"
	}
	graph := format("(SELECT %s AS a, %s AS b FROM %s%s) AS %s", node(&edges), node(&edges), edges.text, g.where(&edges, 0), e)
	step := format("SELECT %s%s.o, %s.b, %s FROM %s %s %s ON %s.a = %s.n WHERE %s.d < %d",
		pick(g.d, []string{"", "", "DISTINCT "}), r, e, depth, r, pick(g.d, []string{"JOIN", "JOIN", "LEFT JOIN"}), graph, e, r, r, limit)
	if g.d.chance(35) {
		around := []column{{text: same(r + ".n"), name: "n", typ: record.BigInt}, {text: same(e + ".b"), name: "b", typ: record.BigInt}}
		step = format("%s AND %s", step, g.subCondition(around, 0))
	}
	first := format("SELECT %s, %s, 0::bigint FROM %s%s", node(&start), node(&start), start.text, g.where(&start, 0))
	a := g.alias("a")
	s := source{text: format("(WITH RECURSIVE %s (o, n, d) AS (%s %s %s) SELECT * FROM %s) AS %s", r, first, union, step, r, a), size: 2000}
	for _, name := range []string{"o", "n", "d"} {
		s.cols = append(s.cols, column{text: same(a + "." + name), name: name, typ: record.BigInt})
	}
	if union == "UNION" {
		s.unique, s.size = []int{0, 1, 2}, 100
	}
	if g.d.chance(40) {
		return g.grouped(s, 0, nil), true
	}
	return g.plain(s, 0), true
}
