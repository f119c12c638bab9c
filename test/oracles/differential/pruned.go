package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/record"
)

// prunedStream is a stream under conditions by which an ad-hoc query skips blocks and partitions.
func (g *gen) prunedStream() (source, bool) {
	r := g.relation(func(r *relation) bool { return !r.table && !r.view })
	if r == nil || r.table || r.view {
		return source{}, false
	}
	s := g.base(r)
	var names []string
	for _, f := range r.columns {
		names = append(names, f.name)
	}
	where := g.bound()
	g.d.list(0, 2, 40, func(int) { where = format("(%s "+pick(g.d, []string{"AND", "AND", "OR"})+" %s)", where, g.bound()) })
	_, alias, _ := strings.Cut(s.ours, " AS ")
	s.text, s.stream = format("(SELECT "+strings.Join(names, ", ")+" FROM "+r.name+" WHERE %s) AS "+alias, where), nil
	return s, true
}

// bound draws a condition on a position, the event time or a column that may be the key.
func (g *gen) bound() text {
	op := pick(g.d, []string{">=", ">", "<", "<=", "="})
	eventTime := func() string {
		return "TIMESTAMPTZ '" + eventStart.Add(time.Duration(g.d.n(60))*500*time.Millisecond).Format(time.RFC3339Nano) + "'"
	}
	switch g.d.n(8) {
	case 0:
		return same(fmt.Sprintf("_offset %s %d", op, g.d.n(20)))
	case 1:
		return same(fmt.Sprintf("_offset BETWEEN %d AND %d", g.d.n(10), g.d.n(30)))
	case 2:
		return same(fmt.Sprintf("_partition %s %d", op, g.d.n(4)))
	case 3:
		return same("ts " + op + " " + eventTime())
	case 4:
		return same("ts BETWEEN " + eventTime() + " AND " + eventTime())
	case 5:
		return same(fmt.Sprintf("id IN (%d, %d)", g.d.n(30), g.d.n(30)))
	case 6:
		return format("k = %s", g.literal(record.BigInt).text)
	}
	return format("g = %s", g.literal(record.Text).text)
}
