package core

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// After a crash, a table and a view replay their logs from a checkpoint. The first read must wait for that instead of returning the checkpoint.
func TestReadsAfterRestartSeeAcknowledgedWrites(t *testing.T) {
	const batch = 100_000
	n := process.Start(t)
	n.SQL("CREATE TABLE t (id int PRIMARY KEY)")
	n.SQL("CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM t")
	rows := 0
	for _, query := range []string{"SELECT count(*) FROM t", "SELECT n FROM v"} {
		for range 3 {
			n.SQL("INSERT INTO t SELECT generate_series(%d, %d)", rows+1, rows+batch)
			rows += batch
		}
		n.Restart()
		if got := n.SQL("%s", query)[0][0]; got != fmt.Sprint(rows) {
			t.Errorf("%s returned %s after the restart, want %d", query, got, rows)
		}
	}
}
