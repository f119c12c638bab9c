package replace

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	allowLoss    = " WITH (allow_data_loss = true) "
	leftOut      = "rows or values that its new query may leave out"
	canContinue  = "use ALTER MATERIALIZED VIEW ... CONTINUE AS"
	hourlyStream = "CREATE STREAM e (x BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1)"
	hourlySums   = "AS SELECT window_start, sum(x) AS s%s FROM TUMBLE(e, at, INTERVAL '1 hour') GROUP BY window_start %s"
)

// expectLoss checks that EXPLAIN reports a loss, and that the statement is refused for it. It returns the message.
func expectLoss(t *testing.T, n *process.Node, statement, what string) string {
	t.Helper()
	if !strings.Contains(statement, " ALERT ") {
		expectLines(t, n, "EXPLAIN "+statement, what)
	}
	_, err := n.Try(statement)
	for _, text := range []string{what, "CONTINUE AS", "WITH (allow_data_loss = true)"} {
		if process.SQLState(err) != "55000" || !strings.Contains(err.Error(), text) {
			t.Fatalf("%s\nwant 55000 with %q, got %v", statement, text, err)
		}
	}
	return err.Error()
}

func TestContinueKeepsEqualAggregatesApart(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const before = "sum(gross) AS total, sum(gross) FILTER (WHERE net > 50) AS large, count(net) AS n, count(net) FILTER (WHERE net > 50) AS m, avg(net) AS mean"
	const after = "sum(gross) AS total, sum(gross) AS large, count(net) AS n, count(net) AS m, avg(gross) AS mean"
	n.SQL(`CREATE STREAM sales (shop TEXT, gross BIGINT, net BIGINT); CREATE MATERIALIZED VIEW v AS SELECT shop, %s FROM sales GROUP BY shop;
		INSERT INTO sales VALUES ('a', 100, 80), ('a', 10, 8)`, before)
	const rows = "SELECT total, large, n, m, mean::int FROM v"
	n.SQL("ALTER MATERIALIZED VIEW v CONTINUE AS SELECT shop, %s FROM sales GROUP BY shop", after)
	n.Expect(rows, "[[110 100 2 1 44]]")
	n.Expect("INSERT INTO sales VALUES ('a', 2, 0); "+rows, "[[112 102 3 2 30]]")

	// Later plans of the same text keep them apart too.
	n.SQL("ALTER MATERIALIZED VIEW v RENAME shop TO store")
	replaceView(n, "v", "AS SELECT shop, sum(gross) * 2 AS twice, count(net) AS m, count(net) AS n, sum(gross) AS large, sum(gross) AS total, avg(gross) AS mean FROM sales GROUP BY shop")
	n.Kill()
	n.Restart()
	n.Await("INSERT INTO sales VALUES ('b', 0, 0); "+rows+" WHERE shop = 'a' AND twice = 224", "[[112 102 3 2 30]]")
	expectError(t, n, "ALTER MATERIALIZED VIEW v CONTINUE AS SELECT shop, count(net) AS total, count(net) AS n FROM sales GROUP BY shop", "0A000", "another aggregate")
}

