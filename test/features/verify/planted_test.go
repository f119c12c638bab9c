package verify

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/process"
)

// startWithMistakes starts a node whose views have the mistakes of faulty.ViewMistakes.
func startWithMistakes(t *testing.T, args ...string) *process.Node {
	t.Helper()
	n := process.New(t, append([]string{"--partitions", "4"}, args...)...)
	n.Program, n.Env = process.FaultyBinary(t), []string{faulty.Mistake + "=" + faulty.ViewMistakes}
	n.Restart()
	return n
}

// plantedViews has a view for each mistake, and its report once revealMistakes has run.
var plantedViews = []struct{ name, query, want, column, keys string }{
	{"sums", "SELECT shop, sum(amount) AS total FROM orders GROUP BY shop", "rows=3 different=1", "different_keys", "a"},
	{"joined", "SELECT orders.id, city FROM orders JOIN shops USING (shop)", "rows=5 extra=2", "extra_keys", "(1, Oslo)"},
	{"largest", "SELECT shop, amount FROM (SELECT *, row_number() OVER (PARTITION BY shop ORDER BY amount DESC) AS n FROM orders) o WHERE n = 1", "rows=3 missing=1", "missing_keys", "a"},
	{"idle", "SELECT shop FROM shops EXCEPT SELECT shop FROM orders", "extra=2", "extra_keys", "a, b"},
	{"open", "SELECT shop FROM shops WHERE closes > now()", "rows=3 extra=1", "extra_keys", "b"},
}

func createPlantedViews(n *process.Node) {
	n.SQL("CREATE TABLE orders (id BIGINT PRIMARY KEY, shop TEXT, amount BIGINT); CREATE TABLE shops (id BIGINT PRIMARY KEY, shop TEXT, city TEXT, closes TIMESTAMPTZ)")
	n.SQL("INSERT INTO orders VALUES (1, 'a', 30), (2, 'a', 20), (3, 'a', 10), (4, 'b', 5), (5, 'c', 7)")
	n.SQL("INSERT INTO shops VALUES (1, 'a', 'Oslo', '3000-01-01'), (2, 'b', 'Rome', '3000-01-01'), (3, 'c', 'Lima', '3000-01-01')")
	for _, v := range plantedViews {
		n.SQL("CREATE MATERIALIZED VIEW %s AS %s", v.name, v.query)
		n.SQL("SELECT count(*) FROM %s", v.name) // the mistakes do not affect a backfill
	}
}

func revealMistakes(n *process.Node) {
	n.SQL("DELETE FROM orders WHERE id = 1")
	n.SQL("INSERT INTO shops VALUES (4, 'b', 'Bern', now() + INTERVAL '4 seconds')")
}

func TestPlantedMistakesAreFound(t *testing.T) {
	t.Parallel()
	n := startWithMistakes(t)
	createPlantedViews(n)
	for _, v := range plantedViews {
		if _, row := report(t, n, v.name); row["repair"] != process.Null || row["unchecked"] != "0" {
			t.Fatalf("%s before the mistakes take effect: %v", v.name, row)
		}
	}
	revealMistakes(n)
	for _, v := range plantedViews {
		row := awaitReport(t, n, v.name, v.want, "")
		if row[v.column] != v.keys {
			t.Errorf("%s: %s is %s, want %s", v.name, v.column, row[v.column], v.keys)
		}
		if v.name == "sums" {
			awaitReport(t, n, "sums WHERE shop = 'a'", "rows=1 different=1", "")
			awaitReport(t, n, "sums WHERE shop > 'a'", "rows=2", "")
		}
		n.SQL("%s", row["repair"])
		if _, after := report(t, n, v.name); after["repair"] != process.Null || after["unchecked"] != "0" {
			t.Errorf("%s after %s: %v", v.name, row["repair"], after)
		}
	}
}

func TestPlantedMistakesAreFoundInTheBackground(t *testing.T) {
	t.Parallel()
	n := startWithMistakes(t, "--verify-cpu", "100", "--verify-interval", "200ms")
	createPlantedViews(n)
	revealMistakes(n)
	process.Eventually(t, func() error {
		var differing string
		for _, problem := range n.Show("SHOW PROBLEMS") {
			if text := fmt.Sprint(problem); strings.Contains(text, "view_differs") {
				differing += text
			}
		}
		for _, v := range plantedViews {
			if !strings.Contains(differing, "ALTER MATERIALIZED VIEW "+v.name+" RECOMPUTE") {
				return fmt.Errorf("no problem has the repair of %s: %s", v.name, differing)
			}
		}
		return nil
	})
}

// A caveat excuses only the rows to which it applies.
func TestMistakesAreFoundBesideCaveats(t *testing.T) {
	t.Parallel()
	n := startWithMistakes(t)
	n.SQL("CREATE STREAM s (k TEXT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 minute') WITH (partitions = 1)")
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, k TEXT, n BIGINT)")
	n.SQL(`CREATE MATERIALIZED VIEW windows AS SELECT window_start, sum(top) AS total
		FROM (SELECT k, window_start, max(n) AS top FROM TUMBLE(s, at, INTERVAL '1 hour') GROUP BY k, window_start, window_end) w GROUP BY window_start`)
	n.SQL("CREATE MATERIALIZED VIEW tied AS SELECT DISTINCT ON (k) k, id FROM t ORDER BY k, n")
	n.SQL("INSERT INTO t VALUES (1, 'a', 1), (2, 'a', 2), (3, 'b', 1), (4, 'b', 2), (5, 'b', 2)")
	n.Await("SELECT count(*) FROM tied", "[[2]]")
	n.SQL("INSERT INTO s VALUES ('a', 1, '2026-01-01 10:00')")
	n.Await("SELECT count(*) FROM windows", "[[1]]")
	n.SQL("TRUNCATE s")
	n.SQL("INSERT INTO s VALUES ('a', 1, '2026-01-01 11:30')")
	n.Await("SELECT count(*) FROM windows", "[[2]]") // the next record must retract this one's row
	n.SQL("INSERT INTO s VALUES ('a', 2, '2026-01-01 11:40')")
	n.SQL("ALTER TABLE t ADD COLUMN note TEXT")
	n.SQL("DELETE FROM t WHERE n = 1")
	awaitReport(t, n, "tied", "rows=1 missing=1 unchecked=1", "tied rows")
	n.SQL("%s", awaitReport(t, n, "windows", "rows=1 different=1 unchecked=1", "TRUNCATE")["repair"])
	awaitReport(t, n, "windows", "rows=1 unchecked=1", "TRUNCATE")
}
