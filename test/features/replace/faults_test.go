package replace

import (
	"fmt"
	"sync"
	"testing"

	"github.com/millrace/millrace/test/kit/process"
)

// perWinNow derives the points per win from both views, which must agree at every tick.
const perWinNow = "SELECT points, total FROM points JOIN standings USING (team) WHERE team = 'ants'"

// TestNodeFailures kills each node in turn, and so also the leader, as soon as it has accepted a replacement.
func TestNodeFailures(t *testing.T) {
	nodes := []*process.Node{start(t, "--replicas", "3")}
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, process.Start(t, "--name", name, "--join", nodes[0].Gossip))
	}
	replicated := func() {
		process.Eventually(t, func() error {
			for _, node := range nodes[0].Show("SHOW NODES") {
				if node["replicas"] != "4" || node["voter"] != "t" {
					return fmt.Errorf("a node has not joined yet: %v", node)
				}
			}
			return nil
		})
		for _, n := range nodes {
			n.AwaitInSync(3)
		}
	}
	nodes[0].SQL("INSERT INTO scores SELECT mod(g, 100)::text, true FROM generate_series(1, 50000) AS x(g)")
	for i, n := range nodes {
		replicated()
		other, points := nodes[(i+1)%3], 3+i
		changes := subscribe(t, other, "SUBSCRIBE TO (SELECT total FROM standings WHERE team = 'ants') WITH (progress = true)")
		changes.expect(t, fmt.Sprintf("[1 %d]", points-1))
		n.SQL("%s", perWin(points))
		n.Kill()
		process.Eventually(t, func() error {
			rows, err := other.Try(perWinNow)
			if err == nil && rows[0][0] != rows[0][1] {
				t.Fatalf("the chain has switched in part: %v", rows)
			}
			if err != nil || rows[0][0] != fmt.Sprint(points) {
				return fmt.Errorf("got %v, %v", rows, err)
			}
			return nil
		})
		changes.expect(t, fmt.Sprintf("[-1 %d] [1 %d]", points-1, points))
		n.Restart()
	}
}

// TestConcurrentStatements replaces two views of one chain while a third session creates and drops a dependent.
func TestConcurrentStatements(t *testing.T) {
	n := start(t)
	n.SQL("CREATE MATERIALIZED VIEW top AS SELECT sum(total) AS total FROM standings")
	var sessions sync.WaitGroup
	for _, statement := range []func(i int) string{
		func(i int) string { return perWin(10 * i) },
		func(i int) string {
			return fmt.Sprintf("CREATE OR REPLACE MATERIALIZED VIEW standings AS SELECT team, sum(points)::bigint + %d AS total FROM points GROUP BY team", i)
		},
		func(int) string {
			return "DROP MATERIALIZED VIEW IF EXISTS extra; CREATE MATERIALIZED VIEW extra AS SELECT * FROM top"
		},
	} {
		sessions.Go(func() {
			for i := range 4 {
				if _, err := n.Try(statement(i)); err != nil {
					t.Errorf("%s: %v", statement(i), err)
				}
			}
		})
	}
	sessions.Wait()
	n.Await("SELECT * FROM extra", "[[36]]")
}

func TestBackupDuringReplacement(t *testing.T) {
	n := start(t)
	run := func(args ...string) {
		t.Helper()
		process.Output(t, process.Binary(t), args...)
	}
	// The second replacement stays pending, because a dependent fails. The views from before the first one are still in the catalog too.
	n.SQL(`CREATE FUNCTION fragile(n BIGINT) RETURNS BIGINT LANGUAGE javascript AS 'const a = []; while (n == 7) a.push(new Uint8Array(1e8)); return n';
		CREATE MATERIALIZED VIEW top AS SELECT team, fragile(total) FROM standings; %s; %s`, perWin(3)+wait, perWin(7))
	archive, restored := t.TempDir(), process.New(t)
	run("backup", archive, "--addr", n.GRPC)
	n.Kill()
	run("restore", archive, "--data", restored.Dir)
	restored.Restart()
	restored.Await(perWinNow, "[[3 3]]")
	restored.SQL("DROP MATERIALIZED VIEW top")
	restored.Await(perWinNow, "[[7 7]]")
}
