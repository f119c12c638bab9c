package retention

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

var largeState = regexp.MustCompile(`rows, state [\d.]+ [kMG]B\)`)

// awaitSmallState waits until each operator of a view has less than a kilobyte of state.
func awaitSmallState(t *testing.T, n *process.Node, view string) {
	t.Helper()
	process.Eventually(t, func() error {
		if plan := text(n.SQL("EXPLAIN ANALYZE " + view)); largeState.MatchString(plan) || !strings.Contains(plan, " bytes)") {
			return fmt.Errorf("the state of %s is not small: %s", view, plan)
		}
		return nil
	})
}

// The groups of windows over a view stay for late corrections until the retention removes their rows, and no longer.
func TestWindowsOverAViewExpire(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	n.SQL(`CREATE STREAM s (id BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at);
		CREATE MATERIALIZED VIEW parsed AS SELECT id, at FROM s`)
	for view, windows := range map[string]string{"tumbling": "TUMBLE(parsed, at, INTERVAL '1 minute')", "hopping": "HOP(parsed, at, INTERVAL '30 seconds', INTERVAL '1 minute')"} {
		for suffix, retention := range map[string]string{"": "1 second", "_kept": "1 hour"} {
			statement := fmt.Sprintf(`CREATE MATERIALIZED VIEW %s WITH (retention = '%s', history = '1 second') AS
				SELECT id, window_start, count(*) AS n FROM %s GROUP BY id, window_start, window_end`, view+suffix, retention, windows)
			if got := notices(t, n, statement); len(got) > 0 {
				t.Errorf("%s: notices %q", statement, got)
			}
		}
	}
	n.SQL("INSERT INTO s SELECT i, '2026-01-01 00:00:10+00' FROM generate_series(1, 5000) i")
	process.Eventually(t, func() error {
		if plan := text(n.SQL("EXPLAIN ANALYZE hopping")); !largeState.MatchString(plan) {
			return fmt.Errorf("the open windows have no state: %s", plan)
		}
		return nil
	})
	n.SQL("INSERT INTO s VALUES (0, '2026-01-01 00:10:10+00')")
	await(t, n, "SELECT (SELECT count(*) FROM tumbling), (SELECT count(*) FROM hopping)", "1|2")
	awaitSmallState(t, n, "tumbling")
	awaitSmallState(t, n, "hopping")

	n.Restart()
	n.SQL("INSERT INTO s VALUES (7, '2026-01-01 00:00:20+00'), (0, '2026-01-01 00:10:20+00')")
	await(t, n, "SELECT id, n FROM tumbling", "0|2")
	await(t, n, "SELECT id, n FROM hopping", "0|2, 0|2")
	await(t, n, "SELECT n FROM tumbling_kept WHERE id = 7", "2")
	await(t, n, "SELECT n FROM hopping_kept WHERE id = 7", "2, 2")
}

// A running user-defined aggregate in a final window keeps its state instead of its rows, also after a step has failed.
func TestFinalRunningAggregateKeepsOnlyItsState(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	const query = `SELECT id, at, mix(v) OVER w AS mixed, mix(v) FILTER (WHERE v % 2 = 0) OVER (w ROWS UNBOUNDED PRECEDING) AS even, lag(v, 2) OVER w
		FROM s WHERE id < 3 WINDOW w AS (PARTITION BY id ORDER BY at)`
	n.SQL(`CREATE STREAM s (id BIGINT, v BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at - INTERVAL '1 second');
		CREATE FUNCTION step(s BIGINT, v BIGINT) RETURNS BIGINT STRICT RETURN (s * 31 + 1000 / v) % 1000003;
		CREATE AGGREGATE mix(BIGINT) (SFUNC = step, STYPE = BIGINT);
		CREATE MATERIALIZED VIEW changing AS ` + query)
	if got := notices(t, n, "CREATE MATERIALIZED VIEW running WITH (emit = 'final', retention = '1 second', history = '1 second') AS "+query); len(got) > 0 {
		t.Errorf("notices %q", got)
	}
	n.SQL("CREATE MATERIALIZED VIEW kept AS SELECT * FROM running")
	for batch := range 6 {
		// The value 0 makes a step of id 2 fail.
		n.SQL(`INSERT INTO s SELECT i %% 3, CASE WHEN i = 2501 THEN 0 ELSE nullif(i %% 97, 0) END, TIMESTAMPTZ '2026-01-01 00:00:00+00' + i * INTERVAL '1 second'
			FROM generate_series(%d, %d) i`, batch*1000, batch*1000+999)
		if batch == 3 {
			n.Restart()
		}
	}
	n.SQL("INSERT INTO s VALUES (3, 1, '2026-01-02 00:00:00+00')")
	await(t, n, "SELECT count(*), count(mixed) FILTER (WHERE id = 2), count(mixed) FILTER (WHERE id = 1) FROM kept", "6000|833|2000")
	await(t, n, "SELECT count(*) FROM (TABLE kept EXCEPT ALL TABLE changing) d", "0")
	awaitSmallState(t, n, "running")
}
