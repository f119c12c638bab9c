package projects

import (
	"fmt"
	"iter"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/test/kit/process"
)

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// fails runs a command that must fail, and returns its output.
func (u *user) fails(args ...string) string {
	u.t.Helper()
	out, err := u.try(args...)
	if err == nil {
		u.t.Fatalf("millrace %q has succeeded:\n%s", args, out)
	}
	return out
}

// TestFirstChange follows docs/projects.md on three nodes. The node that starts the last job is killed.
func TestFirstChange(t *testing.T) {
	t.Parallel()
	nodes := []*process.Node{process.Start(t, "--partitions", "4")}
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, process.Start(t, "--name", name, "--join", nodes[0].Gossip))
	}
	nodes[0].AwaitInSync(3)
	u := newUser(t, nodes...)
	u.run("init")
	contains(t, u.run("test"), "ok ")
	u.run("apply")
	u.run("sql", "-c", "INSERT INTO orders VALUES ('ada', 700, now()), ('bob', 20, now())")

	u.edit("orders.sql", "FROM orders\n  GROUP BY customer;", "FROM orders WHERE amount >= 100 GROUP BY customer;")
	contains(t, u.fails("test"), "orders.test:13: sql", "bob | 1 | 25.50")
	u.run("test", "--rewrite")
	contains(t, u.run("rehearse"), `removed   {"customer":"bob","orders":1,"amount":20`)
	contains(t, u.run("plan"), "rebuild  materialized view customer_totals (orders.sql:11)", "reads 4 rows") // the estimate includes the markers of the INSERT
	u.run("apply", "--detach", "--addr", nodes[0].GRPC)
	nodes[0].Kill()
	process.Eventually(t, func() error {
		if out, err := u.try("plan", "--check"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if got := lines(nodes[1].SQL("SELECT customer FROM customer_totals")); got != "ada\n" {
		t.Errorf("got %q", got)
	}
	contains(t, u.fails("init"), "already exists")
}

// Subscribers of unrelated views receive the difference between the versions, at the same tick.
func TestSubscribersSwitchTogether(t *testing.T) {
	t.Parallel()
	n := process.Start(t)
	u := newUser(t, n)
	u.write("a.sql", `CREATE STREAM s (v BIGINT); CREATE TABLE t (v BIGINT); INSERT INTO s VALUES (1); INSERT INTO t VALUES (1);
		CREATE MATERIALIZED VIEW a AS SELECT max(v) + 10 AS v FROM s; CREATE MATERIALIZED VIEW b AS SELECT max(v) + 10 AS v FROM t`)
	u.run("apply")
	c := process.Dial(t, []string{n.GRPC})
	following := map[string]func() (*client.Change, error, bool){}
	for _, view := range []string{"a", "b"} {
		next, stop := iter.Pull2(c.Subscribe(t.Context(), view))
		defer stop()
		_, err, _ := next() // the snapshot
		must(t, err)
		following[view] = next
	}
	u.edit("a.sql", "10", "20")
	u.run("apply")
	ticks := map[uint64]bool{}
	for view, next := range following {
		weights := map[int64]int64{}
		for len(weights) == 0 {
			change, err, _ := next()
			must(t, err)
			for _, row := range change.Rows {
				weights[row.Values[0].Int] += row.Weight
				ticks[change.Tick] = true
			}
		}
		if got := fmt.Sprint(weights); got != "map[11:-1 21:1]" || len(ticks) != 1 {
			t.Errorf("%s changes by %s; the ticks are %v", view, got, ticks)
		}
	}
}

func TestExamples(t *testing.T) {
	t.Parallel()
	schemas, err := filepath.Glob("../../../examples/*/schema.sql")
	if err != nil || len(schemas) == 0 {
		t.Fatal("no examples", err)
	}
	n := process.Start(t, "--partitions", "2")
	u := newUser(t, n)
	for _, schema := range schemas { // each replaces the one before
		u.dir = filepath.Dir(schema)
		u.run("test")
		u.run("apply", "--allow-data-loss")
		u.run("plan", "--check")
	}
}
