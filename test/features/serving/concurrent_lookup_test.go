package serving

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// lookUpConcurrently has sessions on one node read and change their own rows, so that their remote lookups share messages. Some rows are too large
// to fit into a message together, or at all.
func lookUpConcurrently(t *testing.T, n *process.Node) {
	const sessions, rows = 12, 4
	connect(t, n).exec(`CREATE TABLE letters (id bigint PRIMARY KEY, n bigint, body text);
		INSERT INTO letters SELECT g, 0, repeat('x', (g %% 3 * 40000 + g)::int) FROM generate_series(0, %d) g;
		CREATE MATERIALIZED VIEW latest AS SELECT id, max(n) AS n, max(body) AS body FROM letters GROUP BY id`, sessions*rows-1)
	var wg sync.WaitGroup
	for session := range sessions {
		c := connect(t, n)
		wg.Go(func() {
			versions := map[int]int{}
			for step := range 100 {
				id, from := session*rows+step%rows, []string{"letters", "latest"}[step/rows%2]
				if step%25 == 0 {
					if got := c.query("UPDATE letters SET n = n + 1 WHERE id = $1", id); got != "UPDATE 1" {
						t.Errorf("the update of row %d returns %s", id, got)
					}
					versions[id]++
				}
				want := fmt.Sprintf("SELECT 1; %d|%d|%s", versions[id], id, strings.Repeat("x", id%3*40000+id))
				if got := c.query("SELECT n, id, body FROM "+from+" WHERE id = $1", id); got != want {
					t.Errorf("%s returns %.30q (%d bytes), want %.30q (%d bytes)", from, got, len(got), want, len(want))
					return
				}
			}
		})
	}
	wg.Wait()
}

// TestCachedRowsFollowChanges reads rows from the store after a restart, which caches them, and then changes them.
func TestCachedRowsFollowChanges(t *testing.T) {
	n := process.Start(t, "--partitions", "2")
	connect(t, n).exec(`CREATE TABLE parts (id bigint PRIMARY KEY, n bigint); INSERT INTO parts SELECT generate_series(1, 8), 1;
		CREATE MATERIALIZED VIEW stock AS SELECT id, max(n) AS n FROM parts GROUP BY id; SELECT * FROM stock`)
	n.Stop()
	n.Restart()
	c := connect(t, n)
	for _, step := range []struct{ change, want string }{
		{"SELECT * FROM stock", "SELECT 1; 1"},
		{"UPDATE parts SET n = 2", "SELECT 1; 2"},
		{"SELECT * FROM stock", "SELECT 1; 2"}, // a scan flushes the rows
		{"DELETE FROM parts", "SELECT 0"},
		{"INSERT INTO parts SELECT generate_series(1, 8), 3", "SELECT 1; 3"},
		{"ALTER MATERIALIZED VIEW stock RENAME TO old; CREATE MATERIALIZED VIEW stock AS SELECT * FROM old", "SELECT 1; 3"},
		{"TRUNCATE parts", "SELECT 0"},
	} {
		c.exec("%s", step.change)
		for read := range 32 {
			id, from := 1+read%8, []string{"parts", "stock"}[read/16]
			if got := c.query("SELECT n FROM "+from+" WHERE id = $1", id); got != step.want {
				t.Fatalf("after %s: row %d of %s is %q, want %q", step.change, id, from, got, step.want)
			}
		}
	}
}
