package core

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// explained returns the lines of an EXPLAIN.
func explained(t *testing.T, addr, statement string) string {
	t.Helper()
	var out []string
	for _, row := range sql(t, addr, statement) {
		out = append(out, row["plan"].(string))
	}
	return strings.Join(out, "\n")
}

// TestExplainAnalyze tells how views and queries do.
func TestExplainAnalyze(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3)
	a := nodes[0].GRPC
	answer(t, a, "json", `CREATE STREAM bids (auction BIGINT, price BIGINT);
		CREATE TABLE people (id BIGINT PRIMARY KEY, name TEXT);
		CREATE MATERIALIZED VIEW totals AS SELECT auction, sum(price) AS total FROM bids WHERE price > 10 GROUP BY auction;
		CREATE MATERIALIZED VIEW named AS SELECT p.name, t.total FROM totals t JOIN people p ON p.id = t.auction;
		INSERT INTO people SELECT g, 'p' || g FROM generate_series(1, 50) AS x(g);
		INSERT INTO bids SELECT g % 100, g FROM generate_series(1, 1000) AS x(g)`)
	answers(t, a, `SELECT count(*) AS n FROM named`, `{"n":50}`)
	eventually(t, func() string { // figures come with the next flush, and state with what is stored
		got := explained(t, a, "EXPLAIN ANALYZE totals")
		for _, want := range []string{
			"materialized view totals: live, 100 rows at tick ", "ms behind", "scan: stream bids, columns auction, price (1000 rows)",
			"filter: price > 10 (990 rows)", "1000 rows in, ", "aggregate (final): sum(price), by auction (", "rows, state ", "exchange: by hash of auction",
		} {
			if !strings.Contains(got, want) {
				return fmt.Sprintf("no %q in\n%s", want, got)
			}
		}
		return ""
	})
	eventually(t, func() string { // a node that is slow to tell its figures is left out
		got := explained(t, a, "EXPLAIN ANALYZE named")
		for _, want := range []string{"scan: view totals", "scan: table people", "join (inner)", "50 rows at tick"} {
			if !strings.Contains(got, want) {
				return fmt.Sprintf("no %q in\n%s", want, got)
			}
		}
		return ""
	})
	got := explained(t, a, "EXPLAIN ANALYZE SELECT name FROM people WHERE id > 45 ORDER BY name LIMIT 2")
	for _, want := range []string{"2 rows at tick ", "scan: table people, columns id, name (6 rows)", "only the keys from (45) on", "filter: id > 45 (5 rows)", "input: rows of stage 0 (5 rows)"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if got := explained(t, a, "EXPLAIN people"); !strings.Contains(got, "log of table people") {
		t.Errorf("EXPLAIN people:\n%s", got)
	}
	fails(t, a, "EXPLAIN ANALYZE bids", "is a stream")
	explodes(t, a)
}

// explodes makes a join whose every row meets thousands. Nothing comes out of it for long, which must not look like standstill: it is
// named as what the view waits for, neither what reads its inputs nor the aggregate behind it, and its rows are seen to come.
func explodes(t *testing.T, a string) {
	t.Helper()
	answer(t, a, "json", `CREATE TABLE lefts (id BIGINT PRIMARY KEY, k BIGINT); CREATE TABLE rights (id BIGINT PRIMARY KEY, k BIGINT);
		CREATE MATERIALIZED VIEW pairs AS SELECT (l.id * 31 + r.id * 17) % 5 AS part, count(*) AS n FROM lefts l JOIN rights r ON l.k = r.k GROUP BY 1;
		INSERT INTO rights SELECT g, 7 FROM generate_series(1, 20000) AS x(g)`)
	joins := regexp.MustCompile(`(?s)stage (\d+), in every partition\n(?:  [^\n]*\n)*?  (?:\d+: )?join \(inner\)[^\n]*? \((\d+) rows`)
	seen := map[string]bool{} // numbers of rows of the join while the view waited for it
	next := 0
	eventually(t, func() string {
		if next < 20_000 { // 400 million pairs in all
			answer(t, a, "json", fmt.Sprintf(`INSERT INTO lefts SELECT g, 7 FROM generate_series(%d, %d) AS x(g)`, next+1, next+2000))
			next += 2000
		}
		got := explained(t, a, "EXPLAIN ANALYZE pairs")
		join := joins.FindStringSubmatch(got)
		if join == nil {
			return "no join in\n" + got
		}
		if strings.Contains(got, "it waits for stage "+join[1]+" (partition ") {
			seen[join[2]] = true
		} else if strings.Contains(got, "it waits for stage") {
			t.Logf("another stage than %s is named:\n%s", join[1], got)
		}
		if len(seen) < 3 {
			return fmt.Sprintf("the join was named with %d numbers of rows; last\n%s", len(seen), got)
		}
		return ""
	})
	answer(t, a, "json", "DROP MATERIALIZED VIEW pairs")
}
