package replace

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

const (
	joined = " FROM $ev JOIN dim USING (k)"
	ranked = "(SELECT id, k, v, row_number() OVER (PARTITION BY k ORDER BY v DESC, id) AS n FROM $ev) r"
)

// awaitSameRows waits until a view has the rows of a query, of which there must be some.
func awaitSameRows(n *process.Node, view, query string) {
	n.Await(fmt.Sprintf("(SELECT * FROM %s EXCEPT ALL (%s)) UNION ALL ((%[2]s) EXCEPT ALL SELECT * FROM %[1]s) LIMIT 10", view, query), "[]")
	n.Expect(fmt.Sprintf("SELECT count(*) > 0 AND count(*) = (SELECT count(*) FROM (%s) q) FROM %s", query, view), "[[t]]")
}

// The oracle is the new query over a stream that keeps its records.
func TestReplacementReadsStoredInput(t *testing.T) {
	t.Parallel()
	const sums, byID = "SELECT name, sum(v) AS total" + joined + " GROUP BY name", " FROM (SELECT id, k, sum(v) AS v FROM $ev GROUP BY id, k) s JOIN dim USING (k)"
	cases := []struct {
		name, before, after string
		loses               bool
	}{
		{"aggregate", sums, "SELECT name, sum(v) AS total, max(v) AS most" + joined + " GROUP BY name", false},
		{"regrouped", sums, "SELECT city, sum(v) AS total" + joined + " GROUP BY city", false},
		{"filtered", sums, "SELECT name, sum(v) AS total" + joined + " WHERE v > 5 AND city <> 'c1' GROUP BY name", false},
		{"ungrouped", sums, "SELECT k, v, city" + joined, false},
		{"residual", "SELECT id, name" + joined + " WHERE v > size", "SELECT id, v, city" + joined, false},
		{"chain", "SELECT id, e.name" + joined + " JOIN dim e ON e.k = v", "SELECT id, e.city, dim.name" + joined + " JOIN dim e ON e.k = v", false},
		{"streams", "SELECT max(a.k + b.k) AS most FROM $ev a JOIN $ev b ON a.v = b.id", "SELECT a.k, b.k AS other FROM $ev a JOIN $ev b ON a.v = b.id", false},
		{"retracting", "SELECT name, sum(id + v) AS total" + byID + " GROUP BY name", "SELECT id, v, city" + byID, false},
		{"preserved", "SELECT name, sum(v) AS total FROM $ev FULL JOIN dim USING (k) GROUP BY name", "SELECT name, v FROM dim LEFT JOIN $ev USING (k)", false},
		{"hidden", "SELECT k, sum(v) AS total FROM " + ranked + " WHERE n <= 3 GROUP BY k", "SELECT id, v FROM " + ranked + " WHERE n <= 2", false},

		{"unstored", sums, "SELECT id, name" + joined, true},
		{"null_keys", sums, "SELECT v, name FROM $ev LEFT JOIN dim USING (k)", true},
		{"broadcast", sums, "SELECT name, v FROM dim LEFT JOIN $ev USING (k)", true}, // the stored records are not partitioned by k
		{"other_key", sums, "SELECT name, v FROM $ev JOIN dim ON dim.k = v", true},
		{"unfiltered", "SELECT v, name" + joined + " WHERE v > 5", "SELECT v, name" + joined, true},
		{"longer", "SELECT id FROM " + ranked + " WHERE n <= 2", "SELECT id FROM " + ranked + " WHERE n <= 3", true},
		{"runner_up", "SELECT id FROM " + ranked + " WHERE n <= 2", "SELECT id FROM " + strings.Replace(ranked, "$ev", "$ev WHERE v < 9", 1) + " WHERE n <= 2", true},
	}
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (id BIGINT, k BIGINT, v BIGINT); CREATE STREAM all_ev (id BIGINT, k BIGINT, v BIGINT);
		CREATE TABLE dim (k BIGINT PRIMARY KEY, name TEXT, city TEXT, size BIGINT); INSERT INTO dim SELECT g, 'n' || g, 'c' || g %% 3, g FROM generate_series(0, %d) g`, 8)
	over := func(prefix, query string) string { return strings.ReplaceAll(query, "$", prefix) }
	insert := func(from, to int) {
		for _, stream := range []string{"ev", "all_ev"} { // key 0 has a group of several segments
			n.SQL("INSERT INTO %s SELECT g, nullif(g %% 2 * (g %% 13), 5), nullif(g * 7 %% 23, 4) FROM generate_series(%d, %d) g", stream, from, to)
		}
	}
	for _, c := range cases {
		n.SQL("CREATE MATERIALIZED VIEW v_%s AS %s", c.name, over("", c.before))
	}
	insert(1, 5000)
	n.SQL("TRUNCATE ev")
	insert(5001, 5100)
	for _, c := range cases {
		explain := fmt.Sprintf("EXPLAIN CREATE OR REPLACE MATERIALIZED VIEW v_%s AS %s", c.name, over("", c.after))
		if c.loses {
			expectLines(t, n, explain, `lost: the results of the removed rows of "ev"`)
			continue
		}
		if slices.Contains([]string{"filtered", "preserved", "hidden"}, c.name) { // they store fewer rows than before
			expectLines(t, n, explain, "input of the ", "lost: the "+leftOut+"]")
			replaceView(n, "v_"+c.name, allowLoss+"AS "+over("", c.after))
			continue
		}
		expectLines(t, n, explain, "input of the ", "lost: nothing")
		replaceView(n, "v_"+c.name, "AS "+over("", c.after))
	}
	n.Kill()
	n.Restart()
	insert(4900, 5200)
	n.SQL("UPDATE dim SET name = 'other', city = 'c2' WHERE k < 2; DELETE FROM dim WHERE k = 3; INSERT INTO dim VALUES (10, 'new', 'c0', 1)")
	for _, c := range cases {
		if !c.loses {
			awaitSameRows(n, "v_"+c.name, over("all_", c.after))
		}
	}
}

// The oracle is each query over a stream that has always had the wider types, and keeps its records.
func TestConvertStoredColumn(t *testing.T) {
	t.Parallel()
	views := map[string]string{
		"by_name":  "SELECT name, sum(v * price) AS total, max(v / 2) AS half" + joined + " WHERE v > 1 GROUP BY name",
		"listed":   "SELECT id, v, price" + joined,
		"top":      "SELECT id, v FROM " + ranked + " WHERE n <= 2",
		"by_value": "SELECT v, count(*) AS n, count(DISTINCT id) AS ids FROM $ev GROUP BY v",
		"by_code":  "SELECT code, sum(v) AS total FROM $ev GROUP BY code",
		"by_small": "SELECT small, max(v) AS most FROM $ev GROUP BY small",
		"by_day":   "SELECT day, count(*) AS n FROM $ev GROUP BY day",
		"latest":   "SELECT DISTINCT ON (code) code, v FROM $ev ORDER BY code, id DESC",
	}
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (id BIGINT, k BIGINT, v INTEGER, code BIGINT, small INTEGER, day DATE);
		CREATE STREAM all_ev (id BIGINT, k BIGINT, v NUMERIC(12, 2), code TEXT, small DOUBLE PRECISION, day TEXT);
		CREATE TABLE dim (k BIGINT PRIMARY KEY, name TEXT, price BIGINT); INSERT INTO dim SELECT g, 'n' || g, g FROM generate_series(0, 8) g`)
	insert := func(from, to int, fraction string) {
		for _, stream := range []string{"ev", "all_ev"} {
			n.SQL(`INSERT INTO %s SELECT g, nullif(g %% 11, 5), nullif(g * 7 %% 23, 4) * 5 + g %% 2 * %s, nullif(g %% 17 - 3, 1), (g %% 9 - 4) * 500000000,
				DATE '2026-01-01' + (g %% 12)::int FROM generate_series(%d, %d) g`, stream, fraction, from, to)
		}
	}
	for name, query := range views {
		n.SQL("CREATE MATERIALIZED VIEW %s AS %s", name, strings.ReplaceAll(query, "$", ""))
	}
	insert(1, 1000, "0")
	n.SQL("TRUNCATE ev")
	n.SQL("ALTER STREAM ev ALTER v TYPE NUMERIC(12, 2), ALTER code TYPE TEXT, ALTER small TYPE DOUBLE PRECISION, ALTER day TYPE TEXT")
	n.SQL("ALTER TABLE dim ALTER price TYPE NUMERIC")
	insert(1001, 1012, "0.25")
	n.Kill()
	n.Restart()
	n.SQL("UPDATE dim SET name = 'other', price = 0.5 WHERE k < 3")
	for name, query := range views {
		awaitSameRows(n, name, strings.ReplaceAll(query, "$", "all_"))
	}
	n.Expect("SELECT count(*) FROM by_code WHERE code = '7'", "[[1]]") // it reads only the key's partition
}

