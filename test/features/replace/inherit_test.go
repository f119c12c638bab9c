package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// In these tests, TRUNCATE stands for a retention that has removed the records.

// replaceView replaces a view, and waits for the switch.
func replaceView(n *process.Node, name, rest string) {
	n.SQL("CREATE OR REPLACE MATERIALIZED VIEW %s %s; ALTER MATERIALIZED VIEW %[1]s WAIT FOR REPLACEMENT", name, rest)
}

func expectLines(t *testing.T, n *process.Node, statement string, lines ...string) {
	t.Helper()
	got := fmt.Sprint(n.SQL(statement))
	for _, line := range lines {
		if !strings.Contains(got, line) {
			t.Errorf("%s\nlacks %q: %s", statement, line, got)
		}
	}
}

func TestReplacementKeepsState(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "3")
	n.SQL(`CREATE STREAM orders (k BIGINT, v BIGINT); CREATE TABLE shops (k BIGINT PRIMARY KEY, name TEXT, city TEXT);
		INSERT INTO shops VALUES (1, 'a', 'Oslo'), (2, 'b', 'Rome');
		CREATE MATERIALIZED VIEW dim AS SELECT k, name FROM shops;
		CREATE MATERIALIZED VIEW by_name AS SELECT name, sum(v) AS total FROM orders JOIN dim USING (k) GROUP BY name;
		CREATE MATERIALIZED VIEW best AS SELECT name FROM by_name ORDER BY total DESC LIMIT 1;
		CREATE MATERIALIZED VIEW totals AS SELECT k, sum(v) AS total FROM orders GROUP BY k HAVING sum(v) > 10;
		CREATE INDEX ON totals (total);
		INSERT INTO orders VALUES (1, 10), (1, 20), (2, 5); SELECT * FROM best, totals`)
	n.SQL("TRUNCATE orders")

	const wider = "AS SELECT k, name, city FROM shops"
	expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW dim "+wider, `Change of "by_name"] [  kept: join, grouping, rows] [  lost: nothing`)
	replaceView(n, "dim", wider)
	n.Expect("SELECT * FROM by_name ORDER BY 1", "[[a 30] [b 5]]")
	n.Expect("UPDATE shops SET name = 'c' WHERE k = 1; SELECT * FROM by_name ORDER BY 1", "[[b 5] [c 30]]") // the join still has the orders
	n.Expect("SELECT * FROM best", "[[c]]")

	// Groups that HAVING has hidden, and aggregates that follow from the state.
	replaceView(n, "totals", "AS SELECT k, sum(v) AS total, count(*) AS n, round(avg(v)) AS mean FROM orders GROUP BY k")
	n.Expect("SELECT * FROM totals ORDER BY 1", "[[1 30 2 15] [2 5 1 5]]")
	n.Expect("SELECT k FROM totals WHERE total = 5", "[[2]]")
	n.Expect("SELECT count(*) FROM totals", "[[2]]")

	// A new aggregate covers the retained records.
	n.SQL("INSERT INTO orders VALUES (1, 7)")
	const withMax = "AS SELECT k, sum(v) AS total, max(v) AS most, count(DISTINCT v) AS kinds FROM orders GROUP BY k"
	expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW totals "+withMax, "kept: grouping", `column "most" (retained and later input)`, `reads: "orders"`)
	replaceView(n, "totals", withMax)
	n.Expect("INSERT INTO orders VALUES (1, 7), (1, 3); SELECT * FROM totals ORDER BY 1", "[[1 47 7 2] [2 5 <NULL> 0]]")
	expectLines(t, n, "DESCRIBE totals", "covers the input that was retained at tick")

	replaceView(n, "totals", allowLoss+"AS SELECT city, total FROM (SELECT k, sum(v) AS total FROM orders GROUP BY k) t JOIN shops USING (k)")
	n.Expect("INSERT INTO orders VALUES (2, 1); SELECT * FROM totals ORDER BY 1", "[[Oslo 47] [Rome 6]]")

	replaceView(n, "totals", allowLoss+"AS SELECT k, sum(v) AS total FROM orders GROUP BY k HAVING k < 2")
	n.Expect("INSERT INTO orders VALUES (2, 0); SELECT * FROM totals", "[[1 47]]")

	// Another filter needs the records, so the statement reports the loss.
	expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW totals AS SELECT k, sum(v) AS total FROM orders WHERE v > 1 GROUP BY k", `lost: the results of the removed rows of "orders"`)
	expectLines(t, n, "EXPLAIN ALTER MATERIALIZED VIEW totals REBUILD", "everything, because REBUILD", `lost: the results of the removed rows of "orders"`)

	n.Kill()
	n.Restart()
	n.Await("SELECT * FROM totals", "[[1 47]]")
	n.Await("SELECT * FROM by_name ORDER BY 1", "[[b 6] [c 47]]")
}

