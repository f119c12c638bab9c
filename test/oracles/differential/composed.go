package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// timedRows is a relation with the columns id, k and ts, which derives from punctual streams. id is unique, and ts is an event time.
type timedRows struct {
	text    // a name, or a query in parentheses
	streams []string
	// lag is how many seconds the watermark can be past ts when a row changes. It leaves out the changes for which there is no such limit, and
	// unbounded says that there are some.
	lag        int
	unbounded  bool
	appendOnly bool
}

// noLag is the lag of rows that have only changes without a limit.
const noLag = -1000

// passed is the condition that a time is final.
func (t *timedRows) passed(time string) string { return t.reached(time, "_wm", "") }

// processed is passed for patterns and final window functions, which also wait for a partition that is behind the view's watermark.
func (t *timedRows) processed(time string) string { return t.reached(time, "_steps", " GROUP BY step") }

func (t *timedRows) reached(time, marks, groups string) string {
	streams := slices.Compact(slices.Sorted(slices.Values(t.streams)))
	return fmt.Sprintf("%s + INTERVAL '%d seconds' <= (SELECT max(wm) FROM (SELECT min(wm) AS wm FROM %s WHERE stream IN ('%s')%s HAVING count(wm) = %d) AS w)",
		time, max(t.lag, 0), marks, strings.Join(streams, "', '"), groups, len(streams))
}

// timedInput draws joins, subqueries and unions of punctual streams, and of views of such rows.
//
// It draws the left input first, then the operator, and then the right input if the operator has one. A seed's query depends on that order. The
// cases follow the order of the weights, and the first weight is that of the interval join after the switch. Each case derives what is known of
// its rows from that of its inputs.
func (g *gen) timedInput(depth int) timedRows {
	if depth == 0 {
		r := g.relation(func(r *relation) bool { return r.rows != nil })
		return *r.rows
	}
	l := g.timedInput(g.d.skewed(depth))
	switch g.d.weighted(50, 10, 8, 8, 8, 8, 8) {
	case 1:
		r := g.timedInput(g.d.n(depth))
		out := l.with(r, r.lag)
		out.text = format("(SELECT 2 * id AS id, k, ts FROM %s AS l UNION ALL SELECT 2 * id + 1, k, ts FROM %s AS r)", l.text, r.text)
		return out
	case 2:
		return g.unboundedJoin(l, g.timedInput(0))
	case 3:
		r, forward := g.timedInput(g.d.skewed(depth)), g.d.chance(30)
		out, op := l.with(r, r.lag), ">="
		if out.appendOnly = false; forward {
			out.lag, out.unbounded, op = l.lag, true, "<="
		}
		out.ours = fmt.Sprintf("(SELECT l.id, l.k, l.ts FROM %s AS l ASOF JOIN %s AS r ON l.k = r.k AND l.ts %s r.ts)", l.ours, r.ours, op)
		out.pg = fmt.Sprintf("(SELECT id, k, ts FROM %s AS l WHERE EXISTS (SELECT FROM %s AS r WHERE l.k = r.k AND l.ts %s r.ts))", l.pg, r.pg, op)
		return out
	case 4:
		order := pick(g.d, []string{"ts, id", "ts DESC, id", "id DESC"})
		l.text = format("(SELECT id, k, ts FROM (SELECT id, k, ts, row_number() OVER (PARTITION BY k ORDER BY %s) AS n FROM %s AS l) AS l WHERE n <= %d)", order, l.text, 1+g.d.n(4))
		if l.appendOnly = false; order != "ts, id" {
			l.lag, l.unbounded = noLag, true
		}
		return l
	case 5:
		l.text = format("(SELECT min(id) AS id, k, ts FROM %s AS l GROUP BY k, ts)", l.text)
		l.appendOnly = false
		return l
	case 6:
		t := g.relation(func(r *relation) bool { return r.table })
		l.text = format("(SELECT id, k, ts FROM %s AS l WHERE k %s (SELECT k FROM %s))", l.text, pick(g.d, []string{"IN", "NOT IN"}), t.name)
		l.appendOnly, l.unbounded = false, true
		return l
	}
	return g.boundedJoin(l, g.timedInput(g.d.skewed(depth)))
}

