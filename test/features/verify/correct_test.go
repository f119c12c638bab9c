package verify

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	timed = "CREATE STREAM $s (k TEXT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '5 seconds') WITH (partitions = 1)"
	// The second record of a is late for windows of a minute.
	records  = "INSERT INTO $s VALUES ('a', 1, '2026-01-01 10:00:10'), ('b', 2, '2026-01-01 10:05:00'), ('a', 0, '2026-01-01 10:00:20'), ('b', 4, '2026-01-01 10:09:00')"
	later    = "INSERT INTO $s VALUES ('a', 5, '2026-01-01 10:09:30'), ('c', 6, '2026-01-01 10:20:00'), ('a', 7, '2026-01-01 10:02:00'), ('c', 8, '2026-01-01 10:30:00')"
	minutes  = "SELECT k, window_start, sum(n) AS total FROM TUMBLE($s, at, INTERVAL '1 minute') GROUP BY k, window_start, window_end"
	caughtUp = "SELECT count(*) FROM $v"
	// awaitEmpty is repeated until it returns no rows.
	awaitEmpty = "SELECT * FROM $u"
	table      = "CREATE TABLE $t (k TEXT PRIMARY KEY, n BIGINT)"
)

// Each case makes a correct view differ from its plain query. Names that begin with $ are private to the case.
var correctViews = []struct {
	name         string
	steps        []string
	where        string
	want, reason string
}{
	{"failing expressions", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, count(8 / n) AS c, sum(n * 4611686018427387904) AS big FROM $s GROUP BY k", records}, "", "rows=2", ""},
	{"failing JavaScript", []string{timed, "CREATE FUNCTION $f(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS 'if (n == 0) throw new Error(); return n'",
		"CREATE MATERIALIZED VIEW $v AS SELECT k, $f(n) AS n FROM $s", records}, "", "rows=4", ""},
	{"equal keys", []string{"CREATE STREAM $s (k NUMERIC, f DOUBLE PRECISION)", "CREATE MATERIALIZED VIEW $v AS SELECT k, k::text AS form, sum(f) AS f, string_agg(f::text, ',') AS list FROM $s GROUP BY k",
		"INSERT INTO $s VALUES (1.50, 1e100)", "INSERT INTO $s VALUES (1.5, 0.1)", "INSERT INTO $s VALUES (1.500, -1e100)"}, "k = 1.5", "rows=1", ""},
	{"now", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k FROM $s WHERE at > now() - INTERVAL '1 second'", "INSERT INTO $s VALUES ('a', 1, now()), ('b', 1, now() + INTERVAL '1 hour')"}, "", "rows=1", ""},
	{"series", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT d, n FROM generate_series(TIMESTAMPTZ '2000-01-01', now(), INTERVAL '100 years') AS g (d) LEFT JOIN $s ON at = d"}, "", "rows=1", ""},
	{"start now", []string{timed, records, "CREATE MATERIALIZED VIEW $v WITH (start = 'now') AS " + minutes, later}, "", "rows=3", ""},
	{"late records", []string{timed, "CREATE MATERIALIZED VIEW $v AS " + minutes, records}, "", "rows=3", ""},
	{"one window", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT window_end, count(*) FROM HOP($s, at, INTERVAL '1 minute', INTERVAL '5 minutes') GROUP BY window_start, window_end", records},
		"window_end = '2026-01-01 10:10'", "rows=1", ""},
	{"condition like an interval join", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT x.at AS a, y.at AS b FROM $s x JOIN $s y ON x.k = y.k", records}, "a = b", "rows=4", ""},
	{"final windows", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (emit = 'final') AS " + minutes, records}, "", "rows=2 unchecked=1", "waits for the watermark"},
	{"final hopping windows", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (emit = 'final') AS SELECT window_end, count(*) FROM HOP($s, at, INTERVAL '1 minute', INTERVAL '2 minutes') GROUP BY window_start, window_end",
		records}, "", "rows=4 unchecked=2", "waits for the watermark"},
	{"final window functions", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (emit = 'final') AS SELECT at, lag(n) OVER (PARTITION BY k ORDER BY at) FROM $s", records}, "", "rows=2 unchecked=1", "waits for the watermark"},
	{"pattern", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT * FROM $s MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES last(x.n) AS n PATTERN (x+) DEFINE x AS n > 0)", records}, "", "unchecked=2", "waits for the watermark"},
	{"retention", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (retention = '1 second') AS SELECT k FROM $s", records}, "", "unchecked=4", "retention may have removed"},
	{"retention of windows", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (retention = '1 second') AS " + minutes, records}, "", "rows=1 unchecked=2", "retention may have removed"},
	{"input with retention", []string{timed, "CREATE MATERIALIZED VIEW $u WITH (retention = '1 second') AS " + minutes,
		"CREATE MATERIALIZED VIEW $v AS SELECT window_start, max(total) FROM $u GROUP BY 1", records}, "", "rows=1 unchecked=2", "removed by its retention"},
	{"state_ttl", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (state_ttl = '1 second') AS SELECT k, count(*) FROM $s GROUP BY k", records}, "", "", "state_ttl"},
	{"state_ttl that has not passed", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (state_ttl = '1 day') AS SELECT k, count(*) FROM $s GROUP BY k", records}, "", "rows=2", ""},
	{"deduplication", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (state_ttl = '1 second') AS SELECT DISTINCT ON (k) k, n FROM $s ORDER BY k, _time, n",
		"CREATE MATERIALIZED VIEW $u WITH (state_ttl = '1 second') AS SELECT DISTINCT k FROM $s", records, awaitEmpty, later}, "", "rows=3 unchecked=1", "state_ttl"},
	{"join with state_ttl", []string{timed, "CREATE MATERIALIZED VIEW $v WITH (state_ttl = '1 second') AS SELECT x.n AS a, y.n AS b FROM $s x JOIN $s y USING (k) WHERE k = 'a'",
		"CREATE MATERIALIZED VIEW $u WITH (state_ttl = '1 second') AS SELECT DISTINCT k FROM $s", records, awaitEmpty, later}, "", "rows=8 unchecked=8", "state_ttl"},
	{"truncated windows", []string{timed, "CREATE MATERIALIZED VIEW $v AS " + minutes, records, caughtUp, "TRUNCATE $s", later}, "", "rows=2 unchecked=4", "TRUNCATE"},
	{"truncated days", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT date_trunc('minute', at), max(n) FROM $s GROUP BY 1", records, caughtUp, "TRUNCATE $s", later}, "", "rows=2 unchecked=4", "TRUNCATE"},
	{"truncated sessions", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT window_start, sum(n) FROM SESSION($s, at, INTERVAL '1 minute') GROUP BY window_start, window_end",
		records, caughtUp, "TRUNCATE $s", later}, "", "rows=2 unchecked=4", "TRUNCATE"},
	{"truncated filter", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT n FROM $s WHERE k = 'a'", records, caughtUp, "TRUNCATE $s", later}, "", "rows=2 unchecked=2", "TRUNCATE"},
	{"truncated groups with counts", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, count(*), max(n) FROM $s GROUP BY k", records, caughtUp, "TRUNCATE $s", later}, "", "rows=1 unchecked=2", "TRUNCATE"},
	{"truncated groups", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, max(n) FROM $s GROUP BY k", records, caughtUp, "TRUNCATE $s", later}, "", "unchecked=3", "TRUNCATE"},
	{"truncated anti join", []string{timed, table, "INSERT INTO $t VALUES ('a', 1), ('z', 1)", "CREATE MATERIALIZED VIEW $v AS SELECT k FROM $t WHERE NOT EXISTS (SELECT 1 FROM $s WHERE $s.k = $t.k)",
		records, caughtUp, "TRUNCATE $s"}, "", "unchecked=1", "TRUNCATE"},
	{"erased", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, max(n) FROM $s GROUP BY k", records, "ERASE FROM $s WHERE n = 4"}, "", "rows=2", ""},
	{"erased without a rebuild", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k FROM $s", "ALTER MATERIALIZED VIEW $v CONTINUE AS SELECT k FROM $s WHERE n > 0", records, "ERASE FROM $s WHERE n = 4"},
		"", "rows=2 unchecked=1", "erased"},
	{"temporal join", []string{timed, table, "INSERT INTO $t VALUES ('a', 1)", "CREATE MATERIALIZED VIEW $v AS SELECT t.n FROM $s s JOIN $t FOR SYSTEM_TIME AS OF s._time t ON t.k = s.k",
		caughtUp, records, "UPDATE $t SET n = 2"}, "", "unchecked=2", "temporal join"},
	{"continued", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, sum(n) AS n FROM $s GROUP BY k", records,
		"ALTER MATERIALIZED VIEW $v CONTINUE AS SELECT k, sum(n * 10) AS n FROM $s GROUP BY k", later}, "", "rows=1 unchecked=2", "earlier definition"},
	{"recomputed with late records", []string{timed, "CREATE MATERIALIZED VIEW $v AS " + minutes, records, later, "ALTER MATERIALIZED VIEW $v RECOMPUTE WHERE k = 'a'"}, "", "rows=6 unchecked=1", "late records"},
	{"replaced and reverted", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k, count(*) FROM $s GROUP BY k", records, caughtUp, "TRUNCATE $s",
		"CREATE OR REPLACE MATERIALIZED VIEW $v WITH (allow_data_loss = true) AS SELECT k, count(*) FROM $s WHERE n > 5 GROUP BY k", "ALTER MATERIALIZED VIEW $v WAIT FOR REPLACEMENT", later, "ALTER MATERIALIZED VIEW $v REVERT"}, "", "rows=1 unchecked=2", "TRUNCATE"},
	{"paused", []string{timed, "CREATE MATERIALIZED VIEW $v AS SELECT k FROM $s", records, caughtUp, "ALTER MATERIALIZED VIEW $v PAUSE"}, "", "unchecked=4", "paused"},
	{"redefined plain view", []string{timed, "CREATE VIEW $p AS SELECT k, n FROM $s", "CREATE MATERIALIZED VIEW $v AS SELECT k, max(n) FROM $p GROUP BY k", records,
		"CREATE OR REPLACE VIEW $p AS SELECT k, n FROM $s WHERE n < 4"}, "", "rows=1 unchecked=1", "keeps a plan"},
	{"redefined function", []string{timed, "CREATE FUNCTION $f(n BIGINT) RETURNS BIGINT LANGUAGE sql RETURN n + 1", "CREATE MATERIALIZED VIEW $v AS SELECT $f(n) FROM $s", records,
		"CREATE OR REPLACE FUNCTION $f(n BIGINT) RETURNS BIGINT LANGUAGE sql RETURN n + 100"}, "", "rows=4", ""},
	{"altered input", []string{"CREATE TABLE $t (k TEXT PRIMARY KEY, n INTEGER)", "CREATE MATERIALIZED VIEW $v AS SELECT * FROM $t", "INSERT INTO $t VALUES ('a', 1)", "ALTER TABLE $t ADD COLUMN more TEXT",
		"ALTER TABLE $t RENAME COLUMN n TO m", "ALTER TABLE $t ALTER COLUMN m TYPE BIGINT", "ALTER TABLE $t RENAME TO $u", "INSERT INTO $u VALUES ('b', 5000000000)"}, "", "rows=2", ""},
	{"approximate count", []string{table, "CREATE MATERIALIZED VIEW $v AS SELECT approx_count_distinct(n) FROM $t", "INSERT INTO $t SELECT i, i FROM generate_series(1, 30000) i"}, "", "unchecked=2", "approx_count_distinct"},
	{"changelog", []string{table, "INSERT INTO $t VALUES ('a', 1)", "CREATE MATERIALIZED VIEW $v AS WITH c AS CHANGELOG FROM $t SELECT k, n, changelog_op FROM c", "UPDATE $t SET n = 2", "DELETE FROM $t WHERE false",
		"INSERT INTO $t VALUES ('b', 1)"}, "k = 'b'", "rows=1", ""},
	{"alert on windows", []string{timed, "CREATE MATERIALIZED VIEW $u AS " + minutes, "CREATE ALERT $v AS SELECT k, total FROM $u WHERE total < 3", records}, "", "rows=1", ""},
	{"alert with keep", []string{table, "INSERT INTO $t VALUES ('a', 1), ('b', 1)", "CREATE ALERT $v WITH (keep = '1 hour') AS SELECT * FROM $t", caughtUp, "DELETE FROM $t WHERE k = 'a'"}, "", "rows=1 unchecked=1", "keep"},
}

var privateName = regexp.MustCompile(`\$[a-z]\b`)

func TestCorrectViewsAreNotReported(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	for i, c := range correctViews {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			own := func(text string) string {
				return privateName.ReplaceAllStringFunc(text, func(name string) string { return fmt.Sprint(name[1:], i) })
			}
			for _, step := range c.steps {
				if step == awaitEmpty {
					n.Await(own(step), "[]")
				} else if _, err := n.Try(own(step)); err != nil {
					t.Fatalf("%s: %v", own(step), err)
				}
			}
			view := "$v"
			if c.where != "" {
				view += " WHERE " + c.where
			}
			awaitReport(t, n, own(view), c.want, c.reason)
		})
	}
}

// The view breaks the ties of a join's rows by another column than the query does, because it joins in another order.
func TestTiesAreUnchecked(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE TABLE a (k BIGINT PRIMARY KEY, g BIGINT, x BIGINT); CREATE TABLE b (y BIGINT PRIMARY KEY, k BIGINT); CREATE TABLE c (z BIGINT PRIMARY KEY, k BIGINT)")
	n.SQL("INSERT INTO a SELECT i, i % 3, -i FROM generate_series(1, 3000) i; INSERT INTO b SELECT i, i FROM generate_series(1, 300) i; INSERT INTO c SELECT -i, i FROM generate_series(1, 30) i")
	n.SQL("CREATE MATERIALIZED VIEW v AS SELECT DISTINCT ON (g) g, x, y, z FROM b JOIN a USING (k) JOIN c USING (k) ORDER BY g")
	awaitReport(t, n, "v", "unchecked=6", "tied rows")
}

func TestSessionTimeZone(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM s (at TIMESTAMPTZ); CREATE MATERIALIZED VIEW v AS SELECT date_trunc('day', at) AS day, max(at)::text AS last FROM s GROUP BY 1")
	n.SQL("INSERT INTO s VALUES ('2026-01-01 23:00+00'), ('2026-01-02 01:00+00')")
	for where, want := range map[string]string{"": "[2 0 0 0]", "WHERE day = '2026-01-01 09:00'": "[1 0 0 0]"} {
		if got := fmt.Sprint(n.SQL("SET TimeZone = 'Asia/Tokyo'; VERIFY VIEW v %s", where)[0][:4]); got != want {
			t.Errorf("VERIFY VIEW v %s returns %s, want %s", where, got, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "2")
	n.SQL("CREATE STREAM s (k NUMERIC); CREATE VIEW p AS SELECT * FROM s; CREATE MATERIALIZED VIEW v AS SELECT DISTINCT k FROM s")
	for statement, want := range map[string]string{
		"s": "42809", "p": "42809", "w": "42P01", "v WHERE": "42601", "v k = 1": "42601", "v WHERE j = 1": "42703", "v WHERE k": "42804", "v WHERE count(*) > 1": "42803",
		"v WHERE k::text = '1.5'": "0A000", "v WHERE random() < 0.5": "0A000", "v WHERE k IN (SELECT k FROM s)": "0A000", "v WHERE true) UNION (SELECT 1": "42601",
	} {
		if _, err := n.Try("VERIFY VIEW " + statement); process.SQLState(err) != want {
			t.Errorf("VERIFY VIEW %s: %v, want SQLSTATE %s", statement, err, want)
		}
	}
}

// Records expire ten times a second while the views are verified.
func TestInputExpiresDuringVerification(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	n.SQL("CREATE STREAM s (k BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '10 seconds') WITH (retention = '3 seconds', max_ahead = '1 second')")
	n.SQL("CREATE MATERIALIZED VIEW windows AS SELECT window_start, sum(k) FROM TUMBLE(s, at, INTERVAL '100 milliseconds') GROUP BY window_start, window_end")
	n.SQL("CREATE MATERIALIZED VIEW groups AS SELECT k, count(*) FROM s GROUP BY k; CREATE MATERIALIZED VIEW copies AS SELECT * FROM s")
	rounds := 0
	process.Eventually(t, func() error {
		n.SQL("INSERT INTO s SELECT i, now() FROM generate_series(1, 20) i")
		for _, view := range []string{"groups", "copies", "windows"} {
			got, row := report(t, n, view)
			if row["repair"] != process.Null {
				t.Fatalf("%s: %v", view, row)
			}
			if view == "windows" && strings.Contains(got, "rows") && strings.Contains(row["unchecked_reason"], "retention") {
				rounds++
			}
		}
		if rounds < 10 {
			return fmt.Errorf("only %d reports had both checked and expired windows", rounds)
		}
		return nil
	})
}