func TestHavingKeepsClosedWindows(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(hourlyStream+"; CREATE MATERIALIZED VIEW hourly "+hourlySums, "", "")
	n.SQL("INSERT INTO e VALUES (1, '2026-03-01 08:00Z'), (5, '2026-03-01 10:00Z'), (2, '2026-03-01 12:15Z'); SELECT * FROM hourly")
	n.SQL("TRUNCATE e")
	const rows, continued = "SELECT s FROM hourly ORDER BY window_start", "ALTER MATERIALIZED VIEW hourly CONTINUE " + hourlySums
	expectLoss(t, n, fmt.Sprintf(continued, "", "HAVING count(*) > 1"), leftOut)
	expectLoss(t, n, fmt.Sprintf(continued, "", "HAVING max(x) > 0"), "a condition uses a new aggregate")
	n.SQL(continued, "", "HAVING count(*) > 0")
	n.Expect("INSERT INTO e VALUES (3, '2026-03-01 12:20Z'), (7, '2026-03-01 15:00Z'); "+rows, "[[1] [5] [5] [7]]")
	n.SQL(continued, "", "")

	mistyped := fmt.Sprintf(hourlySums, "", "HAVING sum(x) > 1000")
	if message := expectLoss(t, n, "CREATE OR REPLACE MATERIALIZED VIEW hourly "+mistyped, leftOut); strings.Contains(message, canContinue) {
		t.Errorf("the remedy would lose the same rows: %s", message)
	}
	expectLoss(t, n, "ALTER MATERIALIZED VIEW hourly CONTINUE "+mistyped, leftOut)
	for _, statement := range []string{"CREATE OR REPLACE MATERIALIZED VIEW hourly" + allowLoss + mistyped, "ALTER MATERIALIZED VIEW hourly CONTINUE " + mistyped + allowLoss} {
		if got := warnings(t, n, statement+"; ALTER MATERIALIZED VIEW hourly WAIT FOR REPLACEMENT"); !strings.Contains(got, leftOut) {
			t.Errorf("%s warns of %q", statement, got)
		}
		n.Expect(rows, "[]")
		if text := fmt.Sprint(n.SQL("SHOW CREATE MATERIALIZED VIEW hourly")); strings.Contains(text, "allow_data_loss") {
			t.Errorf("the permission is stored: %s", text)
		}
		n.SQL("ALTER MATERIALIZED VIEW hourly REVERT")
		n.Expect(rows, "[[1] [5] [5] [7]]")
	}
	replaceView(n, "hourly", fmt.Sprintf(hourlySums, "", "UNION ALL SELECT TIMESTAMPTZ '2026-04-01Z', 9"))
	n.Expect(rows, "[[1] [5] [5] [7] [9]]")
}

