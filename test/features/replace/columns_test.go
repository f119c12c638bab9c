package replace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

func TestRenameColumnThatViewsRead(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k TEXT, a BIGINT, b BIGINT); CREATE TABLE names (k TEXT PRIMARY KEY, name TEXT); INSERT INTO names VALUES ('x', 'first');
		CREATE VIEW plain AS SELECT k, a FROM ev;
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(a) AS total FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW listed AS SELECT ev.a, b FROM ev WHERE a > 0;
		CREATE MATERIALIZED VIEW everything AS SELECT * FROM ev;
		CREATE MATERIALIZED VIEW nested AS SELECT max(a) AS most FROM (SELECT a AS a FROM ev e) q;
		CREATE MATERIALIZED VIEW indirect AS SELECT min(a) AS least FROM plain;
		CREATE MATERIALIZED VIEW named AS SELECT name, sum(a) AS total FROM ev JOIN names USING (k) GROUP BY name;
		CREATE ALERT large AS SELECT k FROM ev WHERE a > 100 GROUP BY k;
		INSERT INTO ev VALUES ('x', 1, 10); SELECT * FROM sums, listed, everything, nested, indirect, named`)
	n.SQL("TRUNCATE ev")
	// The two columns exchange their names.
	n.SQL("ALTER STREAM ev RENAME a TO t; ALTER STREAM ev RENAME b TO a; ALTER STREAM ev RENAME t TO b; ALTER TABLE names RENAME name TO label")
	n.SQL("INSERT INTO ev (k, b, a) VALUES ('x', 2, 20); UPDATE names SET label = 'second'")
	check := func() {
		n.Await("SELECT * FROM sums, nested, indirect, named", "[[x 3 2 1 second 3]]")
		n.Await("SELECT a, b FROM listed ORDER BY 1", "[[1 10] [2 20]]")
		n.Await("SELECT a, b FROM everything ORDER BY 1", "[[1 10] [2 20]]")
		n.Expect("SELECT a FROM plain", "[[2]]")
	}
	check()
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW listed", "SELECT ev.b AS a, a AS b FROM ev WHERE b > 0")
	n.Kill()
	n.Restart()
	check()

	replaceView(n, "named", "AS SELECT label, sum(b) AS total, 1 AS one FROM ev JOIN names USING (k) GROUP BY label")
	n.Expect("SELECT * FROM named", "[[second 3 1]]")
	// The old text now means the other column.
	replaceView(n, "sums", allowLoss+"AS SELECT k, sum(a) AS total FROM ev GROUP BY k")
	n.Expect("SELECT * FROM sums", "[[x 20]]")
}

func TestRenameColumnOfView(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k TEXT, v BIGINT);
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total, count(*) FROM ev GROUP BY k;
		CREATE MATERIALIZED VIEW recent WITH (retention = '1 day') AS SELECT * FROM ev;
		CREATE MATERIALIZED VIEW everything AS SELECT * FROM sums;
		CREATE MATERIALIZED VIEW shares AS SELECT v, total FROM ev LEFT JOIN sums USING (k);
		CREATE VIEW plain AS SELECT k, total FROM sums; CREATE MATERIALIZED VIEW indirect AS SELECT max(total) AS most FROM plain;
		CREATE ALERT large AS SELECT k, total FROM sums WHERE total > 1;
		CREATE INDEX by_total ON sums (total); COMMENT ON COLUMN sums.total IS 'in cents'; CREATE ROLE reader; GRANT SELECT (total) ON sums TO reader;
		INSERT INTO ev VALUES ('x', 2); SELECT * FROM recent, everything, shares, indirect, large`)
	n.SQL("TRUNCATE ev")
	firing := fmt.Sprint(n.SQL("SELECT * FROM large"))
	n.SQL("ALTER MATERIALIZED VIEW sums RENAME COLUMN total TO amount; ALTER MATERIALIZED VIEW sums RENAME k TO key")
	expectLines(t, n, "SHOW CREATE MATERIALIZED VIEW sums", "SELECT k AS ", "sum(v) AS amount")
	n.SQL(`ALTER MATERIALIZED VIEW sums RENAME count TO total; ALTER MATERIALIZED VIEW recent RENAME v TO "The Value"`)
	n.Expect("SELECT * FROM large", firing)
	n.Kill()
	n.Restart()
	n.SQL("INSERT INTO ev VALUES ('x', 5); ALTER MATERIALIZED VIEW everything REBUILD; ALTER MATERIALIZED VIEW everything WAIT FOR REPLACEMENT")
	n.Await("SELECT key, amount, total FROM sums WHERE amount = 7", "[[x 7 2]]")
	n.Await("SELECT e.total, e.count, p.total, most FROM everything e, plain p, indirect", "[[7 2 7 7]]")
	n.Await("SELECT v, total FROM shares ORDER BY v", "[[2 7] [5 7]]")
	n.Await(`SELECT sum("The Value") FROM recent`, "[[7]]")
	expectLines(t, n, "SHOW INDEXES", "by_total", "amount")
	n.Expect("SELECT col_description('sums'::regclass, 2)", "[[in cents]]")
	n.Expect("SET ROLE reader; SELECT amount FROM sums", "[[7]]")
	expectError(t, n, "SET ROLE reader; SELECT total FROM sums", "42501", "")
	expectError(t, n, "SET ROLE reader; ALTER MATERIALIZED VIEW sums RENAME amount TO mine", "42501", "")
	expectError(t, n, "RESET ROLE; ALTER MATERIALIZED VIEW sums RENAME amount TO total", "42701", "already exists")
	expectError(t, n, "ALTER MATERIALIZED VIEW sums RENAME missing TO other", "42703", "does not exist")
}

