package viewstate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// startDrain starts to drain a node, and returns when the move waits for view state.
func startDrain(t *testing.T, via *process.Node, name string) {
	t.Helper()
	cmd := command(t, via, "drain", name)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	awaitStatus(t, via, "a move that waits for view state", func(s *millracev1.DescribeResponse) bool {
		return slices.ContainsFunc(s.Moves, func(m *millracev1.Move) bool { return m.Phase == "state" }) &&
			slices.ContainsFunc(s.Nodes, func(n *millracev1.Node) bool { return n.Name == name && n.State == "draining" }) &&
			strings.Contains(fmt.Sprint(s.Notices), "cannot be recomputed")
	})
}

func TestDrainedFollowersLeaveCopies(t *testing.T) {
	testsize.Slow(t)
	nodes := startCluster(t, 5, 3)
	createView(t, nodes[0])
	restartAll("512KiB", nodes...)
	name, followers := placement(t, nodes[0])
	primary := named(nodes, name)
	for _, f := range followers {
		run(t, primary, "can be stopped safely", "drain", f)
		run(t, primary, "is removed", "remove", f)
	}
	status, err := primary.Describe()
	if err != nil {
		t.Fatal(err)
	}
	var left []*process.Node
	for _, replica := range status.Partitions[0].Replicas {
		if replica != name {
			left = append(left, named(nodes, replica))
		}
	}
	primary.Kill()
	restartAll("64MiB", left...) // their copies must be on disk
	await(t, left[0], totals, "[[12000 1 1]]")
}

func TestMissingCopyIsAProblem(t *testing.T) {
	nodes := startCluster(t, 2, 2)
	createView(t, nodes[0])
	_, followers := placement(t, nodes[0])
	follower := named(nodes, followers[0])
	follower.Kill()
	if err := os.RemoveAll(filepath.Join(follower.Dir, "state")); err != nil {
		t.Fatal(err)
	}
	restartAll("1KiB", nodes...)
	await(t, nodes[0], "SHOW PROBLEMS", "view v cannot be recomputed, and only 1 of 2 replicas")
}

// TestOnlyCopyOutlastsItsNode kills the only node with a view's state during a move.
func TestOnlyCopyOutlastsItsNode(t *testing.T) {
	for _, ending := range []string{"returns", "is given up"} {
		t.Run(ending, func(t *testing.T) {
			if t.Parallel(); ending == "returns" {
				testsize.Slow(t)
			}
			nodes := startCluster(t, 3, 1)
			createView(t, nodes[0])
			name, _ := placement(t, nodes[0])
			old := named(nodes, name)
			other := nodes[(slices.Index(nodes, old)+1)%3]
			restartAll("1KiB", old)
			startDrain(t, other, name)
			await(t, other, totals, "[[12000 1 1]]")
			old.Kill()
			await(t, other, "SHOW PROBLEMS", "waiting for "+name)
			run(t, other, "which cannot be recomputed: v;", "remove", name)
			if ending == "is given up" {
				old.Dir, old.Args = filepath.Join(t.TempDir(), "data"), []string{"--name", name, "--join", other.Gossip}
				old.Launch()
				process.Eventually(t, func() error {
					if !strings.Contains(old.Log(), "cluster remove "+name+" --force") {
						return errors.New("the empty node has not been refused the name")
					}
					return nil
				})
				run(t, other, "last copy of the state of these views: v;", "remove", name, "--force")
				old.AwaitReady()
				await(t, other, totals, "has failed")
				other.SQL("ALTER MATERIALIZED VIEW v REBUILD")
				await(t, other, "SELECT count(*) FROM v", "[[0]]")
				return
			}
			// After a minute, the new primary tries to recompute the view. The leader considers the old node gone long before that.
			await(t, other, "SHOW VIEWS", "LOG_TRUNCATED")
			old.Args = append(old.Args, "--ship-rate", "160KiB") // a chunk takes longer than a fetch tolerates silence
			old.Launch()                                         // a draining node does not become ready
			run(t, other, "can be stopped safely", "drain", name)
			old.Kill()
			await(t, other, totals, "[[12000 1 1]]")
		})
	}
}

func TestDrainWithPausedView(t *testing.T) {
	nodes := startCluster(t, 3, 1)
	createView(t, nodes[0])
	name, _ := placement(t, nodes[0])
	other := nodes[(slices.Index(nodes, named(nodes, name))+1)%3]
	other.SQL("ALTER MATERIALIZED VIEW v PAUSE")
	other.SQL(insert)
	run(t, other, "can be stopped safely", "drain", name)
	named(nodes, name).Kill()
	await(t, other, "ALTER MATERIALIZED VIEW v RESUME", "<nil>")
	await(t, other, totals, "[[12000 2 2]]")
}

// TestDrainDuringBackfill moves the only replica of a view that has read a part of its input.
func TestDrainDuringBackfill(t *testing.T) {
	testsize.Slow(t)
	nodes := startCluster(t, 3, 1)
	name, _ := placement(t, nodes[0])
	other := nodes[(slices.Index(nodes, named(nodes, name))+1)%3]
	other.SQL("CREATE STREAM s (k TEXT) WITH (retention = '1 day')")
	for range 4 {
		other.SQL(insert)
	}
	other.SQL("CREATE MATERIALIZED VIEW v AS SELECT md5(repeat(k, 200)) AS k, count(*) AS n FROM s GROUP BY 1")
	await(t, other, "SHOW VIEWS", "backfill")
	run(t, other, "can be stopped safely", "drain", name)
	named(nodes, name).Kill()
	other.SQL(insert)
	await(t, other, totals, "[[12000 5 5]]")
}