// Each change discards rows or values that the new view does not store in any other way.
func TestDiscardedResultsNeedPermission(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT); CREATE STREAM other (k BIGINT, v BIGINT);
		CREATE MATERIALIZED VIEW listed AS SELECT k, v FROM ev; CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total, max(v) AS most FROM ev GROUP BY k;
		CREATE ALERT large AS SELECT k FROM ev GROUP BY k HAVING sum(v) > 1; INSERT INTO ev VALUES (1, 2), (2, 3); SELECT * FROM listed, sums, large`)
	n.SQL("TRUNCATE ev")
	const replace, removed = "CREATE OR REPLACE MATERIALIZED VIEW ", `removed rows of "ev"`
	for statement, what := range map[string]string{
		replace + "listed AS SELECT k, v FROM ev WHERE v > 2":                                               leftOut,
		replace + "listed AS SELECT k, v FROM other":                                                        removed,
		replace + "listed AS SELECT k, v / 2 AS v FROM ev":                                                  `column "v"`,
		replace + "listed WITH (allow_data_loss = false) AS SELECT k FROM ev":                               `column "v"`,
		replace + "sums AS SELECT k, sum(v) AS total FROM ev GROUP BY k":                                    `column "most"`,
		replace + "sums AS SELECT k, sum(v) AS total, max(v) AS most FROM ev GROUP BY k HAVING k > 1":       leftOut,
		"ALTER MATERIALIZED VIEW listed CONTINUE AS SELECT k, v AS value FROM ev":                           `column "v"`,
		"ALTER MATERIALIZED VIEW sums CONTINUE AS SELECT k, sum(v) AS total FROM ev WHERE v > 0 GROUP BY k": `column "most"`,
		"ALTER MATERIALIZED VIEW sums SET (state_ttl = '1 day')":                                            removed,
		"ALTER MATERIALIZED VIEW sums REBUILD":                                                              removed,
		"CREATE OR REPLACE ALERT large AS SELECT k FROM ev WHERE v > 0 GROUP BY k HAVING sum(v) > 1":        removed,
	} {
		expectLoss(t, n, statement, what)
	}
	expectError(t, n, replace+"sums WITH (partitions = 1) AS SELECT k, sum(v) AS total, max(v) AS most FROM ev GROUP BY k", "55000", "number of partitions changes")
	n.SQL("CREATE OR REPLACE ALERT large WITH (severity = 'critical') AS SELECT k FROM ev GROUP BY k HAVING sum(v) > 1")
	n.Expect("SELECT (SELECT sum(v) FROM listed), (SELECT sum(most) FROM sums), (SELECT count(*) FROM large)", "[[5 5 2]]")

	for _, statement := range []string{
		"ALTER MATERIALIZED VIEW sums REBUILD" + allowLoss,
		"ALTER MATERIALIZED VIEW sums SET (state_ttl = '1 day')" + allowLoss,
		"ALTER MATERIALIZED VIEW sums RECOMPUTE WHERE k > 0" + allowLoss,
		replace + "sums WITH (partitions = 1, allow_data_loss = true, history = '1 hour') AS SELECT k, sum(v) AS total FROM ev GROUP BY k",
		replace + "sums WITH (allow_data_loss = true, history = '1 hour') AS SELECT k, min(v) AS least FROM ev GROUP BY k",
	} {
		n.Expect(statement+"; ALTER MATERIALIZED VIEW sums WAIT FOR REPLACEMENT; SELECT * FROM sums", "[]")
		n.Expect("ALTER MATERIALIZED VIEW sums REVERT; SELECT * FROM sums ORDER BY k", "[[1 2 2] [2 3 3]]")
	}
	n.SQL("CREATE OR REPLACE ALERT large" + allowLoss + "AS SELECT k FROM ev WHERE v > 0 GROUP BY k HAVING sum(v) > 1")
	n.Await("SELECT count(*) FROM large", "[[0]]")
	expectError(t, n, "ALTER MATERIALIZED VIEW sums REBUILD WITH (allow_data_loss = maybe)", "22023", "allow_data_loss")
}

func TestRecomputeAfterContinue(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM pay (k TEXT, x BIGINT); CREATE STREAM later (k TEXT, x BIGINT);
		CREATE MATERIALIZED VIEW v AS SELECT k, sum(x) AS total FROM pay WHERE x > 0 GROUP BY k;
		CREATE MATERIALIZED VIEW moved AS SELECT k, sum(x) AS total FROM pay GROUP BY k;
		CREATE MATERIALIZED VIEW complete AS SELECT k, sum(x) AS total FROM later WHERE x > 0 GROUP BY k;
		INSERT INTO pay VALUES ('a', 1000); INSERT INTO later VALUES ('a', -5), ('a', 1); SELECT * FROM v, moved, complete`)
	n.SQL("TRUNCATE pay")
	n.SQL("INSERT INTO pay VALUES ('a', -1), ('a', -2)")
	for view, input := range map[string]string{"v": "pay", "moved": "later", "complete": "later"} {
		n.SQL("ALTER MATERIALIZED VIEW %s CONTINUE AS SELECT k, sum(x) AS total FROM %s GROUP BY k", view, input)
	}
	expectLoss(t, n, "ALTER MATERIALIZED VIEW v RECOMPUTE WHERE k = 'a'", `removed rows of "pay"`)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW moved RECOMPUTE WHERE k = 'a'", "its earlier definition")
	expectLoss(t, n, "ALTER MATERIALIZED VIEW moved REBUILD", "its earlier definition")
	n.SQL("ALTER MATERIALIZED VIEW complete RECOMPUTE WHERE k = 'a'")
	n.Expect("SELECT v.total, moved.total, complete.total FROM v, moved, complete", "[[1000 997 -4]]")
}

