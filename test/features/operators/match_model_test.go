package operators

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file is a model of MATCH_RECOGNIZE that shares nothing with the operator: a backtracking search from each row,
// with conditions and measures written in Go.

// event is a row of the stream events. v is -1 for NULL.
type event struct{ k, ts, v int }

// pattern is a node of a row pattern: a variable, a sequence, alternatives, or a repetition of items[0].
type pattern struct {
	variable        byte
	items           []*pattern
	choice, repeats bool
	min, max        int // max < 0: no limit
	reluctant       bool
}

func (p *pattern) nullable() bool {
	switch {
	case p.variable != 0:
		return false
	case p.repeats:
		return p.min == 0 || p.items[0].nullable()
	case p.choice:
		return slices.ContainsFunc(p.items, (*pattern).nullable)
	}
	return !slices.ContainsFunc(p.items, func(item *pattern) bool { return !item.nullable() })
}

func randomPattern(rng *rand.Rand, depth int) *pattern {
	p := &pattern{variable: "abc"[rng.IntN(3)]}
	if depth > 0 && rng.IntN(3) > 0 {
		p = &pattern{choice: rng.IntN(3) == 0}
		for range 2 + rng.IntN(2) {
			p.items = append(p.items, randomPattern(rng, depth-1))
		}
	}
	if rng.IntN(2) == 0 {
		return p
	}
	bounds := pick(rng, [2]int{0, -1}, [2]int{1, -1}, [2]int{1, -1}, [2]int{0, 1}, [2]int{2, 2}, [2]int{2, -1}, [2]int{1, 3}, [2]int{0, 2})
	if p.nullable() && bounds[1] < 0 { // engines differ in how they rank an empty iteration
		return p
	}
	return &pattern{items: []*pattern{p}, repeats: true, min: bounds[0], max: bounds[1], reluctant: rng.IntN(3) == 0}
}

func (p *pattern) String() string {
	var items []string
	for _, item := range p.items {
		items = append(items, item.String())
	}
	switch {
	case p.variable != 0:
		return string(p.variable)
	case p.choice:
		return "(" + strings.Join(items, "|") + ")"
	case !p.repeats:
		return "(" + strings.Join(items, " ") + ")"
	}
	quantifier := fmt.Sprintf("{%d,%d}", p.min, p.max)
	quantifier = cmp.Or(map[string]string{"{0,-1}": "*", "{1,-1}": "+", "{0,1}": "?", "{2,2}": "{2}", "{2,-1}": "{2,}", "{0,2}": "{,2}"}[quantifier], quantifier)
	if p.reluctant {
		quantifier += "?"
	}
	return items[0] + quantifier
}

// partial is the rows of one key, and the variables to which those from start on are mapped so far.
type partial struct {
	rows   []event
	start  int
	labels []byte
}

// of returns the positions of the rows that are mapped to one of the variables.
func (m *partial) of(variables string) (out []int) {
	for i, label := range m.labels {
		if strings.IndexByte(variables, label) >= 0 {
			out = append(out, m.start+i)
		}
	}
	return out
}

// nth returns the position of a row of the variables, counted from 0, or back from -1. It is -1 if there is none.
func (m *partial) nth(variables string, n int) int {
	rows := m.of(variables)
	if n < 0 {
		n += len(rows)
	}
	if n < 0 || n >= len(rows) {
		return -1
	}
	return rows[n]
}

// v returns the value at a position, or -1.
func (m *partial) v(at int) int {
	if at < 0 {
		return -1
	}
	return m.rows[at].v
}

func (m *partial) current() int { return m.start + len(m.labels) - 1 }

// values returns the values of the variables that are not NULL, and their sum.
func (m *partial) values(variables string) (values []int, sum int) {
	for _, at := range m.of(variables) {
		if v := m.v(at); v >= 0 {
			values, sum = append(values, v), sum+v
		}
	}
	return values, sum
}

// condition is a condition in SQL, where @ is its own variable, and in Go.
type condition struct {
	sql   string
	holds func(m *partial, self string) bool
}