func TestConvertColumnThatViewsRead(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k TEXT, v INTEGER, w BIGINT); CREATE TABLE t (k BIGINT PRIMARY KEY, v BIGINT);
		CREATE VIEW plain AS SELECT k, v FROM ev;
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total FROM plain GROUP BY k;
		CREATE MATERIALIZED VIEW above AS SELECT max(total) AS most FROM sums;
		CREATE MATERIALIZED VIEW other AS SELECT max(w) AS most FROM ev;
		CREATE MATERIALIZED VIEW of_table AS SELECT max(v) AS most FROM t;
		CREATE MATERIALIZED VIEW counted AS SELECT count(*) AS n FROM t;
		INSERT INTO ev VALUES ('a', 1, 7); INSERT INTO t VALUES (1, 1), (2, 2)`)
	n.SQL("ALTER STREAM ev ALTER v TYPE BIGINT; ALTER STREAM ev ALTER v TYPE NUMERIC; ALTER TABLE t ALTER v TYPE NUMERIC")
	n.SQL("INSERT INTO ev VALUES ('a', 0.5, 1); UPDATE t SET v = v + 0.5 WHERE k = 2")
	check := func() {
		n.Await("SELECT * FROM sums, above, other, of_table, counted", "[[a 1.5 1.5 7 2.5 2]]")
		n.Expect("SELECT v FROM plain UNION ALL SELECT v FROM t ORDER BY 1", "[[0.5] [1] [1] [2.5]]")
	}
	check()
	n.Kill()
	n.Restart()
	check()

	expectError(t, n, "ALTER STREAM ev ALTER v TYPE BIGINT", "0A000", "may not hold all values")
}

// The oracle is a second stream that has always had the wider types, and keeps its records.
func TestConvertColumnOfExpiredRecords(t *testing.T) {
	t.Parallel()
	const results = "count(*) AS n, count(i) AS c, sum(i) AS si, avg(i) AS ai, min(i) AS li, sum(f) AS sf, max(f) AS hf, max(d) AS hd, count(DISTINCT k) AS keys"
	views := map[string]string{
		"totals":   "AS SELECT k, " + results + ", avg(f) AS af FROM $ev GROUP BY k",
		"hourly":   "AS SELECT window_start, " + results + " FROM TUMBLE($ev, at, INTERVAL '1 hour') GROUP BY window_start",
		"closed":   "WITH (emit = 'final') AS SELECT window_start, " + results + " FROM TUMBLE($ev, at, INTERVAL '1 hour') GROUP BY window_start",
		"hopping":  "AS SELECT window_start, " + results + " FROM HOP($ev, at, INTERVAL '1 hour', INTERVAL '3 hours') GROUP BY window_start",
		"sessions": "AS SELECT k, window_start, " + results + " FROM SESSION($ev, at, INTERVAL '20 minutes', k) GROUP BY k, window_start",
		"large":    "AS SELECT k, i, f, d, label FROM $ev WHERE i > 10",
		"frequent": "AS SELECT k, max(i) * 2 AS twice FROM $ev GROUP BY k HAVING max(i) > 40",
		"under":    "AS SELECT max(li) AS most, sum(sf) AS total, count(*) AS n FROM $totals",
	}
	names := slices.Sorted(maps.Keys(views))
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	for prefix, columns := range map[string]string{"a_": "i BIGINT, f INTEGER, d DATE, label BIGINT", "b_": "i NUMERIC, f DOUBLE PRECISION, d TIMESTAMP, label TEXT"} {
		n.SQL("CREATE STREAM %sev (k BIGINT, %s, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (key = 'k')", prefix, columns)
		for _, name := range names {
			n.SQL("CREATE MATERIALIZED VIEW %s%s %s", prefix, name, strings.ReplaceAll(views[name], "$", prefix))
		}
	}
	insertAndCompare := func(from, to int, fraction string) {
		for _, prefix := range []string{"a_", "b_"} {
			n.SQL(`INSERT INTO %sev SELECT g %% 7, nullif(g * 37 %% 101 - 50, 3) + %s, g * 13 %% 89 - 60 + %[2]s, DATE '2026-01-01' + (g %% 50)::int, g,
				TIMESTAMPTZ '2026-01-01 00:00Z' + (g + g / 70 * 30) * INTERVAL '1 minute' FROM generate_series(%d, %d) g`, prefix, fraction, from, to)
		}
		for _, name := range names {
			n.Await(fmt.Sprintf("SELECT count(*) > 0 FROM a_%s", name), "[[t]]")
			if from > 0 {
				n.Await(fmt.Sprintf("(SELECT * FROM a_%s EXCEPT ALL SELECT * FROM b_%[1]s) UNION ALL (SELECT * FROM b_%[1]s EXCEPT ALL SELECT * FROM a_%[1]s)", name), "[]")
			}
		}
	}
	insertAndCompare(0, 250, "0")
	n.SQL("TRUNCATE a_ev")
	n.SQL("ALTER STREAM a_ev ALTER i TYPE NUMERIC; ALTER STREAM a_ev ALTER f TYPE DOUBLE PRECISION, ALTER d TYPE TIMESTAMP, ALTER label TYPE TEXT")
	insertAndCompare(251, 300, "0.25")
	n.Kill()
	n.Restart()
	insertAndCompare(301, 500, "0.5")

	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT, w BIGINT); CREATE MATERIALIZED VIEW by_key AS SELECT k, count(DISTINCT v) AS n, max(w) AS most FROM ev GROUP BY k, k > 0;
		INSERT INTO ev VALUES (1, 2, 3); SELECT * FROM by_key`)
	n.SQL("TRUNCATE ev")
	for _, change := range []string{"k TYPE NUMERIC", "v TYPE NUMERIC", "w TYPE TEXT"} {
		expectError(t, n, "ALTER STREAM ev ALTER "+change, "2BP01", `"by_key" cannot keep its state`)
	}
	n.Expect("SELECT * FROM by_key", "[[1 1 3]]")
}

