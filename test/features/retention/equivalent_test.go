package retention

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// Results stay after the TTL however a query is written, and a view that is created later has the same ones.
func TestEquivalentQueriesWithTTL(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	// Both sides of each join read one record, so they arrive together on any machine.
	n.SQL(`CREATE STREAM s (k INT, x INT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 hour');
		CREATE VIEW r AS SELECT k FROM s WHERE x = 1`)
	const exists = "EXISTS (SELECT 1 FROM r WHERE r.k = s.k)"
	views := [][2]string{
		{"SELECT x FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY at) n FROM s) d WHERE n = 1", "1, 2, 3"},
		{"SELECT DISTINCT ON (k) x FROM s ORDER BY k, at", "1, 2, 3"},
		{"SELECT x FROM s WHERE " + exists, "1"},
		{"SELECT x FROM s WHERE k IN (SELECT DISTINCT k FROM r)", "1"},
		{"SELECT x FROM s WHERE k IN (SELECT k FROM r GROUP BY k)", "1"},
		{"SELECT x FROM s WHERE k IN (TABLE r UNION TABLE r)", "1"},
		{"WITH d AS (SELECT DISTINCT k FROM r) SELECT x FROM s WHERE k IN (TABLE d)", "1"},
		{"SELECT x FROM s WHERE NOT EXISTS (SELECT FROM (SELECT DISTINCT k FROM r) d WHERE d.k = s.k)", "2, 3"},
		{"SELECT x FROM s WHERE x = 10 OR " + exists, "1"},
		{"SELECT x, k IN (SELECT k FROM r) AS found FROM s", "1|t, 2|f, 3|f"},
		{"SELECT x, CASE WHEN " + exists + " THEN 'y' ELSE 'n' END FROM s", "1|y, 2|n, 3|n"},
		{"SELECT x, " + exists + " FROM s WHERE " + exists, "1|t"},
	}
	create := func(prefix string) {
		for i, v := range views {
			n.SQL("CREATE MATERIALIZED VIEW %s%d WITH (state_ttl = '200 milliseconds') AS %s", prefix, i, v[0])
		}
	}
	create("live")
	for _, rows := range []string{"(1, 1, now()), (2, 2, now())", "(1, 3, now())"} {
		n.SQL("INSERT INTO s VALUES %s", rows)
		elapse(t, n, "300 milliseconds")
	}
	create("later")
	for i, v := range views {
		await(t, n, fmt.Sprintf("TABLE live%d ORDER BY 1", i), v[1])
		await(t, n, fmt.Sprintf("TABLE later%d ORDER BY 1", i), v[1])
	}

	// Within the TTL, an earlier event time replaces the row.
	n.SQL("CREATE MATERIALIZED VIEW earliest WITH (state_ttl = '1 day') AS %s", views[0][0])
	await(t, n, "TABLE earliest ORDER BY 1", "1, 2")
	n.SQL("INSERT INTO s VALUES (1, 4, now() - INTERVAL '10 minutes'), (1, 5, now() - INTERVAL '20 minutes'), (2, 6, now())")
	await(t, n, "TABLE earliest ORDER BY 1", "2, 5")
}

func TestRetainedSessionsOverView(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	n.SQL(`CREATE STREAM s (k INT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (partitions = 1);
		CREATE MATERIALIZED VIEW copied AS TABLE s;
		CREATE MATERIALIZED VIEW sessions WITH (retention = '100 milliseconds') AS
			SELECT k, window_start, count(*) AS n FROM SESSION(copied, at, INTERVAL '90 seconds') GROUP BY k, window_start, window_end;
		CREATE MATERIALIZED VIEW sizes AS SELECT n FROM sessions`)
	if plan := text(n.SQL("EXPLAIN sessions")); strings.Contains(plan, "unbounded") {
		t.Errorf("the state is unbounded: %s", plan)
	}
	for _, step := range [][2]string{{"0, 1, 60", "1"}, {"61, 62", "3"}, {"2, 120", "1"}} {
		n.SQL("INSERT INTO s SELECT 1, %s + m * INTERVAL '1 minute' FROM unnest(ARRAY[%s]) m", epoch, step[0])
		await(t, n, "SELECT n FROM sessions", step[1])
	}
	await(t, n, "TABLE sizes ORDER BY 1", "1, 2, 3")
}
