package serving

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/test/kit/process"
)

// copyKeys copies the keys 1 to n into t, and then more lines.
func (c *client) copyKeys(n int, note, more string) string {
	var data strings.Builder
	for id := 1; id <= n; id++ {
		fmt.Fprintf(&data, "%d,%s\n", id, note)
	}
	tag, err := c.conn.CopyFrom(c.t.Context(), strings.NewReader(data.String()+more), "COPY t FROM STDIN CSV")
	return outcome(&pgconn.Result{CommandTag: tag, Err: err})
}

// Lookups are right whether a row is cached, has been evicted, or has not been read since a restart.
func TestLookupsBeyondTheCache(t *testing.T) {
	testsize.Slow(t)
	t.Parallel()
	const rows = 50_000
	n := process.Start(t, "--memory", "256MiB")
	c := connect(t, n)
	c.exec("CREATE TABLE t (id bigint PRIMARY KEY, note text)")
	if got := c.copyKeys(rows, strings.Repeat("x", 1500), ""); got != fmt.Sprint("COPY ", rows) {
		t.Fatal(got)
	}
	c.exec("DELETE FROM t WHERE mod(id, 1500) = 0; UPDATE t SET note = NULL WHERE mod(id, 1500) = 500")
	check := func(c *client) {
		for id := 0; id <= rows; id += 500 {
			want := []string{"SELECT 0", "SELECT 1; " + process.Null, "SELECT 1; 1500"}[id/500%3]
			if got := c.query("SELECT length(note) FROM t WHERE id = $1", id); got != want {
				t.Errorf("key %d: %s, want %s", id, got, want)
			}
		}
	}
	check(c)
	n.Restart()
	c = connect(t, n)
	process.Eventually(t, func() error { return c.simple("SELECT count(*) FROM t").Err })
	check(c)
}
