package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func expectError(t *testing.T, n *process.Node, statement, state, text string) {
	t.Helper()
	if _, err := n.Try(statement); process.SQLState(err) != state || !strings.Contains(err.Error(), text) {
		t.Errorf("%s\nwant %s with %q, got %v", statement, state, text, err)
	}
}

const (
	timedStream = "CREATE STREAM ev (k TEXT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (partitions = 1)"
	byMinute    = "SELECT k, window_start, sum(v) AS total FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY k, window_start"
	minuteRows  = "SELECT k, extract(minute FROM window_start)::int, total FROM %s ORDER BY 2, 1"
)

func TestRecomputeIncludesLateRecords(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`%s; CREATE MATERIALIZED VIEW minutes AS %s; CREATE MATERIALIZED VIEW closed WITH (emit = 'final') AS %[2]s;
		CREATE MATERIALIZED VIEW above AS SELECT sum(total) AS total FROM minutes;
		CREATE MATERIALIZED VIEW above_closed AS SELECT sum(total) AS total FROM closed;
		CREATE MATERIALIZED VIEW changes AS WITH c AS CHANGELOG FROM minutes SELECT k, window_start FROM c`, timedStream, byMinute)
	n.SQL("INSERT INTO ev VALUES ('a', 1, '2026-01-01 00:00Z'), ('b', 2, '2026-01-01 00:00Z'), ('a', 4, '2026-01-01 00:01Z'), ('a', 8, '2026-01-01 00:05Z')")
	n.SQL("INSERT INTO ev VALUES ('a', 16, '2026-01-01 00:00Z'), ('b', 32, '2026-01-01 00:00Z'), ('c', 64, '2026-01-01 00:01Z')")
	n.Expect(fmt.Sprintf(minuteRows, "minutes"), "[[a 0 1] [b 0 2] [a 1 4] [a 5 8]]")

	expectLines(t, n, "EXPLAIN ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE k = 'a'", "all other keys, the views that read it", "computed again: the selected keys", "lost: nothing")
	for _, view := range []string{"minutes", "closed"} {
		n.SQL("ALTER MATERIALIZED VIEW %s RECOMPUTE WHERE k = 'a' AND window_start = '2026-01-01 00:00Z'", view)
	}
	n.Expect(fmt.Sprintf(minuteRows, "minutes"), "[[a 0 17] [b 0 2] [a 1 4] [a 5 8]]")
	n.Expect(fmt.Sprintf(minuteRows, "closed"), "[[a 0 17] [b 0 2] [a 1 4]]")
	n.Await("SELECT count(*) FROM changes WHERE k = 'a' AND window_start = '2026-01-01 00:00Z'", "[[3]]") // the insertion, and one update

	for _, view := range []string{"minutes", "closed"} {
		n.SQL("ALTER MATERIALIZED VIEW %s RECOMPUTE WHERE window_start >= '2026-01-01 00:01Z'", view)
	}
	// The view continues as before: an open window takes records, and a closed one does not.
	n.SQL("INSERT INTO ev VALUES ('a', 128, '2026-01-01 00:05Z'), ('c', 256, '2026-01-01 00:01Z'), ('a', 0, '2026-01-01 00:09Z')")
	check := func() {
		n.Await(fmt.Sprintf(minuteRows, "minutes"), "[[a 0 17] [b 0 2] [a 1 4] [c 1 64] [a 5 136] [a 9 0]]")
		n.Await(fmt.Sprintf(minuteRows, "closed"), "[[a 0 17] [b 0 2] [a 1 4] [c 1 64] [a 5 136]]")
		n.Await("SELECT * FROM above, above_closed", "[[223 223]]")
	}
	check()
	n.Kill()
	n.Restart()
	check()

	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE total > 1", "0A000", "keys of all its groupings")
	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE k IN (SELECT k FROM ev)", "0A000", "only the view's columns")
	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE missing = 1", "42703", "missing")
	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE true) OR (true", "42601", "")
}

func TestRecomputeRefusesExpiredInput(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`%s; CREATE MATERIALIZED VIEW minutes AS %s; CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k;
		INSERT INTO ev VALUES ('a', 1, '2026-01-01 00:00Z'), ('a', 2, '2026-01-01 00:01:10Z'); SELECT * FROM minutes, sums`, timedStream, byMinute)
	n.SQL("TRUNCATE ev")
	n.SQL("INSERT INTO ev VALUES ('a', 4, '2026-01-01 00:01:20Z'), ('b', 8, '2026-01-01 00:02Z'), ('b', 16, '2026-01-01 00:05Z'), ('b', 32, '2026-01-01 00:02Z')")
	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE window_start >= '2026-01-01 00:01Z'", "55000", "up to 2026-01-01 00:01:10 UTC")
	expectError(t, n, "ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE k = 'b'", "55000", "expired")
	expectError(t, n, "ALTER MATERIALIZED VIEW sums RECOMPUTE WHERE k = 'a'", "55000", "expired, so their results cannot be computed again; CONTINUE AS")
	n.SQL("ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE window_start >= '2026-01-01 00:02Z'")
	n.SQL("ALTER MATERIALIZED VIEW sums RECOMPUTE WHERE k = 'b'")
	n.Expect(fmt.Sprintf(minuteRows, "minutes"), "[[a 0 1] [a 1 6] [b 2 40] [b 5 16]]")
	n.Expect("SELECT * FROM sums ORDER BY 1", "[[a 7] [b 56]]")
}