func TestTemporalJoinResultsAreKept(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const join, versions = " FROM orders o JOIN best FOR SYSTEM_TIME AS OF o._time b ON b.cur = o.cur", `past versions of rows that it has joined with "orders"`
	n.SQL(`CREATE STREAM quotes (cur TEXT, rate INT); CREATE STREAM orders (id INT, cur TEXT);
		CREATE MATERIALIZED VIEW best AS SELECT cur, max(rate) AS rate FROM quotes GROUP BY cur; INSERT INTO quotes VALUES ('x', 10);
		CREATE MATERIALIZED VIEW priced AS SELECT id%s; CREATE MATERIALIZED VIEW summed AS SELECT id, sum(rate) AS rate%[1]s GROUP BY id`, join)
	replaceView(n, "priced", "AS SELECT id, rate"+join) // it has joined nothing yet
	const rates = "SELECT p.rate, s.rate FROM priced p, summed s"
	n.Await("INSERT INTO orders VALUES (1, 'x'); SELECT 1", "[[1]]")
	n.Await(rates, "[[10 10]]")
	n.SQL("INSERT INTO quotes VALUES ('x', 20); SELECT * FROM best")
	expectLoss(t, n, "CREATE OR REPLACE MATERIALIZED VIEW best AS SELECT cur, max(rate) AS rate FROM quotes WHERE rate > 0 GROUP BY cur", versions)
	n.SQL("TRUNCATE quotes")
	n.SQL("INSERT INTO quotes VALUES ('y', 5)")
	expectLoss(t, n, "ALTER MATERIALIZED VIEW best RECOMPUTE WHERE cur = 'y'", versions)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW summed SET (state_ttl = '30 days')", versions)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW summed RECOMPUTE WHERE id = 1", versions)

	const wider = "AS SELECT id, rate, o.cur" + join
	if message := expectLoss(t, n, "CREATE OR REPLACE MATERIALIZED VIEW priced "+wider, versions); !strings.Contains(message, canContinue) {
		t.Errorf("CONTINUE AS is not suggested: %s", message)
	}
	n.Expect(rates, "[[10 10]]")
	replaceView(n, "priced", allowLoss+wider)
	n.Expect(rates, "[[20 10]]")
	n.SQL("ALTER MATERIALIZED VIEW priced REVERT")
	n.SQL("TRUNCATE orders")
	n.SQL("ALTER MATERIALIZED VIEW priced CONTINUE " + wider)
	n.SQL("ALTER MATERIALIZED VIEW priced CONTINUE AS SELECT id, rate, o.cur, b.cur AS quoted" + join)
	n.Expect(rates, "[[10 10]]")
	n.Expect("INSERT INTO orders VALUES (2, 'x'); SELECT rate, quoted FROM priced WHERE id = 2", "[[20 x]]")
}

func TestLaterChangesKeepRecomputedRows(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(hourlyStream+"; CREATE MATERIALIZED VIEW hourly WITH (partitions = 1) "+hourlySums, "", "")
	n.SQL("INSERT INTO e VALUES (1, '2026-03-01 10:00Z'), (2, '2026-03-01 12:15Z'), (4, '2026-03-01 10:30Z'), (8, '2026-03-01 09:30Z')")
	n.SQL("ALTER MATERIALIZED VIEW hourly RECOMPUTE WHERE window_start <= '2026-03-01 10:00Z'")
	replaceView(n, "hourly", fmt.Sprintf(hourlySums, ", sum(x) * 2 AS twice", ""))
	n.Expect("SELECT s, twice FROM hourly ORDER BY window_start", "[[8 16] [5 10] [2 4]]")
	n.SQL("ALTER MATERIALIZED VIEW hourly SET (partitions = 2)")
	expectLoss(t, n, "ALTER MATERIALIZED VIEW hourly REBUILD", "late or removed records")
	n.Expect("SELECT s FROM hourly ORDER BY window_start", "[[8] [5] [2]]")
}

