package simulation

import (
	"maps"
	"slices"
)

// template is a query over any relations, with its evaluation in the model.
type template struct {
	// sql has these placeholders: {a} and {b} for the inputs, {f} for a function, {p} for a parameter from 2 to 5, and {true} for a condition
	// on a.id that always holds, but differs in each definition so that CREATE OR REPLACE never finds a view unchanged.
	sql        string
	appendOnly bool // if its inputs are
	// evaluate is nil if the rows depend on timing.
	evaluate func(in [][]row, p *plan) []row
}

var templates = map[string]*template{
	"all": {
		sql: "SELECT id, k, v FROM {a} a WHERE {true}", appendOnly: true,
		evaluate: func(in [][]row, _ *plan) []row { return in[0] },
	},
	"filter": {
		sql: "SELECT id, k, v FROM {a} a WHERE v % {p} <> 0 AND {true}", appendOnly: true,
		evaluate: func(in [][]row, p *plan) []row { return where(in[0], func(r row) bool { return r.v%p.parameter != 0 }) },
	},
	"call": {
		sql: "SELECT id, k, {f}(v) + {p} AS v FROM {a} a WHERE {true}", appendOnly: true,
		evaluate: func(in [][]row, p *plan) (out []row) {
			for _, r := range in[0] {
				out = append(out, row{r.id, r.k, r.v + p.added + p.parameter})
			}
			return out
		},
	},
	"union": {
		sql: "SELECT id * 2 AS id, k, v::bigint + {p} AS v FROM {a} a WHERE {true} UNION ALL SELECT id * 2 + 1, k, v::bigint FROM {b} b", appendOnly: true,
		evaluate: func(in [][]row, p *plan) (out []row) {
			for _, r := range in[0] {
				out = append(out, row{r.id * 2, r.k, r.v + p.parameter})
			}
			for _, r := range in[1] {
				out = append(out, row{r.id*2 + 1, r.k, r.v})
			}
			return out
		},
	},
	"sum": {
		sql:      "SELECT a.k AS id, min(a.k) AS k, (sum(v) + {p})::bigint AS v FROM {a} a WHERE {true} GROUP BY a.k",
		evaluate: sumByK,
	},
	"distinct": { // without keys, it is split however few rows there are
		sql: "SELECT 1::bigint AS id, count(DISTINCT a.k) AS k, (coalesce(sum(DISTINCT v) FILTER (WHERE a.k > 1), 0) + count(*) + {p})::bigint AS v FROM {a} a WHERE {true}",
		evaluate: func(in [][]row, p *plan) []row {
			values := map[int64]bool{}
			sum := p.parameter + int64(len(in[0]))
			for _, r := range in[0] {
				if r.k > 1 && !values[r.v] {
					values[r.v], sum = true, sum+r.v
				}
			}
			return []row{{1, int64(len(byK(in[0]))), sum}}
		},
	},
	"hop": { // each record is in two windows
		sql: "SELECT w.k AS id, min(w.k) AS k, (sum(v) / 2 + {p})::bigint AS v FROM (SELECT k, sum(v) AS v " +
			"FROM HOP({a}, _time, INTERVAL '1 second', INTERVAL '2 seconds') a WHERE {true} GROUP BY k, window_start, window_end) w GROUP BY w.k",
		evaluate: sumByK,
	},
	"session": { // id is the time
		sql: "SELECT min(id) AS id, k, (sum(v) + {p})::bigint AS v " +
			"FROM SESSION((SELECT id, k, v, to_timestamp(id) AS at FROM {a} a WHERE {true}), at, INTERVAL '10 seconds', k) GROUP BY k, window_start, window_end",
		evaluate: func(in [][]row, p *plan) (out []row) {
			for k, group := range byK(in[0]) {
				for i, r := range group {
					if i == 0 || r.id-group[i-1].id >= 10 {
						out = append(out, row{r.id, k, p.parameter})
					}
					out[len(out)-1].v += r.v
				}
			}
			return out
		},
	},
	"join": {
		sql: "SELECT a.id, a.k, a.v + b.n * {p} AS v FROM {a} a JOIN (SELECT k, count(*) AS n FROM {b} x GROUP BY k) b ON a.k = b.k WHERE {true}",
		evaluate: func(in [][]row, p *plan) (out []row) {
			groups := byK(in[1])
			for _, r := range in[0] {
				if n := int64(len(groups[r.k])); n > 0 {
					out = append(out, row{r.id, r.k, r.v + n*p.parameter})
				}
			}
			return out
		},
	},
	"lookup": {
		sql: "SELECT a.id, a.k, a.v + coalesce(b.v, {p}) AS v FROM {a} a LEFT JOIN {b} b ON b.id = a.k + a.id % 2 * 20 AND b.v % 5 <> 0 WHERE {true}",
		evaluate: func(in [][]row, p *plan) (out []row) {
			for _, r := range in[0] {
				b, ok := withID(in[1], r.k+r.id%2*20)
				if !ok || b.v%5 == 0 {
					b.v = p.parameter
				}
				out = append(out, row{r.id, r.k, r.v + b.v})
			}
			return out
		},
	},
	"indexed": { // createView gives b an index on k
		sql: "SELECT a.id, a.k, (a.v + coalesce(sum(b.v), {p}))::bigint AS v FROM {a} a LEFT JOIN {b} b ON b.k = a.k AND b.v % 5 = 0 WHERE {true} GROUP BY a.id, a.k, a.v",
		evaluate: func(in [][]row, p *plan) (out []row) {
			for _, r := range in[0] {
				matches := where(in[1], func(b row) bool { return b.k == r.k && b.v%5 == 0 })
				if len(matches) == 0 {
					r.v += p.parameter
				}
				for _, b := range matches {
					r.v += b.v
				}
				out = append(out, r)
			}
			return out
		},
	},
	"star": { // six inputs, of which several change in the same tick
		sql: "SELECT a.id, a.k, same.v + {p} + coalesce(b.v, 0) + 2 * coalesce(c.v, 0) + 3 * coalesce(d.k, 0) + coalesce(e.k, 7) AS v " +
			"FROM {a} a JOIN {a} same ON same.id = a.id LEFT JOIN {b} b ON b.id = a.k LEFT JOIN {b} c ON c.id = nullif(a.id % 30, 2) " +
			"LEFT JOIN {b} d ON d.id = c.k LEFT JOIN {b} e ON e.id = a.id WHERE {true}",
		evaluate: star,
	},
	"top": {
		sql:      "SELECT id, k, v FROM (SELECT id, k, v, row_number() OVER (PARTITION BY k ORDER BY id DESC) AS n FROM {a} a WHERE {true}) x WHERE n <= {p}",
		evaluate: func(in [][]row, p *plan) []row { return newest(in[0], int(p.parameter)) },
	},
	"threshold": {
		sql:      "SELECT id, k, v FROM {a} a WHERE v > 15 * {p} AND {true}",
		evaluate: func(in [][]row, p *plan) []row { return where(in[0], func(r row) bool { return r.v > 15*p.parameter }) },
	},

	"hysteresis": {sql: "SELECT id, k, v FROM {a} a WHERE v > 15 * {p} AND {true}"},
	"temporal":   {sql: "SELECT a.id, a.k, coalesce(b.v, 0) AS v FROM {a} a LEFT JOIN {b} FOR SYSTEM_TIME AS OF a._time b ON b.id = a.k WHERE {true}"},
	"since":      {sql: "SELECT a.k AS id, min(a.k) AS k, count(*) AS v FROM {a} a WHERE {true} GROUP BY a.k"},
}

