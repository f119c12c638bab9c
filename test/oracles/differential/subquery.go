package main

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/record"
)

// inside is FROM and WHERE of a subquery, which may name the columns around it.
type inside struct {
	source
	where  text
	around []column
	// outer says that it does name them; deep that another subquery in it may name them too.
	outer, deep bool
}

// inside draws the rows of a subquery; nest is how many levels of subqueries may stand in its conditions.
func (g *gen) inside(around []column, nest int) inside {
	s := inside{source: g.base(g.relation(nil)), around: around}
	if nest > 0 && g.d.chance(15) {
		s.source = g.joinOf(s.source, g.base(g.relation(nil)))
	}
	outer := source{cols: around}
	var conds []text
	if g.d.chance(60) {
		if c, equal := g.onCondition(&outer, &s.source); equal {
			conds, s.outer = append(conds, c), true
		}
	}
	if g.d.chance(15) {
		conds, s.outer = append(conds, format("(%s)", g.predicate(joined(&outer, &s.source), 1))), true
	}
	if g.d.chance(35) {
		conds = append(conds, format("(%s)", g.predicate(s.cols, 1)))
	}
	if nest > 0 && g.d.chance(35) {
		conds, s.deep = append(conds, g.subCondition(joined(&outer, &s.source), nest-1)), true
	}
	if len(conds) > 0 {
		s.where = format(" WHERE %s", join(conds, " AND "))
	}
	return s
}

// columns are what an expression in the subquery may name.
func (g *gen) columns(s *inside, percent int) []column {
	if !g.d.chance(percent) {
		return s.cols
	}
	s.outer = true
	return append(slices.Clone(s.cols), s.around...)
}

// reach notes for the coverage what kind of subquery was drawn.
func (g *gen) reach(s *inside, kind, of string) {
	what := kind + " " + of
	if s.outer {
		what += ", correlated"
	}
	if g.reached[what]++; s.deep {
		g.reached["another one inside"]++
	}
}

// having draws HAVING, which may be empty.
func (g *gen) having(s *inside, after ...column) text {
	if !g.d.chance(30) {
		return text{}
	}
	if g.d.chance(25) {
		after, s.outer = append(after, s.around...), true
	}
	return format(" HAVING %s", g.predicate(after, 1))
}

// single draws a subquery of one column that has an order, and says what it is made of. With one it gives a row at most.
func (g *gen) single(s *inside, one bool) (text, result, string) {
	kind := g.d.weighted(30, 25, 15, 10, 20)
	if one {
		kind = []int{1, 1, 1, 4, 4}[kind]
	}
	if kind == 1 || kind == 2 {
		if a := g.exactAggregate(g.columns(s, 12)); hasOrder(a.typ) {
			after := column{text: a.text, typ: a.typ, vague: a.vague}
			key, ok := g.column(s.cols, func(c *column) bool { return !c.inexact })
			if kind == 1 || !ok {
				q := format("SELECT %s FROM %s%s", a.text, s.text, s.where)
				return format("%s%s", q, g.having(s, after)), a, "aggregate"
			}
			if g.d.chance(40) && hasOrder(key.typ) {
				a = ofColumn(key)
			}
			q := format("SELECT %s FROM %s%s GROUP BY %s", a.text, s.text, s.where, key.text)
			return format("%s%s", q, g.having(s, after, key)), a, "groups"
		}
	}
	item := g.orderedItem(s)
	switch kind {
	case 3:
		return format("SELECT DISTINCT %s FROM %s%s", item.text, s.text, s.where), item, "DISTINCT"
	case 4:
		order, limit := format("1%s", g.direction()), 1
		if sortable(&s.source) && len(s.unique) > 0 && g.d.chance(50) {
			order = g.orderKeys(&s.source, true)
		}
		if !one {
			limit += g.d.n(4)
		}
		cut := fmt.Sprintf(" LIMIT %d", limit)
		if g.d.chance(25) {
			cut += fmt.Sprintf(" OFFSET %d", g.d.n(3))
		}
		return format("SELECT %s FROM %s%s ORDER BY %s%s", item.text, s.text, s.where, order, cut), item, "LIMIT"
	}
	return format("SELECT %s FROM %s%s", item.text, s.text, s.where), item, "rows"
}

// orderedItem draws a column or an expression that can be compared.
func (g *gen) orderedItem(s *inside) result {
	if c, ok := g.column(s.cols, func(c *column) bool { return !c.inexact && !c.event && hasOrder(c.typ) }); ok && !g.d.chance(25) {
		return ofColumn(c)
	}
	rough := g.rough
	g.rough = false
	defer func() { g.rough = rough }()
	t := pick(g.d, compared)
	e := g.expr(t, g.columns(s, 50), 1)
	if e.event {
		e = g.literal(t)
	}
	e.vague = hasForms(t) && t != record.Double
	return result{e, t, false}
}

// subCondition draws a condition over a subquery, in which others may be, nest deep.
func (g *gen) subCondition(around []column, nest int) text {
	within := g.inSub
	g.inSub = true
	defer func() { g.inSub = within }()
	s := g.inside(around, nest)
	if g.d.chance(15) {
		if t, ok := g.rowCondition(&s); ok {
			return t
		}
	}
	kind := g.d.weighted(18, 12, 24, 18, 8, 8, 12)
	one := kind == 6
	q, r, of := g.single(&s, one)
	defer func() {
		g.reach(&s, []string{"EXISTS", "NOT EXISTS", "IN", "NOT IN", "ANY", "ALL", "scalar"}[kind], of)
	}()
	if kind < 2 {
		return format("%sEXISTS (%s)", []string{"", "NOT "}[kind], q)
	}
	l, ok := g.column(around, func(c *column) bool { return c.typ == r.typ && !c.inexact && !c.event })
	if !ok || g.d.chance(15) {
		l.text = g.literal(r.typ).text
	}
	switch kind {
	case 2, 3:
		return format("%s %sIN (%s)", l.text, []string{"", "NOT "}[kind-2], q)
	case 4, 5:
		return format("%s %s %s (%s)", l.text, pick(g.d, relations), []string{"ANY", "ALL"}[kind-4], q)
	}
	return format("%s %s (%s)", l.text, pick(g.d, relations), q)
}