// with returns what is known of rows that also change with other ones, at a lag.
func (t timedRows) with(other timedRows, lag int) timedRows {
	return timedRows{
		streams: slices.Concat(t.streams, other.streams), lag: max(t.lag, lag), unbounded: t.unbounded || other.unbounded, appendOnly: t.appendOnly && other.appendOnly,
	}
}

// boundedJoin joins the left rows with right ones that are near in time.
func (g *gen) boundedJoin(l, r timedRows) timedRows {
	after := pick(g.d, []int{12, 6, 20, 3, 0})
	out := l.with(r, r.lag+after)
	g.joinRows(&out, l, r, fmt.Sprintf("r.k = l.k AND r.ts BETWEEN l.ts - INTERVAL '%d seconds' AND l.ts + INTERVAL '%d seconds'", g.d.n(3), after))
	return out
}

// unboundedJoin joins the left rows with right ones that can be arbitrarily later.
func (g *gen) unboundedJoin(l, r timedRows) timedRows {
	out := l.with(r, noLag)
	out.unbounded = true
	g.joinRows(&out, l, r, "r.k = l.k"+pick(g.d, []string{"", " AND r.ts > l.ts"}))
	return out
}

// joinRows draws the kind of a join or subquery with a condition.
func (g *gen) joinRows(out *timedRows, l, r timedRows, on string) {
	kind := pick(g.d, []string{"JOIN", "JOIN", "JOIN", "EXISTS", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "NOT EXISTS", "count"})
	out.appendOnly = out.appendOnly && (kind == "JOIN" || kind == "EXISTS")
	switch kind {
	case "EXISTS", "NOT EXISTS":
		out.text = format("(SELECT id, k, ts FROM %s AS l WHERE %s (SELECT 1 FROM %s AS r WHERE %s))", l.text, kind, r.text, on)
	case "count":
		out.text = format("(SELECT id, k, ts FROM %s AS l WHERE (SELECT count(*) FROM %s AS r WHERE %s) %% 2 = 0)", l.text, r.text, on)
	default:
		// The factor is a large prime, so that the IDs of nested joins do not collide in practice.
		const id = "(coalesce(l.id, 0) * 1000003 + coalesce(r.id, 0) * 7919) % 1000000000039"
		out.text = format("(SELECT %s AS id, l.k, l.ts FROM %s AS l %s %s AS r ON %s AND coalesce(l.id + r.id, 0) %% 3 <> 1)", id, l.text, kind, r.text, on)
	}
}

// versioned keeps the rows of a stream that have a version in another input at their time.
func (g *gen) versioned() timedRows {
	l, r := g.timedInput(0), g.timedInput(g.d.n(2))
	if r.unbounded || !r.appendOnly {
		return l // the join would not be a function of its input
	}
	out := l.with(r, max(r.lag, 0))
	waits := timedRows{streams: out.streams, lag: r.lag}
	out.ours = fmt.Sprintf("(SELECT l.id, l.k, l.ts FROM %s AS l JOIN versions FOR SYSTEM_TIME AS OF l.ts AS r ON r.k = l.k)", l.ours)
	out.pg = fmt.Sprintf("(SELECT id, k, ts FROM %s AS l WHERE EXISTS (SELECT FROM versions AS r WHERE r.k = l.k AND r.ts <= l.ts) AND %s)", l.pg, waits.passed("l.ts"))
	g.waits = true
	g.with = append(g.with, format("versions AS (SELECT DISTINCT k, ts FROM %s AS r)", r.text))
	return out
}

