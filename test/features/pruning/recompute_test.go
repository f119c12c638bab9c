package pruning

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// A recomputation skips the column files without its keys, but must find all their records and reach the view's watermark.
func TestRecomputeOverColumnFiles(t *testing.T) {
	t.Parallel()
	node := process.StartWithShortIntervals(t, "--partitions", "2")
	const windows = "SELECT k, window_start, sum(n) AS total FROM TUMBLE(s, at, INTERVAL '1 hour') GROUP BY k, window_start"
	node.SQL(`CREATE STREAM s (k BIGINT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (key = 'n', seal_after = 0);
		CREATE MATERIALIZED VIEW hourly AS %s; CREATE MATERIALIZED VIEW totals AS SELECT k, sum(n) AS total FROM s GROUP BY k`, windows)
	for hour := range 20 {
		insert := fmt.Sprintf("INSERT INTO s SELECT %d + g %% 1000 / 100, g, TIMESTAMPTZ '2026-01-01Z' + %d * INTERVAL '1 hour' FROM generate_series(0, 5999) g", hour*10, hour)
		if hour%3 == 0 {
			insert = "BEGIN; " + insert + "; INSERT INTO s VALUES (15, 1000000, '2026-01-01 01:30Z'); COMMIT" // late from the fourth hour on
		}
		node.SQL("%s", insert)
	}
	awaitFiles(t, node, "s", 6)
	sameRows(t, node, "SELECT total FROM hourly WHERE k = 15", "SELECT 2829700")

	const all = "SELECT k, date_trunc('hour', at), sum(n) FROM s GROUP BY 1, 2"
	for _, condition := range []string{"k = 15 AND window_start = '2026-01-01 01:00Z'", "k IN (0, 15, 105, 199)", "window_start < '2026-01-01 03:00Z'", "k = 25", "k = -1"} {
		node.SQL("ALTER MATERIALIZED VIEW hourly RECOMPUTE WHERE %s", condition)
		sameRows(t, node, "SELECT * FROM hourly WHERE k >= 10", "SELECT * FROM ("+all+") a WHERE k >= 10")
	}
	node.SQL("INSERT INTO s VALUES (25, 1, '2026-01-01 02:00Z')") // its window stays closed
	sameRows(t, node, "SELECT total FROM hourly WHERE k = 25", "SELECT 1829700")
	for _, k := range []int{0, 15, 199} {
		node.SQL("ALTER MATERIALIZED VIEW totals RECOMPUTE WHERE k = %d", k)
		sameRows(t, node, "SELECT * FROM totals", "SELECT k, sum(n) FROM s GROUP BY k")
	}
}

// A recomputation skips the blocks whose summaries exclude its keys or times, also across transactions.
func TestRecomputeOverSummaries(t *testing.T) {
	t.Parallel()
	node := process.StartWithShortIntervals(t, "--partitions", "3")
	node.SQL(`CREATE STREAM s (k BIGINT, n BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second') WITH (key = 'k');
		CREATE MATERIALIZED VIEW hourly AS SELECT k, window_start, sum(n) AS total FROM TUMBLE(s, at, INTERVAL '1 hour') GROUP BY k, window_start;
		CREATE MATERIALIZED VIEW closed WITH (emit = 'final') AS SELECT k, window_start, sum(n) AS total FROM TUMBLE(s, at, INTERVAL '1 hour') GROUP BY k, window_start`)
	for hour := 2; hour < 12; hour++ {
		node.SQL("INSERT INTO s SELECT g %% 30, g, TIMESTAMPTZ '2026-01-01Z' + %d * INTERVAL '1 hour' FROM generate_series(1, 5000) g", hour)
		if hour%4 == 0 {
			node.SQL("INSERT INTO s VALUES (7, 1000000, '2026-01-01 02:30Z')") // late
		}
	}
	const all = "SELECT k, date_trunc('hour', at), sum(n) FROM s GROUP BY 1, 2"
	for _, condition := range []string{"window_start = '2026-01-01 02:00Z'", "k = 7", "k IN (1, 2)", "window_start >= '2026-01-01 09:00Z'", "k = -1"} {
		node.SQL("SELECT count(*) FROM s WHERE k = 7") // builds the summaries
		node.SQL("ALTER MATERIALIZED VIEW hourly RECOMPUTE WHERE %s; ALTER MATERIALIZED VIEW closed RECOMPUTE WHERE %[1]s", condition)
		sameRows(t, node, "SELECT * FROM hourly", all)
		sameRows(t, node, "SELECT * FROM closed", all+" HAVING max(at) < '2026-01-01 10:00Z'")
	}
}