// An aggregate that lacks the removed records must be reported wherever it has an effect.
func TestPartialAggregateIsReported(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT); CREATE TABLE dim (k BIGINT PRIMARY KEY);
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k; INSERT INTO ev VALUES (1, 1); SELECT * FROM sums`)
	n.SQL("TRUNCATE ev")
	const groups, partial = " FROM (SELECT k, sum(v) AS total, max(v) AS most FROM ev GROUP BY k) g", `valid only in part: column "most" (retained and later input)]`
	for query, want := range map[string]string{
		"SELECT k, total, most" + groups + " JOIN dim USING (k)":        partial,
		"SELECT k, total, most" + groups + " ORDER BY total LIMIT 3":    partial,
		"SELECT sum(total) AS total, avg(most) AS most" + groups:        partial,
		"SELECT k, total, sum(most) OVER (ORDER BY k) AS most" + groups: partial,
		"SELECT k, total" + groups + " WHERE most > 0":                  `lost: the values of column "k"`,
		"SELECT k, total" + groups + " ORDER BY most LIMIT 3":           `lost: the values of column "k"`,
		"SELECT g.k, total" + groups + " JOIN dim ON dim.k = most":      `lost: the values of column "k"`,
	} {
		expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW sums AS "+query, want)
	}
	replaceView(n, "sums", "AS SELECT k, total, most"+groups)
	replaceView(n, "sums", allowLoss+"AS SELECT sum(most) AS most"+groups+" JOIN dim USING (k)")
	expectLines(t, n, "DESCRIBE sums", "covers the input that was retained at tick")
}

func TestJoinAboveClosedWindows(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	const sessions = "SELECT k, window_start, window_end, count(*) AS n FROM SESSION(ev, at, INTERVAL '1 minute') GROUP BY k, window_start, window_end"
	n.SQL(`CREATE STREAM ev (k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1);
		CREATE TABLE names (k BIGINT PRIMARY KEY, name TEXT); INSERT INTO names VALUES (0, 'a'), (1, 'b');
		CREATE MATERIALIZED VIEW visits AS %s;
		INSERT INTO ev SELECT g %% 2, TIMESTAMPTZ '2026-01-01Z' + g * INTERVAL '1 hour' FROM generate_series(1, 100) g; SELECT * FROM visits`, sessions)
	n.SQL("TRUNCATE ev")
	replaceView(n, "visits", allowLoss+"AS SELECT name, window_start, n FROM ("+sessions+") s JOIN names USING (k)")
	n.Expect(`INSERT INTO ev VALUES (0, TIMESTAMPTZ '2026-01-01Z' + INTERVAL '100 hours 1 second');
		SELECT name, count(*), sum(n) FROM visits GROUP BY 1 ORDER BY 1`, "[[a 50 51] [b 50 50]]")
}

func TestHavingOfClosedWindows(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "1")
	const windows = "AS SELECT k, window_start, sum(v) AS total%s FROM TUMBLE(ev, at, INTERVAL '1 hour') GROUP BY k, window_start HAVING sum(v) %s"
	n.SQL(`CREATE STREAM ev (k BIGINT, v NUMERIC, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second');
		CREATE MATERIALIZED VIEW hourly `+windows+`;
		INSERT INTO ev SELECT k, k, TIMESTAMPTZ '2026-01-01 00:30Z' + h * INTERVAL '1 hour' FROM generate_series(0, 1) h, generate_series(1, 4) k ORDER BY h;
		SELECT * FROM hourly`, "", ">= 2")
	n.SQL("TRUNCATE ev")
	replaceView(n, "hourly", allowLoss+fmt.Sprintf(windows, "", "> 2"))
	replaceView(n, "hourly", allowLoss+fmt.Sprintf(windows, "", "> 3.5"))
	n.Expect("SELECT total FROM hourly", "[[4] [4]]")
	for _, looser := range []string{">= 3.5", "> 3", "< 4"} {
		expectLines(t, n, "EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW hourly "+fmt.Sprintf(windows, "", looser), "lost: the results")
	}
	// The first window is closed, and keeps its rows. The second one gets the new condition.
	n.SQL("ALTER MATERIALIZED VIEW hourly CONTINUE "+windows, ", max(v) AS most", "< 4")
	n.Expect(`INSERT INTO ev VALUES (1, 0.5, '2026-01-01 01:40Z'), (3, 1, '2026-01-01 01:40Z');
		SELECT k, total, most FROM hourly ORDER BY window_start, k`, "[[4 4 <NULL>] [1 1.5 0.5] [2 2 <NULL>]]")
}

func TestProjectContinuesView(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const project = ` PROJECT (FILE 'a.sql' AS $$
		CREATE STREAM ev (k BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1);
		CREATE MATERIALIZED VIEW visits AS SELECT k, window_start, %s FROM SESSION(ev, at, INTERVAL '1 minute') GROUP BY k, window_start;
		CREATE MATERIALIZED VIEW counted AS SELECT sum(total) AS total FROM visits $$)`
	n.SQL("APPLY"+project, "sum(v) AS total")
	n.SQL("INSERT INTO ev SELECT 1, 1, TIMESTAMPTZ '2026-01-01Z' + g * INTERVAL '1 hour' FROM generate_series(1, 156) g; SELECT * FROM counted")
	n.SQL("TRUNCATE ev")
	expectLines(t, n, fmt.Sprintf("PLAN"+project, "sum(-v) AS total"), "has removed")
	const wider = "sum(v) AS total, max(v) AS most"
	expectLines(t, n, fmt.Sprintf("PLAN"+project, wider), "cover only later input")
	n.SQL("APPLY"+project, wider)
	n.Expect("INSERT INTO ev VALUES (1, 7, '2026-02-01Z'); SELECT count(*), sum(most), (SELECT total FROM counted) FROM visits", "[[157 7 163]]")
	n.Expect(fmt.Sprintf("PLAN"+project, wider), "[]")
}

func TestContinue(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (k TEXT, v BIGINT); CREATE TABLE t (k TEXT PRIMARY KEY, v BIGINT);
		CREATE MATERIALIZED VIEW big AS SELECT k FROM ev WHERE v > 10;
		CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM big;
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW of_table AS SELECT sum(v) AS total FROM t;
		INSERT INTO ev VALUES ('a', 20), ('B', 5)`)

	n.SQL("ALTER MATERIALIZED VIEW big CONTINUE AS SELECT k, v FROM ev WHERE v > 1")
	n.SQL("ALTER MATERIALIZED VIEW sums CONTINUE AS SELECT lower(k) AS k, sum(v) AS total, count(*) AS later FROM ev GROUP BY 1")
	n.SQL("INSERT INTO ev VALUES ('A', 2)")
	check := func() {
		n.Await("SELECT * FROM big ORDER BY 1", "[[A 2] [a <NULL>]]")
		n.Await("SELECT * FROM counted", "[[2]]")
		n.Await("SELECT * FROM sums ORDER BY 1", "[[B 5 0] [a 22 1]]")
	}
	check()
	expectLines(t, n, "DESCRIBE big", "covers the input after tick")
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW big", "AS SELECT k, v FROM ev WHERE v > 1")
	n.Kill()
	n.Restart()
	check()

	for _, statement := range []string{
		"sums CONTINUE AS SELECT v, count(*) FROM ev GROUP BY v",
		"sums CONTINUE AS SELECT lower(k) AS k, avg(v) AS total FROM ev GROUP BY 1",
		"of_table CONTINUE AS SELECT sum(v) AS total FROM t WHERE v > 0",
	} {
		if _, err := n.Try("ALTER MATERIALIZED VIEW " + statement); process.SQLState(err) != "0A000" {
			t.Errorf("%s: %v", statement, err)
		}
	}

	// A replacement keeps the earlier results, although the stream has all records. REBUILD gives the result of the query.
	replaceView(n, "sums", "AS SELECT lower(k) AS k, sum(v) AS total, count(*) AS later, sum(v) + 1 AS more FROM ev GROUP BY 1")
	n.Expect("SELECT * FROM sums ORDER BY 1", "[[B 5 0 6] [a 22 1 23]]")
	n.SQL("ALTER MATERIALIZED VIEW sums REBUILD" + allowLoss + "; ALTER MATERIALIZED VIEW sums WAIT FOR REPLACEMENT")
	n.Expect("SELECT * FROM sums ORDER BY 1", "[[a 22 2 23] [b 5 1 6]]")
}