// A backfilled aggregate sees records that an earlier query has ignored, and must not add their groups.
func TestNewAggregateOfContinuedView(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM ev (k TEXT, x BIGINT); CREATE MATERIALIZED VIEW v AS SELECT k, sum(x) AS total FROM ev WHERE x > 0 GROUP BY k;
		INSERT INTO ev VALUES ('a', 5), ('a', -1), ('b', -2)`)
	n.SQL("ALTER MATERIALIZED VIEW v CONTINUE AS SELECT k, sum(x) AS total FROM ev GROUP BY k")
	replaceView(n, "v", "AS SELECT k, sum(x) AS total, min(x) AS least FROM ev GROUP BY k")
	n.Expect("SELECT * FROM v ORDER BY k", "[[a 5 -1]]")
	n.Expect("INSERT INTO ev VALUES ('b', 1); SELECT k, total FROM v ORDER BY k", "[[a 5] [b 1]]")
}

func TestChangesDoNotAdoptOtherDefinitions(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM pay (k TEXT, x INT); CREATE VIEW good AS SELECT k, x FROM pay WHERE x > 0;
		CREATE MATERIALIZED VIEW v AS SELECT k, sum(x) AS s FROM good GROUP BY k;
		CREATE MATERIALIZED VIEW w WITH (retention = '1 day') AS SELECT k, x FROM good;
		CREATE MATERIALIZED VIEW base AS SELECT k, x FROM pay; CREATE VIEW shown AS SELECT k, x FROM base WHERE x > 0;
		CREATE MATERIALIZED VIEW above AS SELECT sum(x) AS s FROM shown; INSERT INTO pay VALUES ('a', 1), ('a', 100)`)
	n.SQL("CREATE OR REPLACE VIEW good AS SELECT k, x FROM pay WHERE x > 50; CREATE OR REPLACE VIEW shown AS SELECT k, x FROM base WHERE x > 50")
	const earlier, rows = "earlier definition of a plain view", "SELECT v.s, (SELECT count(*) FROM w), above.s FROM v, above"
	expectLoss(t, n, "ALTER MATERIALIZED VIEW v RENAME COLUMN s TO total", earlier)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW base RENAME COLUMN k TO key", earlier)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW base RECOMPUTE WHERE k = 'a'", earlier)
	expectError(t, n, "ALTER STREAM pay ALTER x TYPE NUMERIC", "2BP01", earlier)
	n.SQL("TRUNCATE pay")
	const longer = "ALTER MATERIALIZED VIEW w SET (retention = '2 days')"
	expectLoss(t, n, longer, earlier)
	n.Expect(rows, "[[101 2 101]]")

	n.Expect(longer+allowLoss+"; SELECT x FROM w", "[[100]]")
	n.SQL("ALTER MATERIALIZED VIEW w REVERT")
	n.SQL("ALTER MATERIALIZED VIEW w CONTINUE AS SELECT k, x FROM good; " + longer)
	n.Expect(rows, "[[101 2 101]]")
}

func TestRevertAfterColumnChanges(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	for i, c := range []struct{ change, warning, later string }{
		{"ALTER x TYPE NUMERIC", "kept for REVERT", "5.5"},
		{"ALTER x TYPE BIGINT", "", "5000000000"},
		{"RENAME x TO y", "REVERT can no longer", ""},
	} {
		names := strings.NewReplacer("$s", fmt.Sprint("pay", i), "$v", fmt.Sprint("v", i), "$a", fmt.Sprint("above", i))
		run := func(statements string) string { return warnings(t, n, names.Replace(statements)) }
		run(`CREATE STREAM $s (k INT, x INT); CREATE MATERIALIZED VIEW $v AS SELECT k, max(x) AS top FROM $s GROUP BY k;
			CREATE MATERIALIZED VIEW $a AS SELECT max(top) AS top FROM $v; INSERT INTO $s VALUES (1, 5); SELECT * FROM $a`)
		run("TRUNCATE $s")
		run("CREATE OR REPLACE MATERIALIZED VIEW $v" + allowLoss + "AS SELECT k, max(x) AS top FROM $s WHERE x > 100 GROUP BY k; ALTER MATERIALIZED VIEW $v WAIT FOR REPLACEMENT")
		if got := run("ALTER STREAM $s " + c.change); !strings.Contains(got, c.warning) || c.warning == "" && got != "" {
			t.Errorf("%s warns of %q", c.change, got)
		}
		if c.later != "" {
			n.Expect(names.Replace("ALTER MATERIALIZED VIEW $v REVERT; SELECT * FROM $v, $a"), "[[1 5 5]]")
			n.Expect(names.Replace("INSERT INTO $s VALUES (1, "+c.later+"); SELECT * FROM $v, $a"), fmt.Sprintf("[[1 %s %[1]s]]", c.later))
		}
	}
}

