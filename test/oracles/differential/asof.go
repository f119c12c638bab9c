package main

import "github.com/millrace/millrace/record"

// asOfJoin draws an ASOF JOIN, which is a LATERAL subquery with LIMIT 1 in PostgreSQL. Of the right side only the
// compared column and one more are selected, and PostgreSQL breaks ties by that one.
func (g *gen) asOfJoin() (query, bool) {
	plain := func(c *column) bool { return !c.inexact && !c.vague && hasOrder(c.typ) }
	l, right := g.from(1), g.relation(nil)
	r := g.base(right)
	time, ok := g.column(r.cols, plain)
	if !ok || l.size > 1000 || l.where.pg != "" {
		return query{}, false
	}
	at, ok := g.column(l.cols, func(c *column) bool { return plain(c) && c.typ == time.typ })
	if !ok {
		return query{}, false
	}
	op := pick(g.d, []string{">=", ">", "<=", "<"})
	on := format("%s %s %s", at.text, op, time.text)
	if equal, ok := g.onCondition(&l, &r); ok && g.d.chance(75) {
		on = format("%s AND %s", equal, on)
	}
	if g.d.chance(20) {
		on = format("%s AND (%s) IS TRUE", on, g.predicate(pick(g.d, []source{l, r}).cols, 1))
	}
	order, cols := time.pg+map[byte]string{'>': " DESC", '<': ""}[op[0]], []column{time}
	if tie, ok := g.column(r.cols, func(c *column) bool { return plain(c) && c.typ == record.BigInt }); ok && tie.name != time.name {
		order, cols = order+", "+tie.pg, append(cols, tie)
	}
	r.cols = cols
	kind := pick(g.d, []string{"JOIN", "LEFT JOIN"})
	s := source{isJoin: true, cols: joined(&l, &r), unique: l.unique, size: l.size}
	s.text = text{
		format("%s ASOF %s %s ON %s", l.text, kind, r.text, on).ours,
		format("%s %s LATERAL (SELECT * FROM %s WHERE %s ORDER BY %s LIMIT 1) AS %s ON true", l.text, kind, r.text, on, order, aliasOf(&r)).pg,
	}
	if g.d.chance(25) {
		return g.grouped(s, 0, nil), true
	}
	return g.plain(s, 0), true
}