// withID returns the row with an ID, or the zero row.
func withID(rows []row, id int64) (row, bool) {
	if at := slices.IndexFunc(rows, func(r row) bool { return r.id == id }); at >= 0 {
		return rows[at], true
	}
	return row{}, false
}

func star(in [][]row, p *plan) (out []row) {
	for _, r := range in[0] {
		b, _ := withID(in[1], r.k)
		v := r.v + p.parameter + b.v + 7
		if c, ok := withID(in[1], r.id%30); ok && c.id != 2 {
			d, _ := withID(in[1], c.k)
			v += 2*c.v + 3*d.k
		}
		if e, ok := withID(in[1], r.id); ok {
			v += e.k - 7
		}
		out = append(out, row{r.id, r.k, v})
	}
	return out
}

func sumByK(in [][]row, p *plan) (out []row) {
	for k, group := range byK(in[0]) {
		sum := p.parameter
		for _, r := range group {
			sum += r.v
		}
		out = append(out, row{k, k, sum})
	}
	return out
}

func byK(rows []row) map[int64][]row {
	groups := map[int64][]row{}
	for _, r := range sorted(rows) {
		groups[r.k] = append(groups[r.k], r)
	}
	return groups
}

// newest returns the n rows with the highest ids for each k.
func newest(rows []row, n int) (out []row) {
	for _, group := range slices.Collect(maps.Values(byK(rows))) {
		out = append(out, group[max(len(group)-n, 0):]...)
	}
	return out
}