// rowCondition compares a row of two columns with a subquery of two.
func (g *gen) rowCondition(s *inside) (text, bool) {
	var left, right []text
	for range 2 {
		r, ok := g.column(s.cols, func(c *column) bool { return !c.inexact && !c.event && hasOrder(c.typ) })
		l, ok2 := g.column(s.around, func(c *column) bool { return c.typ == r.typ && !c.inexact && !c.event })
		if !ok || !ok2 {
			return text{}, false
		}
		left, right = append(left, l.text), append(right, r.text)
	}
	q := format("SELECT %s FROM %s%s", join(right, ", "), s.text, s.where)
	op := pick(g.d, []string{"IN", "NOT IN", "= ANY", "<> ALL", "< ANY", ">= ALL"})
	if sortable(&s.source) && len(s.unique) > 0 && g.d.chance(25) {
		op = pick(g.d, relations)
		q = format("%s ORDER BY %s LIMIT 1", q, g.orderKeys(&s.source, true))
	}
	g.reach(s, "row "+op, "rows")
	return format("(%s) %s (%s)", join(left, ", "), op, q), true
}

// exactAggregate draws an aggregate whose value can be compared.
func (g *gen) exactAggregate(in []column) result {
	rough := g.rough
	g.rough = false
	defer func() { g.rough = rough }()
	return g.aggregate(in)
}

// scalar is a scalar subquery over the columns around it.
func (g *gen) scalar(around []column) result {
	s := g.inside(around, 1)
	q, r, of := g.single(&s, true)
	g.reach(&s, "scalar", of)
	r.text = format("(%s)", q)
	return r
}

// subqueryView selects subqueries beside columns, and conditions over some.
func (g *gen) subqueryView() (query, bool) {
	s := g.from(1)
	if s.size > 500 {
		return query{}, false
	}
	q := query{size: s.size}
	items := g.items(&q, &s, 60)
	g.d.list(0, 2, 40, func(int) { items = append(items, q.output(g.scalar(s.cols))) })
	g.d.list(0, 1, 15, func(int) {
		items = append(items, q.output(result{ex{text: format("(%s)", g.subCondition(s.cols, 0))}, record.Boolean, false}))
	})
	where := g.where(&s, 0)
	g.d.list(0, 2, 60, func(int) {
		sep := " WHERE "
		if where.pg != "" {
			sep = " AND "
		}
		c := g.subCondition(s.cols, 1)
		where.pg += sep + c.pg
		if where.ours == "" {
			sep = " WHERE "
		}
		where.ours += sep + c.ours
	})
	q.text = format("SELECT %s FROM %s%s", join(items, ", "), s.text, where)
	return q, true
}

// lateral draws a subquery in FROM that may name the columns of an item before it.
func (g *gen) lateral(depth int) source {
	l := g.from(depth - 1)
	if l.size > 500 {
		return l
	}
	s := g.inside(l.cols, 1)
	q, of := query{}, "rows"
	switch kind := g.d.n(4); {
	case kind == 0:
		of = "aggregate"
		a := g.exactAggregate(g.columns(&s, 12))
		items := []text{q.output(a)}
		g.d.list(0, 1, 50, func(int) { items = append(items, q.output(g.exactAggregate(s.cols))) })
		q.text = format("SELECT %s FROM %s%s", join(items, ", "), s.text, s.where)
		q.text = format("%s%s", q.text, g.having(&s, column{text: a.text, typ: a.typ, vague: a.vague}))
	case kind == 1:
		of = "groups"
		in := s.source
		in.text = format("%s%s", s.text, s.where)
		key, ok := g.column(s.cols, func(c *column) bool { return !c.inexact })
		if !ok {
			return l
		}
		a := g.exactAggregate(s.cols)
		q.text = format("SELECT %s, %s FROM %s GROUP BY %s", q.output(ofColumn(key)), q.output(a), in.text, key.text)
		q.text = format("%s%s", q.text, g.having(&s, column{text: a.text, typ: a.typ, vague: a.vague}, key))
	case kind == 2 && sortable(&s.source) && len(s.unique) > 0:
		of = "LIMIT"
		items := g.items(&q, &source{cols: g.columns(&s, 30)}, 0)
		q.text = format("SELECT %s FROM %s%s ORDER BY %s LIMIT %d", join(items, ", "), s.text, s.where, g.orderKeys(&s.source, true), 1+g.d.n(3))
	default:
		items := g.items(&q, &source{cols: g.columns(&s, 30)}, 0)
		q.text = format("SELECT %s FROM %s%s", join(items, ", "), s.text, s.where)
	}
	a := g.alias("l")
	out := source{isJoin: true, cols: append(slices.Clone(l.cols), q.columnsOf(a)...), size: 2 * l.size}
	how, kind := "%s CROSS JOIN LATERAL (%s) AS %s", "LATERAL"
	if g.d.chance(40) {
		how, kind = "%s LEFT JOIN LATERAL (%s) AS %s ON ", "LEFT LATERAL"
	}
	g.reach(&s, kind, of)
	out.text = format(how, l.text, q.text, a)
	if kind == "LATERAL" {
		return out
	}
	on := same("true")
	if g.d.chance(30) {
		on = g.predicate(out.cols, 1)
	}
	out.text = format("%s%s", out.text, on)
	return out
}
