package replace

import (
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// The new plans of a view's dependents contain the next free IDs, which another session's CREATE takes.
func TestChangesOutlastUnrelatedCreations(t *testing.T) {
	t.Parallel()
	n := process.Start(t, "--partitions", "1")
	for i, change := range []string{
		"ALTER MATERIALIZED VIEW v%[1]d REBUILD",
		"ALTER MATERIALIZED VIEW v%[1]d REBUILD",
		"CREATE OR REPLACE MATERIALIZED VIEW v%[1]d AS SELECT id, n + 0 AS n FROM t%[1]d WHERE id > 0",
		"ALTER TABLE t%[1]d ALTER n TYPE BIGINT",
	} {
		n.SQL(`CREATE TABLE t%[1]d (id INT PRIMARY KEY, n INT); INSERT INTO t%[1]d VALUES (1, 7);
			CREATE MATERIALIZED VIEW v%[1]d AS TABLE t%[1]d; CREATE MATERIALIZED VIEW above%[1]d AS SELECT max(n) FROM v%[1]d`, i)
		var creators sync.WaitGroup
		started := make(chan struct{})
		creators.Go(func() {
			for j := range 30 {
				if _, err := n.Try(fmt.Sprintf("CREATE STREAM other%d_%d (a INT)", i, j)); err != nil {
					t.Error(err)
				}
				if j == 0 {
					close(started)
				}
			}
		})
		<-started
		_, err := n.Try(fmt.Sprintf(change, i))
		if creators.Wait(); err != nil {
			t.Fatalf("%s: %v", change, err)
		}
		n.Await(fmt.Sprintf("TABLE above%d", i), "[[7]]")
	}
}
