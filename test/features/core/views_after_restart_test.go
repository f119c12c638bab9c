package core

import (
	"fmt"
	"testing"
	"time"
)

// TestViewsOutliveRestart restarts a node whose views have counted records that retention has removed since: they go on with what they
// have stored, as nothing else has it any more.
func TestViewsOutliveRestart(t *testing.T) {
	t.Parallel()
	s := prepare(t, "restart", "--partitions", "2")
	shortenIntervals(t, s)
	s.Restart()
	sql(t, s.GRPC, `CREATE STREAM s (a BIGINT, filler TEXT) WITH (retention_bytes = 100000);
		CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n, sum(a) AS total FROM s`)
	const n, batches = 20_000, 5
	for range batches {
		sql(t, s.GRPC, fmt.Sprintf("INSERT INTO s SELECT g, 'text ' || g FROM generate_series(1, %d) AS x(g)", n))
	}
	c := pgConnect(t, s, "")
	eventuallyWithin(t, 3*time.Minute, func() string { // logs are cut once views are durable
		var left int
		if err := c.QueryRow(t.Context(), "SELECT count(*) FROM s").Scan(&left); err != nil {
			t.Fatal(err)
		}
		if left > batches*n/2 {
			return fmt.Sprintf("the log still has %d records", left)
		}
		return ""
	})
	want := fmt.Sprintf(`{"n":%d,"total":%d}`, batches*n, batches*n*(n+1)/2)
	answers(t, s.GRPC, "SELECT * FROM v", want)
	for _, end := range []func(){s.StopCleanly, s.StopCleanly, s.Kill} {
		end()
		s.Restart()
		answers(t, s.GRPC, "SELECT * FROM v", want)
	}
}