func TestContinueAppliesHavingToKeys(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL("CREATE STREAM visits (shop TEXT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1)")
	const counts = "SELECT shop, count(*) AS n FROM visits GROUP BY shop"
	const windows = "SELECT shop, window_start, count(*) AS n FROM TUMBLE(visits, at, INTERVAL '1 hour') GROUP BY shop, window_start"
	queries := [][2]string{
		{counts, counts + " HAVING shop <> 'test'"},
		{counts, "SELECT * FROM (" + counts + ") g WHERE shop <> 'test'"},
		{windows, windows + " HAVING shop <> 'test'"},
	}
	for i, q := range queries {
		n.SQL("CREATE MATERIALIZED VIEW v%d AS %s", i, q[0])
	}
	n.SQL("CREATE MATERIALIZED VIEW filtered AS %s; INSERT INTO visits VALUES ('a', '2026-03-01 10:00Z'), ('test', '2026-03-01 10:00Z')", counts)
	for i, q := range queries {
		n.Expect(fmt.Sprintf("ALTER MATERIALIZED VIEW v%d CONTINUE AS %s; SELECT shop, n FROM v%[1]d", i, q[1]), "[[a 1]]")
	}
	n.SQL("ALTER MATERIALIZED VIEW filtered CONTINUE AS SELECT shop, count(*) AS n FROM visits WHERE shop <> 'test' GROUP BY shop")
	n.SQL("INSERT INTO visits VALUES ('test', '2026-03-01 10:00Z'); SELECT * FROM v0, filtered")
	n.SQL("TRUNCATE visits")
	n.Expect("SELECT * FROM filtered ORDER BY 1", "[[a 1] [test 1]]") // WHERE applies only to later input
	n.Expect("ALTER MATERIALIZED VIEW v0 CONTINUE AS "+counts+"; SELECT * FROM v0 ORDER BY 1", "[[a 1] [test 2]]")
	n.Expect("ALTER MATERIALIZED VIEW v1 RENAME n TO visits; SELECT * FROM v1", "[[a 1]]")
}

func TestRenameColumnInAnotherSchema(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL("CREATE SCHEMA s; CREATE TABLE s.u (id INT PRIMARY KEY, k INT, y INT); CREATE STREAM b (k INT); INSERT INTO s.u VALUES (1, 2, 3)")
	queries := []string{
		"SELECT k, y FROM s.u JOIN b USING (k)",
		"SELECT k, s.u.y FROM b JOIN s.u USING (k)",
		"SELECT k, u.y FROM s.u u NATURAL JOIN b",
		"SELECT k, y FROM b JOIN u USING (k)",
	}
	for i, query := range queries {
		n.SQL("SET search_path = public, s; CREATE MATERIALIZED VIEW v%d AS %s; CREATE VIEW plain%[1]d AS %[2]s", i, query)
	}
	n.SQL("ALTER TABLE s.u RENAME COLUMN k TO kk; INSERT INTO b VALUES (2)")
	for i := range queries {
		n.Await(fmt.Sprintf("SELECT * FROM v%d, plain%[1]d", i), "[[2 3 2 3]]")
	}
}

