//go:build upgrade

package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/test/process"
)

// In a mixed cluster no job can be recorded, so the statement's node runs the steps and the undo with commands that the previous release knows.
func TestPreviousNodesFollowUnrecordedJobs(t *testing.T) {
	nodes := newCluster(t, previousBinary(t), 3)
	nodes[2].Program = process.Binary(t)
	for _, n := range nodes {
		n.Restart()
	}
	nodes[0].AwaitInSync(3)
	n := nodes[2]
	n.SQL("CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT, old BIGINT DEFAULT 7); INSERT INTO t (id, v) VALUES (1, '1'), (2, '2')")
	before := fmt.Sprint(n.SQL("SHOW CREATE t"))
	for statement, state := range map[string]string{
		"ALTER TABLE t DROP COLUMN old, ADD COLUMN u UUID DEFAULT gen_random_uuid(), ADD CHECK (u IS NULL)": "23514",
		"CREATE UNIQUE INDEX ON t ((v::bigint * 0))":                                                        "23505",
		"CREATE TABLE copied AS SELECT 1 / (id - 1) AS id FROM t":                                           "22012",
	} {
		if _, err := n.Try(statement); err == nil || !strings.Contains(err.Error(), state) {
			t.Errorf("%s: got %v, want SQLSTATE %s", statement, err, state)
		}
	}
	if after := fmt.Sprint(n.SQL("INSERT INTO t VALUES (3, 'abc'); DELETE FROM t WHERE id = 3; SHOW CREATE t")); after != before {
		t.Errorf("the failed statements changed %s to %s", before, after)
	}
	execute(t, n, "CREATE UNIQUE INDEX numbers ON t ((v::bigint))", "DROP INDEX numbers",
		"ALTER TABLE t DROP COLUMN old, ALTER COLUMN v TYPE BIGINT USING v::bigint * 10, ADD COLUMN c BIGINT GENERATED ALWAYS AS IDENTITY UNIQUE, ADD CHECK (v > 0)",
		"CREATE TABLE copied AS SELECT * FROM t", "CREATE TABLE IF NOT EXISTS copied AS SELECT 1 AS one",
		"CREATE STREAM s (id BIGINT)", "INSERT INTO s VALUES (1)", "TRUNCATE s")
	if jobs := n.SQL("SHOW JOBS"); len(jobs) > 0 {
		t.Errorf("the mixed cluster has recorded %v", jobs)
	}
	for _, n := range nodes {
		process.Eventually(t, func() error {
			rows, err := n.Try("SELECT *, (SELECT count(*) FROM s) FROM copied ORDER BY id")
			if err == nil && fmt.Sprint(rows) != "[[1 10 1 0] [2 20 2 0]]" {
				err = fmt.Errorf("got %v", rows)
			}
			return err
		})
	}
}