// less is x < y in SQL.
func less(x, y int) bool { return x >= 0 && y >= 0 && x < y }

var conditions = []condition{
	{"", func(*partial, string) bool { return true }},
	{"@.v < 3", func(m *partial, _ string) bool { return less(m.v(m.current()), 3) }},
	{"v > 1", func(m *partial, _ string) bool { return less(1, m.v(m.current())) }},
	{"@.v % 2 = 0", func(m *partial, _ string) bool { return m.v(m.current())%2 == 0 }},
	{"@.v < PREV(@.v)", func(m *partial, _ string) bool { return less(m.v(m.current()), m.v(m.current()-1)) }},
	{"PREV(v, 2) < v", func(m *partial, _ string) bool { return less(m.v(m.current()-2), m.v(m.current())) }},
	{"(a.v < @.v) IS NOT FALSE", func(m *partial, _ string) bool {
		a, v := m.v(m.nth("a", -1)), m.v(m.current())
		return a < 0 || v < 0 || a < v
	}},
	{"LAST(@.v, 1) IS NULL OR LAST(@.v, 1) < @.v", func(m *partial, self string) bool {
		before := m.v(m.nth(self, -2))
		return before < 0 || less(before, m.v(m.current()))
	}},
	{"(FIRST(b.v, 1) < v) IS NOT TRUE", func(m *partial, _ string) bool { return !less(m.v(m.nth("b", 1)), m.v(m.current())) }},
	{"(PREV(FIRST(v)) < v) IS NOT TRUE", func(m *partial, _ string) bool { return !less(m.v(m.start-1), m.v(m.current())) }},
	{"sum(@.v) < 7", func(m *partial, self string) bool { values, sum := m.values(self); return len(values) > 0 && sum < 7 }},
	{"count(*) <= 4 AND count(b.*) < 3", func(m *partial, _ string) bool { return len(m.labels) <= 4 && len(m.of("b")) < 3 }},
	{"avg(v) >= 1.5", func(m *partial, _ string) bool {
		values, sum := m.values("abc")
		return len(values) > 0 && 2*sum >= 3*len(values)
	}},
	{"coalesce(max(a.v) - min(v), 0) < 3", func(m *partial, _ string) bool {
		a, _ := m.values("a")
		all, _ := m.values("abc")
		return len(a) == 0 || slices.Max(a)-slices.Min(all) < 3
	}},
}

const measures = `FIRST(ts) AS first_ts, count(*) AS n, a.v AS last_a, FIRST(bc.v, 1) AS second, PREV(c.v) AS before_c, sum(bc.v * 2) AS doubled,
	array_agg(b.v) AS bs, CLASSIFIER() AS label, LAST(coalesce(c.v, 9)) AS nine`

// measure computes measures.
func (m *partial) measure() string {
	null := func(ok bool, v any) any {
		if !ok || v == -1 {
			return nil
		}
		return v
	}
	var bs []string
	for _, at := range m.of("b") {
		bs = append(bs, line(null(true, m.v(at))))
	}
	values, sum := m.values("bc")
	c, some := m.nth("c", -1), len(m.labels) > 0
	return line(null(true, m.rows[m.start].k), null(some, m.rows[m.start].ts), len(m.labels), null(true, m.v(m.nth("a", -1))), null(true, m.v(m.nth("bc", 1))), null(true, m.v(c-1)),
		null(len(values) > 0, 2*sum), null(len(bs) > 0, "{"+strings.Join(bs, ",")+"}"), null(some, string(m.labels[max(len(m.labels)-1, 0):])), null(c >= 0, cmp.Or(null(true, m.v(c)), 9)))
}

// matchCase is a random MATCH_RECOGNIZE.
type matchCase struct {
	pattern *pattern
	defines map[byte]condition
	within  int
	skip    string
	steps   int // that the search has taken
}