func TestChangeOptions(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	const windows = "SELECT window_start, count(*) AS n FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY window_start"
	n.SQL(`CREATE STREAM ev (k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1);
		CREATE MATERIALIZED VIEW recent WITH (retention = '30 days') AS SELECT k FROM ev;
		CREATE MATERIALIZED VIEW minutes WITH (retention = '30 days') AS %s;
		CREATE MATERIALIZED VIEW forever AS %[1]s;
		CREATE MATERIALIZED VIEW active WITH (state_ttl = '30 days') AS SELECT k, count(*) AS n FROM ev GROUP BY k;
		INSERT INTO ev VALUES (1, '2026-01-01 00:00Z'), (1, '2026-01-01 00:05Z'), (2, '2026-01-01 00:10Z'); SELECT * FROM recent, minutes, forever, active`, windows)
	n.SQL("TRUNCATE ev")
	const counts = "SELECT (SELECT count(*) FROM recent), (SELECT count(*) FROM minutes), (SELECT count(*) FROM forever), (SELECT count(*) FROM active)"
	alter := func(lifetime string) {
		for view, option := range map[string]string{"recent": "retention", "minutes": "retention", "forever": "retention", "active": "state_ttl"} {
			n.SQL("ALTER MATERIALIZED VIEW %s SET (%s = '%s')", view, option, lifetime)
		}
	}
	alter("90 days")
	n.Expect(counts, "[[3 3 3 2]]")
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW recent", "WITH (retention = '90 days') AS")

	tick := n.SQL("SELECT current_tick() FROM recent LIMIT 1")[0][0]
	n.SQL("ALTER MATERIALIZED VIEW recent SET (history = '1 hour')")
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW recent", "WITH (retention = '90 days', history = '1 hour') AS")
	n.Expect("SELECT count(*) FROM recent AS OF TICK "+tick, "[[3]]")

	if _, err := n.Try("ALTER MATERIALIZED VIEW active RESET (state_ttl)"); process.SQLState(err) != "55000" {
		t.Errorf("a change that loses results: %v", err)
	}
	alter("1 second")
	n.Await(counts, "[[0 1 1 0]]") // the last window is open
}

