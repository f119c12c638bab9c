package operators

import (
	"math/rand/v2"
	"slices"
	"testing"
)

var web = newCatalog(`CREATE STREAM requests (k BIGINT, ts TIMESTAMPTZ, status BIGINT); CREATE STREAM t_codes (status BIGINT)`)

// sessionsOf returns the key, start, end and size of each session of the rows that pass.
func sessionsOf(rows []row, gap int, pass func(row) bool) bag {
	times := map[any][]int{}
	for _, r := range rows {
		if pass(r) {
			times[r["k"]] = append(times[r["k"]], r["ts"].(int))
		}
	}
	out := bag{}
	for k, ts := range times {
		slices.Sort(ts)
		from := 0
		for i := range ts {
			if i == len(ts)-1 || ts[i+1]-ts[i] >= gap {
				out.add(line(k, ts[from], ts[i]+gap, i+1-from), 1)
				from = i + 1
			}
		}
	}
	return out
}

func TestGroupedSessionsFilterFirst(t *testing.T) {
	const gap = "(ts, INTERVAL '10' SECOND)"
	seeded(t, 60, func(rng *rand.Rand) {
		where := pick(rng, "status = 403", "requests.status IN (SELECT status FROM t_codes)", "status = 403 AND window_end > window_start",
			"status = (SELECT max(status) FROM t_codes)", "EXISTS (SELECT FROM t_codes c WHERE c.status = requests.status) AND window_end > window_start")
		query := "SELECT k, SESSION_START" + gap + " AS s, SESSION_END" + gap + " AS e, count(*) FROM requests WHERE " + where + " GROUP BY k, SESSION" + gap
		view, codes := web.view(t, query), inserts([]row{{"status": 403}})
		view.tick(t, input{"t_codes": codes})
		var rows []row
		for range 5 {
			view.tick(t, input{"requests": mutate(rng, &rows, 0, 8, func() row {
				return row{"k": orNull(rng, 2), "ts": rng.IntN(120), "status": pick(rng, 200, 403)}
			})})
			expect(t, query, view.rows, sessionsOf(rows, 10, func(r row) bool { return r["status"] == 403 }))
		}
		expect(t, "ad hoc: "+query, web.query(t, query, input{"requests": inserts(rows), "t_codes": codes}), view.rows)
	})
}

func TestSessionsInFromFilterLast(t *testing.T) {
	in := input{"requests": inserts([]row{{"ts": 0, "status": 403}, {"ts": 8, "status": 200}, {"ts": 16, "status": 403}})}
	const query = "SELECT window_start, count(*) FROM SESSION(requests, ts, INTERVAL '10 seconds') WHERE status = 403 GROUP BY window_start, window_end"
	expect(t, query, web.query(t, query, in), bagOf("0|2"))
}

// Equal subqueries are computed once. That must not evaluate what neither of them is asked for.
func TestUnusedResultsOfSharedSubqueries(t *testing.T) {
	const sub = "(SELECT k, count(*) AS n, sum(1 / status) AS fails FROM requests GROUP BY k)"
	in := input{"requests": inserts([]row{{"k": 1, "status": 0}, {"k": 1, "status": 2}})}
	for query, want := range map[string]string{
		"SELECT a.k, b.n FROM " + sub + " a JOIN " + sub + " b USING (k)":                                                  "1|2",
		"SELECT count(*) FROM " + sub + " a, " + sub + " b":                                                                "1",
		"SELECT n FROM (SELECT n, fails + 1 FROM " + sub + " a UNION ALL SELECT n, fails FROM " + sub + " b) u GROUP BY n": "2",
		"WITH w AS " + sub + " SELECT a.n FROM w a JOIN w b USING (k)":                                                     "2",
	} {
		expect(t, query, web.query(t, query, in), bagOf(want))
		view := web.view(t, query)
		view.tick(t, in)
		if expect(t, query, view.rows, bagOf(want)); view.counts.Errors > 0 {
			t.Errorf("%s: the view counts %d errors", query, view.counts.Errors)
		}
	}
}
