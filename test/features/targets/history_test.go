package targets

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/sinkcheck"
	"github.com/millrace/millrace/test/kit/systems"
)

func awaitRows(t *testing.T, url, query, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got, err := process.Query(url, query); err != nil || fmt.Sprint(got) != want {
			return fmt.Errorf("%s: got %v, want %s (error: %v)", query, got, want, err)
		}
		return nil
	})
}

// A restore must not delete a view's expired rows from a sink's target or from its changelog.
func TestSystemRestoreKeepsExpiredRows(t *testing.T) {
	url := systems.Start(t, "postgresql", "SETTINGS=-c fsync=off").Get("POSTGRESQL_URL")
	n, archive := process.Start(t, "--partitions", "2"), t.TempDir()
	n.SQL(`CREATE CONNECTION pg WITH (type = 'postgres', url = '%s');
		CREATE STREAM s (id BIGINT, at TIMESTAMPTZ, WATERMARK FOR at AS at) WITH (partitions = 1);
		CREATE MATERIALIZED VIEW recent WITH (retention = '1 second') AS SELECT id FROM s;
		CREATE MATERIALIZED VIEW minutes WITH (retention = '1 second') AS SELECT max(id) AS id, window_end FROM TUMBLE(s, at, INTERVAL '1 minute') GROUP BY window_end`, url)
	views := map[string]string{"recent": "id", "minutes": "window_end"}
	for view, key := range views {
		n.SQL(`CREATE SINK %[1]s_sink FROM %[1]s WITH (connection = pg, table = '%[1]s', create = true, key = '%[2]s', commit = '50ms');
			CREATE MATERIALIZED VIEW %[1]s_history AS WITH c AS CHANGELOG FROM %[1]s SELECT id, changelog_op FROM c`, view, key)
	}
	sinkcheck.CatchUp(t, n)
	check := func(n *process.Node, ids, changes string) {
		t.Helper()
		for view := range views {
			awaitRows(t, url, "SELECT id FROM "+view+" ORDER BY 1", ids)
			awaitRows(t, n.URL(), "SELECT * FROM "+view+"_history ORDER BY 1, 2", changes)
		}
	}
	n.SQL("INSERT INTO s SELECT x, to_timestamp(100 * x) FROM generate_series(1, 3) x")
	check(n, "[[1] [2] [3]]", "[[1 1] [2 1] [3 1]]")
	awaitRows(t, n.URL(), "SELECT id FROM recent UNION ALL SELECT id FROM minutes", "[[3]]")
	contains(t, verify(n, "SINK recent_sink"), "[0 0 0 0]")
	contains(t, notices(t, n, "VERIFY SINK minutes_sink"), "the target has 2 rows that the view does not have")

	process.Output(t, process.Binary(t), "backup", archive, "--addr", n.GRPC)
	n.Kill()
	n = process.New(t)
	process.Output(t, process.Binary(t), "restore", archive, "--live", "--data", n.Dir)
	n.Restart()
	n.SQL("ALTER SINK recent_sink RESUME; ALTER SINK minutes_sink RESUME")
	sinkcheck.CatchUp(t, n)
	n.SQL("INSERT INTO s VALUES (4, to_timestamp(400))")
	check(n, "[[1] [2] [3] [4]]", "[[1 1] [2 1] [3 1] [4 1]]")
	contains(t, n.Show("SHOW SINKS"), "the target keeps every other row")

	awaitRows(t, n.URL(), "SELECT id FROM minutes", "[[4]]")
	n.SQL("ALTER SINK minutes_sink RESYNC")
	awaitRows(t, url, "SELECT id FROM minutes", "[[4]]")
}

func TestSinksOfWidenedStreams(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "8")
	sink := func(name, input, options string) *receiver {
		r := startReceiver(t, math.MaxInt)
		n.SQL("CREATE SINK %s FROM %s WITH (connector = 'webhook', url = '%s', commit = '20ms'%s)", name, input, r.url, options)
		sinkcheck.CatchUp(t, n)
		return r
	}

	// The later row of a key wins, although a widening has moved the key to a lower partition.
	n.SQL("CREATE STREAM moved (k BIGINT, n BIGINT) WITH (key = 'k', partitions = 2); INSERT INTO moved SELECT generate_series(1, 30), 1")
	n.SQL("ALTER STREAM moved SET (partitions = 7); INSERT INTO moved SELECT generate_series(1, 30), 2")
	const view = "MATERIALIZED VIEW below WITH (partitions = 4) AS SELECT k, n FROM moved"
	n.SQL("CREATE " + view + "; CREATE MATERIALIZED VIEW above WITH (retention = '1 hour') AS SELECT * FROM below")
	contains(t, notices(t, n, "CREATE OR REPLACE "+view), "unchanged")
	for _, view := range []string{"below", "above"} {
		if rows, _, total := sink(view+"_sink", view, ", key = 'k'").received(); total != 30 || strings.Contains(rows, `"n":1`) {
			t.Errorf("the sink of %s wrote %s", view, rows)
		}
	}

	// TRUNCATE also removes the markers of transactions and invalid records, which no sink misses.
	n.SQL("CREATE STREAM s (k BIGINT) WITH (key = 'k', partitions = 2)")
	r := sink("out", "s", "")
	n.SQL("BEGIN; INSERT INTO s SELECT generate_series(1, 10); INSERT INTO moved VALUES (1, 3); COMMIT")
	sinkcheck.CatchUp(t, n)
	n.SQL("ALTER SINK out PAUSE; TRUNCATE s; INSERT INTO s VALUES (11); ALTER SINK out RESUME")
	await(t, "the record after TRUNCATE", func() bool { _, _, total := r.received(); return total == 11 })
	sinkcheck.CatchUp(t, n)

	// Nor does a sink miss the records from before it began.
	n.SQL("CREATE STREAM older (k BIGINT) WITH (partitions = 1); INSERT INTO older VALUES (1), (2)")
	later := sink("later", "older", ", snapshot = false")
	n.SQL("ALTER SINK later PAUSE; TRUNCATE older; INSERT INTO older VALUES (3); ALTER SINK later RESUME")
	await(t, "the first record of the sink", func() bool { _, _, total := later.received(); return total == 1 })

	// Records of partitions that the sink has never seen are missed like any others.
	n.SQL("ALTER SINK out PAUSE; ALTER STREAM s SET (partitions = 8); INSERT INTO s VALUES (0), (1), (3); TRUNCATE s; ALTER SINK out RESUME")
	await(t, "the sink to fail", func() bool {
		return slices.ContainsFunc(n.Show("SHOW SINKS"), func(s map[string]string) bool {
			return s["name"] == "out" && s["state"] == "failed" && strings.Contains(s["last_error"], "deleted records 0 to")
		})
	})
}