// TestChangesSurviveFailover changes a view while records arrive and nodes crash.
func TestChangesSurviveFailover(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	n := nodes[0]
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT); CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT count(*) AS groups, sum(total) AS total FROM sums`)
	const add = "INSERT INTO ev SELECT g, 1 FROM generate_series(1, 20000) g"
	n.SQL(add + "; SELECT * FROM above")
	n.SQL("TRUNCATE ev")
	extra := ""
	for round, victim := range nodes[1:] {
		extra += fmt.Sprintf(", sum(v) + %d AS plus%[1]d", round)
		n.SQL("%s; CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total%s FROM ev GROUP BY k", add, extra)
		victim.Kill()
		process.Eventually(t, func() error {
			_, err := n.Try("ALTER MATERIALIZED VIEW sums WAIT FOR REPLACEMENT")
			return err
		})
		victim.Restart()
		n.AwaitInSync(3)
		n.Await("SELECT count(*), min(total), max(plus0) FROM sums", fmt.Sprintf("[[20000 %d %[1]d]]", round+2))
	}
	n.SQL(add)
	n.Await("SELECT * FROM above", "[[20000 80000]]")
}

// TestErasureFollowsState checks that a view does not count as clean because it has a new ID.
func TestErasureFollowsState(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "1")
	n.SQL(`CREATE STREAM ev (who TEXT); CREATE MATERIALIZED VIEW seen AS SELECT who, count(*) AS n FROM ev GROUP BY who;
		INSERT INTO ev VALUES ('ana'), ('bob')`)
	n.SQL("ALTER MATERIALIZED VIEW seen CONTINUE AS SELECT who, count(*) AS n FROM ev WHERE who <> '' GROUP BY who")
	n.SQL("ERASE FROM ev WHERE who = 'ana'")
	reported := func() error {
		if problems := fmt.Sprint(n.SQL("SHOW PROBLEMS")); !strings.Contains(problems, "erasure_incomplete") {
			return fmt.Errorf("the view is not reported: %s", problems)
		}
		return nil
	}
	process.Eventually(t, reported)
	n.SQL("ALTER MATERIALIZED VIEW seen CONTINUE AS SELECT who, count(*) AS n FROM ev GROUP BY who")
	n.SQL("ERASE FROM ev WHERE false")
	n.Expect("SELECT count(*) FROM seen", "[[2]]")
	process.Eventually(t, reported)
}
