package core

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/faulty"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/test/kit/process"
)

// stepTimeout bounds a wait.
const stepTimeout = process.Timeout

// serve starts a node, and checks the line with which it announces that it is ready.
func serve(t *testing.T, name string, args ...string) *process.Node {
	t.Helper()
	n := prepare(t, name, args...)
	n.Launch()
	want := fmt.Sprintf("millrace ready name=%s grpc=%s gossip=%s http=%s pg=%s kafka=%s auth=", n.Name, n.GRPC, n.Gossip, n.HTTP, n.PG, n.Kafka)
	if line := n.AwaitReady(); !strings.HasPrefix(line, want) {
		t.Fatalf("%s says %q, not %q", name, line, want)
	}
	return n
}

// prepare returns a node that is not running yet.
func prepare(t *testing.T, name string, args ...string) *process.Node {
	t.Helper()
	n := process.New(t, args...)
	n.Name = name
	return n
}

// shortenIntervals makes a node apply retention and compaction ten times a second from its next start on, and keep old rows for one second.
func shortenIntervals(t *testing.T, n *process.Node) {
	t.Helper()
	n.Program, n.Env = process.FaultyBinary(t), []string{faulty.Interval + "=100ms", faulty.Retained + "=1s"}
}

// cluster starts nodes, and waits until every partition has all its replicas.
func cluster(t *testing.T, count int, args ...string) []*process.Node {
	t.Helper()
	nodes := process.Start(t, args...).Grow(count, args...)
	waitInSync(t, nodes[0], min(count, 3))
	return nodes
}

// result is what a command-line client printed and how it ended.
type result struct {
	out, err string
	code     int
}

// cli runs a client command to its end.
func cli(t *testing.T, stdin io.Reader, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*stepTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, process.Binary(t), args...)
	cmd.Stdin = stdin
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	if ctx.Err() != nil {
		t.Fatalf("millrace %s: not done in time\n%s\n%s", strings.Join(args, " "), &out, &errs)
	}
	if _, exit := err.(*exec.ExitError); err != nil && !exit {
		t.Fatal(err)
	}
	return result{out.String(), errs.String(), cmd.ProcessState.ExitCode()}
}

// sql runs statements, which see all that was acknowledged, and returns their rows.
func sql(t *testing.T, addr, statements string) []map[string]any {
	t.Helper()
	r := session(t, addr, statements)
	if r.code != 0 {
		t.Fatalf("%s\nexit %d: %s", statements, r.code, r.err)
	}
	return rows(t, r.out)
}

func rows(t *testing.T, lines string) []map[string]any {
	t.Helper()
	var out []map[string]any
	dec := json.NewDecoder(strings.NewReader(lines))
	dec.UseNumber()
	for dec.More() {
		var row map[string]any
		if err := dec.Decode(&row); err != nil {
			t.Fatalf("%v in %s", err, lines)
		}
		out = append(out, row)
	}
	return out
}

// one runs a statement that gives one row.
func one(t *testing.T, addr, statement string) map[string]any {
	t.Helper()
	all := sql(t, addr, statement)
	if len(all) != 1 {
		t.Fatalf("%s: %d rows, not 1", statement, len(all))
	}
	return all[0]
}

// eventually waits until check returns "" and fails with what it said last otherwise.
func eventually(t *testing.T, check func() string) {
	t.Helper()
	eventuallyWithin(t, stepTimeout, check)
}

// eventuallyWithin is eventually with a limit of its own.
func eventuallyWithin(t *testing.T, limit time.Duration, check func() string) {
	t.Helper()
	poll.Poller{Limit: limit, Min: 50 * time.Millisecond, Max: 50 * time.Millisecond}.Require(t, poll.Complaint(check))
}

type clusterStatus struct {
	Cluster, Leader string
	Nodes           []*millracev1.Node
	Partitions      []*millracev1.Partition
	Moves           int
}

// status asks for a cluster's state, as "millrace cluster status" does; it is empty if nobody answers.
func status(t *testing.T, addr string) (st clusterStatus) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*stepTimeout)
	defer cancel()
	c, err := client.Dial(ctx, strings.Split(addr, ","))
	if err != nil {
		return st
	}
	defer c.Close()
	d, err := c.Cluster().Describe(ctx)
	if err != nil {
		return st
	}
	st.Cluster, st.Leader, st.Nodes, st.Partitions, st.Moves = d.Cluster, d.Leader, d.Nodes, d.Partitions, len(d.Moves)
	if slices.ContainsFunc(d.Notices, func(n string) bool { return strings.Contains(n, "moves are not shown") }) { // a busy leader: nobody may take that for rest
		st.Moves++
	}
	return st
}

// waitInSync waits until every partition has n replicas, all in sync, and nothing moves.
func waitInSync(t *testing.T, s *process.Node, n int) {
	t.Helper()
	eventually(t, func() string {
		st := status(t, s.GRPC)
		if len(st.Partitions) == 0 {
			return "no answer"
		}
		for _, p := range st.Partitions {
			if len(p.InSync) != n || len(p.Replicas) != n || p.Primary == "" {
				return fmt.Sprintf("partition %d: replicas %v, in sync %v, primary %q; want %d", p.Id, p.Replicas, p.InSync, p.Primary, n)
			}
		}
		if st.Moves > 0 {
			return fmt.Sprintf("%d moves", st.Moves)
		}
		return ""
	})
}
