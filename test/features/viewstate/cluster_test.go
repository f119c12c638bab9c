package viewstate

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

const (
	// The state of v then takes several chunks, so that a low --ship-rate stalls its copy.
	insert = "INSERT INTO s SELECT md5(g::text) || repeat('x', 150) FROM generate_series(1, 12000) g"
	totals = "SELECT count(*), min(n), max(n) FROM v"
)

// startCluster starts the nodes n1, n2 and so on, with one partition.
func startCluster(t *testing.T, count, replicas int) []*process.Node {
	nodes := process.Start(t, "--partitions", "1", "--replicas", fmt.Sprint(replicas)).Grow(count)
	nodes[0].AwaitInSync(replicas)
	return nodes
}

// createView creates the view v, and removes its input.
func createView(t *testing.T, n *process.Node) {
	n.SQL("CREATE STREAM s (k TEXT); CREATE MATERIALIZED VIEW v AS SELECT k, count(*) AS n FROM s GROUP BY k")
	n.SQL(insert)
	await(t, n, totals, "[[12000 1 1]]")
	n.SQL("TRUNCATE s")
	await(t, n, "SELECT count(*) FROM s", "[[0]]")
}

// restartAll kills nodes, and starts them with a ship rate.
func restartAll(rate string, nodes ...*process.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Args = append(n.Args, "--ship-rate", rate)
		n.Launch()
	}
	for _, n := range nodes {
		n.AwaitReady()
	}
}

// await waits until the rows or the error of a statement contain a text.
func await(t *testing.T, n *process.Node, sql, want string) {
	t.Helper()
	process.Eventually(t, func() error {
		if got := fmt.Sprint(n.Try(sql)); !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %s, want %s", sql, got, want)
		}
		return nil
	})
}

func awaitStatus(t *testing.T, n *process.Node, what string, ok func(*millracev1.DescribeResponse) bool) (status *millracev1.DescribeResponse) {
	t.Helper()
	process.Eventually(t, func() (err error) {
		if status, err = n.Describe(); err == nil && !ok(status) {
			return fmt.Errorf("waiting for %s: %v", what, status)
		}
		return err
	})
	return status
}

// placement returns the partition's replicas once it does not move.
func placement(t *testing.T, n *process.Node) (primary string, followers []string) {
	p := awaitStatus(t, n, "the end of all moves", func(s *millracev1.DescribeResponse) bool {
		return s.Leader != "" && len(s.Moves) == 0 && len(s.Partitions[0].InSync) == len(s.Partitions[0].Replicas) && !strings.Contains(fmt.Sprint(s.Notices), "receiving view state")
	}).Partitions[0]
	return p.Primary, slices.DeleteFunc(p.Replicas, func(name string) bool { return name == p.Primary })
}

func named(nodes []*process.Node, name string) *process.Node { return nodes[name[1]-'1'] }

// command returns a subcommand of millrace cluster.
func command(t *testing.T, n *process.Node, args ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), process.Binary(t), slices.Concat([]string{"cluster"}, args, []string{"--addr", n.GRPC})...)
}

// run runs a subcommand of millrace cluster until its output contains a text.
func run(t *testing.T, n *process.Node, want string, args ...string) {
	t.Helper()
	process.Eventually(t, func() error {
		if out, err := command(t, n, args...).CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("%v: got %s (%v), want %s", args, out, err, want)
		}
		return nil
	})
}