func newMatchCase(rng *rand.Rand) *matchCase {
	c := &matchCase{defines: map[byte]condition{}, within: pick(rng, 0, 0, 4, 15), skip: pick(rng, "PAST LAST ROW", "PAST LAST ROW", "PAST LAST ROW", "TO NEXT ROW", "TO LAST b", "TO FIRST c")}
	for c.pattern == nil || strings.Count(c.pattern.String(), "a")*strings.Count(c.pattern.String(), "b")*strings.Count(c.pattern.String(), "c") == 0 {
		c.pattern = randomPattern(rng, 2)
	}
	among := conditions[:pick(rng, 6, len(conditions))] // the first six do not depend on the match
	for _, variable := range []byte("abc") {
		c.defines[variable] = pick(rng, among...)
	}
	return c
}

func (c *matchCase) sql() string {
	var defines []string
	for _, variable := range []byte("abc") {
		if text := c.defines[variable].sql; text != "" {
			defines = append(defines, string(variable)+" AS "+strings.ReplaceAll(text, "@", string(variable)))
		}
	}
	text := fmt.Sprintf("SELECT * FROM events MATCH_RECOGNIZE (PARTITION BY k ORDER BY ts MEASURES %s AFTER MATCH SKIP %s PATTERN (%s)", measures, c.skip, c.pattern)
	if c.within > 0 {
		text += fmt.Sprintf(" WITHIN INTERVAL '%d' SECONDS", c.within)
	}
	if text += " SUBSET bc = (b, c)"; len(defines) > 0 {
		text += " DEFINE " + strings.Join(defines, ", ")
	}
	return text + ") AS m"
}

// maxModelSteps ends a search that backtracks exponentially.
const maxModelSteps = 200_000

// search tries the ways in which p can match next, in the order of preference, until rest accepts one.
func (c *matchCase) search(p *pattern, m *partial, rest func() bool) bool {
	if c.steps++; c.steps > maxModelSteps {
		return false
	}
	switch {
	case p.variable != 0:
		at := m.current() + 1
		if at == len(m.rows) || c.within > 0 && m.rows[at].ts-m.rows[m.start].ts > c.within {
			return false
		}
		if m.labels = append(m.labels, p.variable); c.defines[p.variable].holds(m, string(p.variable)) && rest() {
			return true
		}
		m.labels = m.labels[:len(m.labels)-1]
		return false
	case p.choice:
		return slices.ContainsFunc(p.items, func(item *pattern) bool { return c.search(item, m, rest) })
	case !p.repeats && len(p.items) == 0, p.repeats && p.max == 0:
		return rest()
	case !p.repeats:
		return c.search(p.items[0], m, func() bool { return c.search(&pattern{items: p.items[1:]}, m, rest) })
	}
	fewer := *p
	fewer.min, fewer.max = max(p.min-1, 0), max(p.max-1, -1)
	again := func() bool { return c.search(p.items[0], m, func() bool { return c.search(&fewer, m, rest) }) }
	switch {
	case p.min > 0:
		return again()
	case p.reluctant:
		return rest() || again()
	}
	return again() || rest()
}

// model returns the matches, and how many of them had no row to skip to. ok is false if the search gave up.
func (c *matchCase) model(events []event) (out bag, badSkips int64, ok bool) {
	out, c.steps = bag{}, 0
	byKey := map[int][]event{}
	for _, e := range events {
		byKey[e.k] = append(byKey[e.k], e)
	}
	for _, rows := range byKey {
		slices.SortFunc(rows, func(a, b event) int { return cmp.Or(a.ts-b.ts, cmp.Compare(uint(a.v), uint(b.v))) }) // NULL last
		for start := 0; start < len(rows); {
			m, resume := &partial{rows: rows, start: start}, 0
			if c.search(c.pattern, m, func() bool { return true }) {
				out.add(m.measure(), 1)
				resume = map[string]int{"PAST LAST ROW": m.current() + 1, "TO NEXT ROW": start + 1, "TO LAST b": m.nth("b", -1), "TO FIRST c": m.nth("c", 0)}[c.skip]
				if resume <= start && len(m.labels) > 0 {
					badSkips++
				}
			}
			start = max(start+1, resume)
		}
	}
	return out, badSkips, c.steps <= maxModelSteps
}
