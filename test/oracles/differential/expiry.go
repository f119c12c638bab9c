package main

import (
	"fmt"
)

// expiringView draws a view with state_ttl. PostgreSQL computes each key's lifetimes as gaps and islands over _time.
func (g *gen) expiringView() (query, string, bool) {
	r := g.relation(isStream)
	if !isStream(r) {
		return query{}, "", false
	}
	millis := pick(g.d, []int{2000, 1000, 3000, 1500})
	ttl := fmt.Sprintf("INTERVAL '%d milliseconds'", millis)
	options := fmt.Sprintf(" WITH (state_ttl = '%d milliseconds')", millis)
	s := g.base(r)
	alias, key := aliasOf(&s), 1+g.d.n(2)
	name := r.columns[key].name
	lifetimes := fmt.Sprintf(`SELECT *, count(*) FILTER (WHERE _fresh) OVER (PARTITION BY %[1]s ORDER BY _time) AS _life, max(_time) OVER (PARTITION BY %[1]s) AS _last `+
		`FROM (SELECT *, coalesce(_time >= lag(_time) OVER (PARTITION BY %[1]s ORDER BY _time) + %[2]s, true) AS _fresh FROM %[3]s) AS x`, name, ttl, r.name)
	alive := fmt.Sprintf(`(SELECT * FROM (SELECT *, max(_life) OVER (PARTITION BY %s) AS _lives FROM (%s) AS y) AS z WHERE _life = _lives AND _last + %s > (SELECT now FROM _now)) AS %s`,
		name, lifetimes, ttl, alias)
	q := query{size: s.size}
	items := []text{q.output(ofColumn(s.cols[key]))}
	g.timed, g.expiring = true, true
	switch g.d.n(5) {
	case 0:
		q.text = format("SELECT DISTINCT %s FROM %s", items[0], text{s.ours, alive})
	case 1:
		items = append(items, q.output(ofColumn(s.cols[0])))
		q.text = format("SELECT c0, c1 FROM (SELECT %s, row_number() OVER (PARTITION BY %s.%s ORDER BY %s.id DESC) AS n FROM %s) AS t WHERE n <= %d",
			join(items, ", "), alias, name, alias, text{s.ours, alive}, 1+g.d.n(3))
	case 2:
		items = append(items, q.output(ofColumn(s.cols[0])))
		by := alias + "." + name
		q.text = format("SELECT c0, c1 FROM (SELECT %s, row_number() OVER (PARTITION BY %s ORDER BY %s._time, %s.id) AS n FROM %s) AS t WHERE n = 1",
			join(items, ", "), text{by, by + ", _life"}, alias, alias, text{s.ours, "(" + lifetimes + ") AS " + alias})
	case 3:
		return g.expiringJoin(s, name, ttl), options, true
	default:
		g.d.list(1, 4, 65, func(int) { items = append(items, q.output(g.aggregate(s.cols))) })
		q.text = format("SELECT %s FROM %s GROUP BY 1", join(items, ", "), text{s.ours, alive})
	}
	return q, options, true
}

// expiringJoin joins the records of two streams that arrived less than a TTL apart.
func (g *gen) expiringJoin(l source, key, ttl string) query {
	r := g.base(g.relation(isStream))
	la, ra := aliasOf(&l), aliasOf(&r)
	on := fmt.Sprintf("%s.%s = %s.%s", la, key, ra, key)
	near := text{on, fmt.Sprintf("%s AND %[2]s._time < %[3]s._time + %[4]s AND %[3]s._time < %[2]s._time + %[4]s", on, la, ra, ttl)}
	q := query{size: 600}
	switch kind := pick(g.d, []string{"JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "EXISTS", "NOT EXISTS"}); kind {
	case "EXISTS", "NOT EXISTS":
		q.text = format("SELECT %s FROM %s WHERE %s (SELECT 1 FROM %s WHERE %s)", join(g.items(&q, &l, 60), ", "), l.text, kind, r.text, near)
	default:
		both := source{cols: joined(&l, &r)}
		q.text = format("SELECT %s FROM %s %s %s ON %s", join(g.items(&q, &both, 40), ", "), l.text, kind, r.text, near)
	}
	return q
}

// finalFunctions are window functions whose results for a row need no later row, except those with the same time.
var finalFunctions = []string{
	"row_number() OVER (%s, id)", "rank() OVER (%s)", "dense_rank() OVER (%s)", "lag(id) OVER (%s, id)", "lag(id, 3, 0::bigint) OVER (%s, id)",
	"count(*) OVER (%s)", "max(id) OVER (%s, id ROWS 2 PRECEDING)", "min(id) OVER (%s GROUPS BETWEEN 2 PRECEDING AND 1 PRECEDING)",
	"count(k) OVER (%s RANGE INTERVAL '4 seconds' PRECEDING)", "max(id) OVER (%s, id ROWS BETWEEN UNBOUNDED PRECEDING AND 2 PRECEDING)",
	"first_value(id) OVER (%s, id)", "nth_value(id, 3) OVER (%s, id ROWS UNBOUNDED PRECEDING)",
	"last_value(id) OVER (%s, id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)", "cardinality(array_agg(id) OVER (%s))::bigint",
}

// finalFunctionsView draws window functions with emit = 'final', which drop late rows and wait for the watermark.
func (g *gen) finalFunctionsView() (query, string, bool) {
	r := g.relation(func(r *relation) bool { return isStream(r) && r.watermark && !r.twice })
	if r == nil {
		return query{}, "", false
	}
	s := g.base(r)
	q := query{size: s.size, unique: []int{0}}
	id := ofColumn(s.cols[0])
	items := []text{q.output(id)}
	g.d.list(1, 4, 65, func(int) {
		call := id
		call.text = same(fmt.Sprintf(pick(g.d, finalFunctions), pick(g.d, []string{"PARTITION BY k ", "PARTITION BY g ", ""})+"ORDER BY ts"))
		items = append(items, q.output(call))
	})
	alias := aliasOf(&s)
	below := "<="
	if r.delay == 0 { // more rows with the watermark's time can follow
		below = "<"
	}
	passed := fmt.Sprintf("(SELECT * FROM %s AS %s WHERE %s AND ts %s (SELECT wm FROM _wm WHERE stream = '%s')) AS %s", r.name, alias, onTime(r, alias), below, r.name, alias)
	q.text = format("SELECT %s FROM %s", join(items, ", "), text{s.ours, passed})
	return q, " WITH (emit = 'final')", true
}
