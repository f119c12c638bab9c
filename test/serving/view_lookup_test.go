package serving

import (
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/process"
	"github.com/millrace/millrace/test/systems"
)

// followChanges checks that a lookup in a view is not older than what another session has read, while a different node writes. The lookups
// follow each other closely, so that they share their ticks.
func followChanges(t *testing.T, nodes []*process.Node) {
	const keys = 6
	const insert = "INSERT INTO hits SELECT generate_series(0, 5)"
	writer, scanner, reader := connect(t, nodes[1]), connect(t, nodes[0]), connect(t, nodes[0])
	writer.exec("CREATE STREAM hits (id bigint); CREATE MATERIALIZED VIEW counts AS SELECT id, count(*) AS n FROM hits GROUP BY id")
	scanner.exec(insert)
	var writing sync.WaitGroup
	done := make(chan struct{})
	defer writing.Wait()
	defer close(done)
	writing.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			if err := writer.simple(insert).Err; err != nil {
				t.Error(err)
				return
			}
		}
	})
	count := func(c *client, query string, id int) int {
		res := c.run(query, [][]byte{fmt.Append(nil, id)}, 0, 0)
		if res.Err != nil || len(res.Rows) != 1 {
			t.Fatalf("%s with %d returns %s", query, id, outcome(res))
		}
		n, _ := strconv.Atoi(string(res.Rows[0][0]))
		return n
	}
	lookups := []string{"SELECT n FROM counts WHERE id = $1", "SELECT n + 0 FROM counts WHERE id = $1"}
	for i := range systems.Steps(t, 300) {
		id, lookup := i%keys, lookups[i/keys%len(lookups)]
		seen := count(scanner, "SELECT n FROM counts WHERE id + 0 = $1", id)
		if got := count(reader, lookup, id); got < seen {
			t.Fatalf("%s with %d returns %d after another session has read %d", lookup, id, got, seen)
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