func TestChangeIdleAndMaxBehind(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const windows = "SELECT count(*) AS n FROM TUMBLE(ev, at, INTERVAL '1 minute') GROUP BY window_start"
	n.SQL(`CREATE STREAM ev (k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (key = 'k', idle = '1 day');
		CREATE MATERIALIZED VIEW closed WITH (emit = 'final') AS %s; CREATE MATERIALIZED VIEW running AS %[1]s;
		INSERT INTO ev VALUES (1, '2026-01-01 00:00Z'), (1, '2026-01-01 00:05Z')`, windows)
	n.Expect("SELECT count(*) FROM closed", "[[0]]") // the other partition holds the watermark back
	n.SQL("ALTER STREAM ev SET (idle = '1 second')")
	n.Await("SELECT count(*) FROM closed", "[[1]]")
	n.SQL("ALTER STREAM ev SET (max_behind = '1 hour')")
	n.Await("SELECT count(*) FROM closed", "[[2]]")
	n.SQL("ALTER STREAM ev SET (max_behind = 'none'); INSERT INTO ev VALUES (1, '2026-01-01 00:06Z')") // the watermark does not go back
	expectLines(t, n, "SHOW CREATE STREAM ev", "idle = '00:00:01'")
	n.SQL("CREATE MATERIALIZED VIEW later AS " + windows)
	for _, from := range []string{"closed", "running", "later", "(" + windows + ") q"} {
		n.Await("SELECT sum(n) FROM "+from, "[[2]]")
	}
}