// The old rows of the view must not reach the join before the rows of the table do.
func TestTemporalJoinAboveKeptRows(t *testing.T) {
	t.Parallel()
	n := process.StartWithShortIntervals(t, "--partitions", "2")
	const pairs = "SELECT a.k, a._time AS at FROM ev a JOIN ev b ON a.k = b.k"
	n.SQL(`CREATE STREAM ev (k BIGINT); CREATE TABLE dim (k BIGINT PRIMARY KEY, name TEXT); INSERT INTO dim VALUES (1, 'a'), (2, 'b');
		CREATE MATERIALIZED VIEW v AS SELECT k FROM (%s) f; INSERT INTO ev VALUES (1), (2); SELECT * FROM v`, pairs)
	replaceView(n, "v", "AS SELECT k, name FROM ("+pairs+") f JOIN dim FOR SYSTEM_TIME AS OF f.at USING (k)")
	n.Expect("SELECT * FROM v ORDER BY k", "[[1 a] [2 b]]")
}

// The oracle's stream keeps its records, and has NULL for w in those from before the change.
func TestColumnsOfJoinsAndTopN(t *testing.T) {
	t.Parallel()
	const outer, chain = " FROM $ev LEFT JOIN dim USING (k)", joined + " JOIN dim e ON e.k = v"
	const continues, replaces = "ALTER MATERIALIZED VIEW %s CONTINUE AS ", "CREATE OR REPLACE MATERIALIZED VIEW %s AS "
	cases := []struct{ name, statement, before, after string }{
		{"narrower", replaces, "SELECT id, v, name" + outer, "SELECT v, name" + outer},
		{"fewer", replaces, "SELECT name, sum(v) AS total, max(id) AS last" + outer + " GROUP BY name", "SELECT name, sum(v) AS total" + outer + " GROUP BY name"},
		{"wider", continues, "SELECT id, name" + outer, "SELECT id, w, name" + outer},
		{"whole", continues, "SELECT id, name FROM $ev e FULL JOIN dim d ON e.k = d.k AND v > d.k", "SELECT id, name, w FROM $ev e FULL JOIN dim d ON e.k = d.k AND v > d.k"},
		{"chain", continues, "SELECT id, e.name" + chain, "SELECT id, e.name, w" + chain},
		{"summed", continues, "SELECT name, sum(v) AS total" + outer + " GROUP BY name", "SELECT name, sum(v) AS total, sum(w) AS later, count(w) AS n" + outer + " GROUP BY name"},
		{"extreme", continues, "SELECT name, sum(v) AS total" + joined + " GROUP BY name", "SELECT name, sum(v) AS total, max(w) AS most" + joined + " GROUP BY name"},
		{"latest", continues, "SELECT DISTINCT ON (v) v, id FROM $ev ORDER BY v, id DESC", "SELECT DISTINCT ON (v) v, id, w FROM $ev ORDER BY v, id DESC"},
		{"decimal", replaces, "SELECT v * 2.50 AS a, v / 4.0::float AS b, v * INTERVAL '12 hours' AS c FROM $ev GROUP BY 1, 2, 3 HAVING count(*) > 999",
			"SELECT v * 2.50 AS a, v / 4.0::float AS b, v * INTERVAL '12 hours' AS c, count(*) AS n FROM $ev GROUP BY 1, 2, 3"},
	}
	n := process.StartWithShortIntervals(t, "--partitions", "3")
	n.SQL(`CREATE STREAM ev (id BIGINT, k BIGINT, v BIGINT, w BIGINT); CREATE STREAM all_ev (id BIGINT, k BIGINT, v BIGINT, w BIGINT);
		CREATE TABLE dim (k BIGINT PRIMARY KEY, name TEXT, city TEXT); INSERT INTO dim SELECT g, 'n' || g, 'c' || g FROM generate_series(0, 8) g;
		CREATE MATERIALIZED VIEW restored AS SELECT id, name FROM ev LEFT JOIN dim USING (k)`)
	insert := func(from, to int, known string) {
		for stream, w := range map[string]string{"ev": "g", "all_ev": known} {
			n.SQL("INSERT INTO %s SELECT g, nullif(g %% 13, 5), nullif(g * 7 %% 23, 4), %s FROM generate_series(%d, %d) g", stream, w, from, to)
		}
	}
	for _, c := range cases {
		n.SQL("CREATE MATERIALIZED VIEW v_%s AS %s", c.name, strings.ReplaceAll(c.before, "$", ""))
	}
	insert(1, 500, "NULL::bigint")
	n.SQL("TRUNCATE ev")
	insert(501, 600, "NULL::bigint")
	for _, c := range cases {
		statement := fmt.Sprintf(c.statement, "v_"+c.name) + strings.ReplaceAll(c.after, "$", "")
		if lost := map[string]string{"narrower": "id", "fewer": "last"}[c.name]; lost != "" {
			expectLines(t, n, "EXPLAIN "+statement, fmt.Sprintf("lost: the values of column %q]", lost))
			statement = strings.Replace(statement, " AS ", allowLoss+"AS ", 1)
		} else {
			expectLines(t, n, "EXPLAIN "+statement, "lost: nothing")
		}
		n.SQL("%s; ALTER MATERIALIZED VIEW v_%s WAIT FOR REPLACEMENT", statement, c.name)
	}
	expectLines(t, n, "DESCRIBE v_wider", "covers the input after tick")
	expectError(t, n, "ALTER MATERIALIZED VIEW v_fewer CONTINUE AS SELECT name, sum(v) AS total, avg(-v) AS mean FROM ev LEFT JOIN dim USING (k) GROUP BY name", "0A000", "")
	expectError(t, n, "ALTER MATERIALIZED VIEW v_narrower CONTINUE AS SELECT w AS v, name FROM ev LEFT JOIN dim USING (k)", "0A000", "")
	replaceView(n, "restored", allowLoss+"AS SELECT id, city FROM ev LEFT JOIN dim USING (k)")

	insert(601, 615, "g")
	n.SQL("UPDATE dim SET name = 'other' WHERE k < 2; DELETE FROM dim WHERE k = 3; INSERT INTO dim VALUES (10, 'new', 'c0'), (99, 'alone', 'c0')")
	for _, c := range cases {
		awaitSameRows(n, "v_"+c.name, strings.ReplaceAll(c.after, "$", "all_"))
	}
	awaitSameRows(n, "restored", "SELECT id, city FROM all_ev LEFT JOIN dim USING (k) WHERE k IS NOT NULL OR id > 500")
}