// composedView puts an operator that closes windows or discards state above one that can emit rows behind the watermark.
func (g *gen) composedView() (query, string, bool) {
	if !slices.ContainsFunc(g.relations, func(r *relation) bool { return r != nil && r.rows != nil }) {
		return query{}, "", false
	}
	var in timedRows
	if g.d.chance(8) {
		in = g.versioned()
	} else {
		in = g.timedInput(g.d.weighted(2, 5, 3))
	}
	q := query{size: 200}
	columns := func(names ...string) {
		for _, name := range names {
			c := column{name: name, typ: record.BigInt}
			if c.event = name == "ts" || strings.HasPrefix(name, "window_"); c.event {
				c.typ = record.TimestampTZ
			}
			q.cols = append(q.cols, c)
		}
	}
	kind := g.d.weighted(40, 25, 20, 15)
	switch ordered := in.appendOnly && !in.unbounded; {
	case kind == 1:
		columns("id", "k", "ts")
		q.text, q.rows = format("SELECT id, k, ts FROM %s AS x", in.text), &in
		return q, "", true
	case kind == 2 && ordered:
		columns("k", "first_id", "next_id")
		q.ours = fmt.Sprintf("SELECT k, first_id, next_id FROM %s MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts, id MEASURES a.id AS first_id, b.id AS next_id "+
			"AFTER MATCH SKIP TO NEXT ROW PATTERN (a b) DEFINE b AS b.id %% 4 <> 0) AS m", in.ours)
		q.pg = fmt.Sprintf("SELECT k, first_id, id AS next_id FROM (SELECT k, id, lag(id) OVER (PARTITION BY k ORDER BY ts, id) AS first_id FROM %s AS x WHERE %s) AS y "+
			"WHERE first_id IS NOT NULL AND id %% 4 <> 0", in.pg, in.processed("ts"))
		g.waits = true
		return q, "", true
	case kind == 3 && ordered && in.ours[0] != '(': // only a view can have a join below final window functions
		columns("id", "n")
		call := fmt.Sprintf(pick(g.d, finalFunctions), "PARTITION BY k ORDER BY ts")
		q.text = format("SELECT id, %s AS n FROM %s AS x%s", call, in.text, text{"", " WHERE " + in.processed("ts")})
		return q, " WITH (emit = 'final')", true
	}
	columns("window_start", "window_end", "k", "n")
	return g.composedWindows(q, in)
}

// composedWindows draws an operator over the windows of an input.
func (g *gen) composedWindows(q query, in timedRows) (query, string, bool) {
	const name = "_input"
	r := &relation{name: name, view: true, columns: []field{{name: "k", typ: record.BigInt}, {name: "id", typ: record.BigInt, vague: true}, {name: "ts", typ: record.TimestampTZ}}}
	kind := g.d.n(4)
	s, _ := g.windowSized(r, kind, pick(g.d, []int{4, 2, 7}), pick(g.d, []int{2, 1, 3}), g.d.n(2))
	from := text{strings.ReplaceAll(s.ours, name, in.ours), strings.ReplaceAll(s.pg, name, in.pg)}
	const window = "window_start, window_end, k"
	grouped := format("SELECT %s, %s AS n FROM %s GROUP BY %s", window, pick(g.d, []string{"count(*)", "min(id)", "count(DISTINCT ts)"}), from, window)
	switch g.d.weighted(50, 15, 15, 10, 10) {
	case 0:
		q.text = grouped
	case 1:
		q.text = format("SELECT %s, id AS n FROM (SELECT %s, id, row_number() OVER (PARTITION BY %s ORDER BY id DESC) AS place FROM %s) AS y WHERE place <= 2", window, window, window, from)
	case 2:
		q.text = format("SELECT DISTINCT ON (%s) %s, id AS n FROM %s ORDER BY %s, ts, id", window, window, from, window)
	case 3:
		q.text = format("SELECT %s, count(*) OVER (PARTITION BY %s) AS n FROM %s", window, window, from)
	default:
		q.text = format("SELECT %s, lag(n) OVER (PARTITION BY k ORDER BY window_end, window_start) AS n FROM (%s) AS y", window, grouped)
	}
	if !g.d.chance(50) {
		return q, "", true
	}
	q.pg = fmt.Sprintf("SELECT * FROM (%s) AS q WHERE %s", q.pg, in.passed("window_end"))
	return q, " WITH (emit = 'final')", true
}