// The partition of a key depends on its text, which these conversions change.
func TestConversionsThatWouldMoveKeys(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM days (d DATE, x NUMERIC); CREATE MATERIALIZED VIEW v AS SELECT d, count(*) AS n FROM days GROUP BY d;
		CREATE MATERIALIZED VIEW w AS SELECT x, count(*) AS n FROM days GROUP BY x; INSERT INTO days VALUES ('2026-01-01', 1.5); SELECT * FROM v, w`)
	n.SQL("TRUNCATE days")
	expectError(t, n, "ALTER STREAM days ALTER COLUMN d TYPE TIMESTAMP", "2BP01", `"v" cannot keep its state`)
	expectError(t, n, "ALTER STREAM days ALTER COLUMN x TYPE TEXT", "2BP01", `"w" cannot keep its state`)
	n.Expect("SELECT * FROM v, w", "[[2026-01-01 1 1.5 1]]")
}

func TestProjectReportsEveryLoss(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	project := func(having string) string {
		return fmt.Sprintf(" PROJECT (FILE 'a.sql' AS $$ %s; CREATE MATERIALIZED VIEW hourly "+hourlySums+" $$)", hourlyStream, "", having)
	}
	n.SQL("APPLY" + project(""))
	n.SQL("INSERT INTO e VALUES (1, '2026-03-01 10:00Z'), (2, '2026-03-01 12:15Z'), (4, '2026-03-01 10:30Z')")
	n.SQL("ALTER MATERIALIZED VIEW hourly RECOMPUTE WHERE window_start = '2026-03-01 10:00Z'")
	mistyped := project("HAVING sum(x) > 1000")
	expectLines(t, n, "PLAN"+mistyped, leftOut)
	expectError(t, n, "APPLY"+mistyped, "55000", "allow_data_loss = 'hourly'")
	n.SQL("APPLY" + mistyped + " WITH (allow_data_loss = 'hourly')")
	n.Expect("ALTER MATERIALIZED VIEW hourly REVERT; SELECT s FROM hourly ORDER BY window_start", "[[5] [2]]")
}

func TestEndOfRevertIsReported(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL(`CREATE STREAM a (x INT); CREATE STREAM b (x INT); CREATE MATERIALIZED VIEW copied AS SELECT x FROM b;
		CREATE MATERIALIZED VIEW v AS SELECT x FROM a UNION ALL SELECT x FROM copied; INSERT INTO a VALUES (1); SELECT * FROM v`)
	n.SQL("TRUNCATE a")
	replaceView(n, "v", allowLoss+"AS SELECT x FROM b")
	for _, statement := range []string{"CREATE OR REPLACE MATERIALIZED VIEW copied AS SELECT x FROM b WHERE x > 0", "DROP STREAM a"} {
		if got := warnings(t, n, statement); !strings.Contains(got, `version of "v" that is kept for REVERT`) {
			t.Errorf("%s warns of %q", statement, got)
		}
	}
}

// The first change of each view hides a result but still stores it, which needs no permission. Later ones must not discard it.
func TestHiddenResultsAreKept(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const grouped, hidden = " FROM ev GROUP BY k", "stores but does not show"
	n.SQL(`CREATE STREAM ev (k BIGINT, v BIGINT);
		CREATE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total, max(v) AS most%s; CREATE MATERIALIZED VIEW keyed AS SELECT k, sum(v) AS total%[1]s;
		INSERT INTO ev VALUES (1, 2), (1, 3), (2, 7); SELECT * FROM sums, keyed`, grouped)
	n.SQL("TRUNCATE ev")

	replaceView(n, "sums", "AS SELECT k, sum(v) AS total"+grouped+" HAVING max(v) > 5")
	n.Expect("SELECT * FROM sums", "[[2 7]]")
	expectLoss(t, n, "CREATE OR REPLACE MATERIALIZED VIEW sums AS SELECT k, sum(v) AS total"+grouped, hidden)
	expectLoss(t, n, "ALTER MATERIALIZED VIEW sums CONTINUE AS SELECT k, sum(v) AS total"+grouped, hidden)
	replaceView(n, "sums", allowLoss+"AS SELECT k, sum(v) AS total"+grouped)
	n.SQL("ALTER MATERIALIZED VIEW sums REVERT")
	replaceView(n, "sums", "AS SELECT k, sum(v) AS total, max(v) AS most"+grouped+" HAVING count(*) > 1")
	replaceView(n, "sums", "AS SELECT k, sum(v) AS total, max(v) AS most"+grouped)
	n.Expect("SELECT * FROM sums ORDER BY k", "[[1 5 3] [2 7 7]]")

	// Later plans must not move a condition on the keys below the grouping, which would discard the groups that it hides.
	n.SQL("ALTER MATERIALIZED VIEW keyed CONTINUE AS SELECT k, sum(v) AS total" + grouped + " HAVING k > 1")
	replaceView(n, "keyed", "AS SELECT k, sum(v) AS total, count(*) AS n"+grouped+" HAVING k > 1")
	n.Expect("ALTER MATERIALIZED VIEW keyed RENAME n TO records; SELECT * FROM keyed", "[[2 7 1]]")
	n.SQL("ALTER MATERIALIZED VIEW keyed CONTINUE AS SELECT k, sum(v) AS total" + grouped)
	n.Expect("SELECT * FROM keyed ORDER BY k", "[[1 5] [2 7]]")
}