// TestRecomputeSurvivesFailover kills a node directly after each recomputation, which it may not have stored yet.
func TestRecomputeSurvivesFailover(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	n := nodes[0]
	n.SQL("%s; CREATE MATERIALIZED VIEW minutes AS %s; CREATE MATERIALIZED VIEW above AS SELECT sum(total) AS total FROM minutes", timedStream, byMinute)
	n.SQL("INSERT INTO ev VALUES ('a', 0, '2026-01-01 00:09Z')")
	for round, victim := range nodes[1:] {
		n.SQL("INSERT INTO ev SELECT g::text, 1, '2026-01-01 00:0%dZ' FROM generate_series(1, 1000) g", round)
		n.SQL("ALTER MATERIALIZED VIEW minutes RECOMPUTE WHERE window_start = '2026-01-01 00:0%dZ'", round)
		victim.Kill()
		want := fmt.Sprintf("[[%d %[1]d]]", 1000*(round+1))
		n.Await("SELECT sum(total), (TABLE above) FROM minutes", want)
		victim.Restart()
		n.AwaitInSync(3)
		n.Await("SELECT sum(total), (TABLE above) FROM minutes", want)
	}
}

func TestEraseRecomputesAffectedKeys(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (who TEXT, v BIGINT); CREATE MATERIALIZED VIEW seen AS SELECT who, sum(v) AS total FROM ev GROUP BY who;
		INSERT INTO ev VALUES ('old', 1); SELECT * FROM seen`)
	n.SQL("TRUNCATE ev")
	n.SQL("INSERT INTO ev VALUES ('old', 2), ('ana', 4), ('bob', 8), ('bob', 16)")
	n.SQL("ERASE FROM ev WHERE who = 'ana' OR v = 8")
	n.Await("SELECT * FROM seen ORDER BY 1", "[[bob 16] [old 3]]")
}

func TestRevert(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (k TEXT, v BIGINT); CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT sum(total) AS total FROM sums; CREATE VIEW shown AS SELECT k FROM sums;
		INSERT INTO ev VALUES ('a', 1), ('b', 2); SELECT * FROM above`)
	expectError(t, n, "ALTER MATERIALIZED VIEW sums REVERT", "55000", "no earlier version")
	n.SQL("TRUNCATE ev")
	replaceView(n, "sums", allowLoss+"AS SELECT k, sum(v) AS total, count(*) AS n FROM ev WHERE v > 4 GROUP BY k")
	n.Expect("INSERT INTO ev VALUES ('a', 4), ('a', 8); SELECT * FROM sums, above", "[[a 8 1 8]]")
	n.SQL("TRUNCATE ev")
	n.Kill()
	n.Restart()
	n.Await("SELECT * FROM above", "[[8]]")

	expectError(t, n, "ALTER MATERIALIZED VIEW above REVERT", "55000", `its input "sums"`)
	expectLines(t, n, "EXPLAIN ALTER MATERIALIZED VIEW sums REVERT", `Change of "above"] [  kept: grouping, rows] [  lost: nothing`)
	n.SQL("ALTER MATERIALIZED VIEW sums REVERT")
	n.Expect("INSERT INTO ev VALUES ('b', 1); SELECT * FROM sums, above ORDER BY 1", "[[a 13 16] [b 3 16]]")
	n.Expect("SELECT * FROM shown ORDER BY 1", "[[a] [b]]")
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW sums", "AS total FROM ev GROUP BY k")
	expectError(t, n, "ALTER MATERIALIZED VIEW sums REVERT", "55000", "no earlier version")

	// The kept view does not stand in the way of other statements.
	replaceView(n, "sums", allowLoss+"AS SELECT k, count(*)::numeric AS total FROM ev WHERE k <> '' GROUP BY k")
	n.SQL("ALTER STREAM ev DROP COLUMN v")
	expectError(t, n, "ALTER MATERIALIZED VIEW sums REVERT", "55000", "no longer valid")
	n.SQL("DROP VIEW shown; DROP MATERIALIZED VIEW above; DROP MATERIALIZED VIEW sums; DROP STREAM ev")
}

func TestWidenWithoutInput(t *testing.T) {
	t.Parallel()
	nodes := process.StartCluster(t, 3, "--partitions", "6")
	n := nodes[0]
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT); CREATE MATERIALIZED VIEW sums WITH (partitions = 2) AS SELECT k, sum(v) AS total, count(DISTINCT v) AS n FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT count(*) AS groups, sum(total) AS total, sum(n) AS n FROM sums`)
	const add = "INSERT INTO ev SELECT g, 1 FROM generate_series(1, 5000) g"
	n.SQL(add + "; SELECT * FROM above")
	n.SQL("TRUNCATE ev")
	n.SQL("ALTER MATERIALIZED VIEW sums SET (partitions = 6)")
	nodes[1].Kill()
	process.Eventually(t, func() error {
		_, err := n.Try("SELECT * FROM above")
		return err
	})
	n.SQL(add)
	n.Await("SELECT * FROM above", "[[5000 10000 5000]]")
	n.Expect("SELECT total FROM sums WHERE k = 77", "[[2]]")
}

// An aggregate without GROUP BY would emit a second row if the condition rejected all its input.
func TestRecomputeMustSelectTheRowWithoutKeys(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL("CREATE STREAM s (v BIGINT); INSERT INTO s VALUES (1), (2); CREATE MATERIALIZED VIEW v AS SELECT 1 AS id, count(*) FROM s")
	n.Expect("SELECT * FROM v", "[[1 2]]")
	expectError(t, n, "ALTER MATERIALIZED VIEW v RECOMPUTE WHERE id = 2", "0A000", "without GROUP BY")
	for _, condition := range []string{"id = 1", "true"} {
		n.SQL("ALTER MATERIALIZED VIEW v RECOMPUTE WHERE " + condition)
	}
	n.SQL("INSERT INTO s VALUES (3)")
	n.Expect("SELECT * FROM v", "[[1 3]]")
}
