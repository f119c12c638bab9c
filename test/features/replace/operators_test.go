package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// overDimension has a query for each kind of operator. Each reads the stream ev and the view {dim}.
var overDimension = []string{
	"SELECT id, name FROM ev LEFT JOIN {dim} USING (k)",
	"SELECT id FROM ev WHERE NOT EXISTS (SELECT FROM {dim} d WHERE d.k = ev.k AND d.name < 'n2')",
	"SELECT id, name FROM ev JOIN {dim} FOR SYSTEM_TIME AS OF ev._time d USING (k)",
	"SELECT DISTINCT name, v FROM ev JOIN {dim} USING (k)",
	"SELECT v FROM ev EXCEPT ALL SELECT k FROM {dim}",
	"SELECT name, min(v) AS lo, max(v) AS hi, count(DISTINCT id) AS ids FROM ev JOIN {dim} USING (k) GROUP BY name",
	"SELECT name, id FROM (SELECT name, id, row_number() OVER (PARTITION BY name ORDER BY v, id) AS n FROM ev JOIN {dim} USING (k)) t WHERE n <= 3",
	"SELECT id, sum(v) OVER (PARTITION BY name ORDER BY id) AS running FROM ev JOIN {dim} USING (k)",
	"SELECT name, v, count(*) AS n FROM ev JOIN {dim} USING (k) GROUP BY ROLLUP (name, v)",
	"SELECT id, name FROM ev JOIN {dim} USING (k) WHERE at > now() - INTERVAL '100 years'",
	"SELECT name, n FROM (SELECT k, window_start, count(*) AS n FROM SESSION(ev, at, INTERVAL '4 seconds') GROUP BY k, window_start, window_end) s JOIN {dim} USING (k)",
	"WITH RECURSIVE r (k) AS (SELECT k FROM {dim} UNION SELECT v FROM r JOIN ev USING (k)) SELECT k FROM r",
}

// TestDependentsKeepEveryOperator compares views whose input view is replaced with twins whose input is not.
func TestDependentsKeepEveryOperator(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (id BIGINT, k BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1);
		CREATE TABLE t (k BIGINT PRIMARY KEY, name TEXT, note TEXT); INSERT INTO t SELECT g, 'n' || g % 3 FROM generate_series(0, 3) g;
		CREATE MATERIALIZED VIEW dim AS SELECT k, name FROM t; CREATE MATERIALIZED VIEW twin AS SELECT k, name FROM t`)
	for i, query := range overDimension {
		for _, dim := range []string{"dim", "twin"} {
			n.SQL("CREATE MATERIALIZED VIEW %s_%d AS %s", dim, i, strings.ReplaceAll(query, "{dim}", dim))
		}
	}
	change := func(round int) {
		n.SQL(`INSERT INTO ev SELECT g, g %% 5, g * 7 %% 11, TIMESTAMPTZ '2026-01-01Z' + g * INTERVAL '1 second' FROM generate_series(%d, %d) g`, 500*round, 500*round+499)
		n.SQL("UPDATE t SET name = 'n%d' WHERE k = %[1]d + 1", round)
		for i, query := range overDimension {
			difference := fmt.Sprintf(`SELECT (SELECT count(*) > 0 FROM dim_%d), count(*) FROM
				((TABLE dim_%[1]d EXCEPT ALL TABLE twin_%[1]d) UNION ALL (TABLE twin_%[1]d EXCEPT ALL TABLE dim_%[1]d)) d`, i)
			if got := fmt.Sprint(n.SQL(difference)); got != "[[t 0]]" {
				t.Errorf("round %d: %s: %s", round, query, got)
			}
		}
	}
	change(0)
	n.SQL("TRUNCATE ev")
	replaceView(n, "dim", "AS SELECT k, name, note FROM t")
	change(1)
	change(2)
}

// TestIndexedValuesMove drops aggregates that precede others whose values are too many for the entry of their group.
func TestIndexedValuesMove(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const kept = "count(DISTINCT v::text) AS texts, percentile_disc(0.5) WITHIN GROUP (ORDER BY v) AS median"
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT); CREATE TABLE t (id BIGINT PRIMARY KEY, v BIGINT);
		CREATE MATERIALIZED VIEW of_stream AS SELECT k, count(DISTINCT v * 1000) AS dropped, %s FROM ev GROUP BY k HAVING count(*) > 1e6;
		CREATE MATERIALIZED VIEW of_table AS SELECT min(v) AS dropped, max(v) AS most FROM t;
		INSERT INTO ev SELECT nullif(g %% 2, 1), g FROM generate_series(1, 20000) g; INSERT INTO t SELECT g, g FROM generate_series(1, 100) g;
		SELECT * FROM of_stream, of_table`, kept)
	n.SQL("TRUNCATE ev")
	replaceView(n, "of_stream", allowLoss+"AS SELECT k, "+kept+" FROM ev GROUP BY k")
	n.Expect("SELECT * FROM of_stream ORDER BY k", "[[0 10000 10000] [<NULL> 10000 9999]]")
	n.Expect("INSERT INTO ev VALUES (0, 2), (0, 1), (0, 3); SELECT * FROM of_stream WHERE k = 0", "[[0 10002 9998]]")

	const withLeast = "AS SELECT max(v) AS most, min(-v) AS least FROM t"
	expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW of_table "+withLeast, "kept: grouping", `computed again: column "least"`)
	replaceView(n, "of_table", withLeast)
	n.Expect("DELETE FROM t WHERE v > 90; SELECT * FROM of_table", "[[90 -90]]")
}
