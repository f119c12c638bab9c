package serving

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/test/kit/process"
	"github.com/millrace/millrace/test/kit/systems"
)

// TestViewLookupsFollowChanges checks that a lookup in a changing view is not older than what another session has just read. Its statements
// follow each other closely enough to share their ticks, which takes a single node.
func TestViewLookupsFollowChanges(t *testing.T) {
	n := process.Start(t, "--partitions", "1")
	scanner, reader := connect(t, n), connect(t, n)
	scanner.exec(`CREATE STREAM bids WITH (source = 'nexmark', kind = 'bid', events = 0, rate = 5000);
		CREATE MATERIALIZED VIEW counts AS SELECT least(price, 0) AS id, count(*) AS n FROM bids GROUP BY 1`)
	count := func(c *client, query string) (n int) {
		res := c.run(query, [][]byte{[]byte("0")}, 0, 0)
		if res.Err != nil {
			t.Fatalf("%s: %v", query, res.Err)
		}
		if len(res.Rows) > 0 {
			n, _ = strconv.Atoi(string(res.Rows[0][0]))
		}
		return n
	}
	deadline := time.Now().Add(process.Timeout)
	for _, lookup := range []string{"SELECT n FROM counts WHERE id = $1", "SELECT n + 0 FROM counts WHERE id = $1"} {
		for changes, last := 0, 0; changes < systems.Steps(t, 50); {
			seen := count(scanner, "SELECT n FROM counts WHERE id + 0 = $1")
			if got := count(reader, lookup); got < seen {
				t.Fatalf("%s returns %d after another session has read %d", lookup, got, seen)
			}
			if seen > last {
				changes, last = changes+1, seen
			} else if time.Now().After(deadline) {
				t.Fatalf("the view has changed only %d times", changes)
			}
		}
	}
}

// followTheView changes a view under a prepared lookup.
func followTheView(t *testing.T, n *process.Node) {
	admin, user := connect(t, n), connect(t, n)
	admin.exec("CREATE TABLE parts (id bigint PRIMARY KEY, n bigint); INSERT INTO parts SELECT generate_series(1, 8), 1")
	admin.exec("CREATE MATERIALIZED VIEW stock AS SELECT id, max(n) AS n FROM parts GROUP BY id; CREATE ROLE clerk")
	user.exec("SET ROLE clerk")
	for _, step := range []struct{ change, want string }{
		{"GRANT SELECT ON stock TO clerk", "SELECT 1; 1"},
		{"CREATE OR REPLACE MATERIALIZED VIEW stock AS SELECT id, max(n) + 1 AS n FROM parts GROUP BY id; ALTER MATERIALIZED VIEW stock WAIT FOR REPLACEMENT", "SELECT 1; 2"},
		{"REVOKE SELECT ON stock FROM clerk", "error 42501"},
		{"DROP MATERIALIZED VIEW stock", "error 42P01"},
	} {
		admin.exec("%s", step.change)
		for id := 1; id <= 8; id++ {
			if got := user.query("SELECT n FROM stock WHERE id = $1", id); got != step.want {
				t.Fatalf("after %s: row %d is %q, want %q", step.change, id, got, step.want)
			}
		}
	}
}

// readAfterResume reads a view as soon as RESUME has returned, which may be before the nodes have loaded the view again.
func readAfterResume(t *testing.T, n *process.Node) {
	c := connect(t, n)
	c.exec("CREATE STREAM clicks (id bigint); CREATE MATERIALIZED VIEW clicked AS SELECT id, count(*) AS n FROM clicks GROUP BY id")
	const lookup = "SELECT n FROM clicked WHERE id = $1"
	for round := 1; round <= 5; round++ {
		c.exec("ALTER MATERIALIZED VIEW clicked PAUSE")
		process.Eventually(t, func() error {
			if got := c.query(lookup, 1); got != "error 55000" {
				return fmt.Errorf("the paused view returns %s", got)
			}
			return nil
		})
		c.exec("INSERT INTO clicks VALUES (1)")
		c.exec("ALTER MATERIALIZED VIEW clicked RESUME")
		expect(t, c.query(lookup, 1), fmt.Sprint("SELECT 1; ", round))
	}
}
