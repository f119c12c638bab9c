// Package grow_test checks the promises of docs/operations/growing.md against the binary.
package grow_test

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/millrace/millrace/client"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/test/kit/process"
)

// cluster is a set of processes. Its SQL methods use the first node.
type cluster struct {
	*process.Node
	t     testing.TB
	nodes []*process.Node
}

// startCluster starts a cluster, and waits until all partitions are on their final nodes.
func startCluster(t testing.TB, nodes, partitions int, args ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, Node: process.Start(t, append([]string{"--partitions", strconv.Itoa(partitions)}, args...)...)}
	c.nodes = []*process.Node{c.Node}
	for i := 2; i <= nodes; i++ {
		n := process.New(t, append([]string{"--name", fmt.Sprint("n", i), "--join", c.Gossip}, args...)...)
		n.Launch()
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.AwaitReady()
	}
	c.settle()
	return c
}

// join adds a node, and waits until it leads a partition.
func (c *cluster) join() {
	c.t.Helper()
	name, cl := fmt.Sprint("n", len(c.nodes)+1), c.client()
	c.nodes = append(c.nodes, process.Start(c.t, "--name", name, "--join", c.Gossip))
	process.Eventually(c.t, func() error {
		d, err := cl.Cluster().Describe(context.Background())
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(d.Partitions, func(p *millracev1.Partition) bool { return p.Primary == name }) {
			return fmt.Errorf("node %s leads no partition", name)
		}
		return nil
	})
	c.settle()
}

// client connects to all nodes.
func (c *cluster) client() *client.Client {
	c.t.Helper()
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.GRPC)
	}
	return process.Dial(c.t, addrs)
}

// settle waits until all nodes are alive, every partition has all its replicas in sync, and none is moving.
func (c *cluster) settle() {
	c.t.Helper()
	cl := c.client()
	process.Eventually(c.t, func() error {
		d, err := cl.Cluster().Describe(context.Background())
		if err != nil {
			return err
		}
		for _, n := range d.Nodes {
			if n.State != "alive" || len(c.nodes) == 3 && !n.Voter {
				return fmt.Errorf("node %s is %s, voter: %v", n.Name, n.State, n.Voter)
			}
		}
		for _, p := range d.Partitions {
			if len(p.InSync) < min(len(c.nodes), int(d.TargetReplicas)) {
				return fmt.Errorf("partition %d has the in-sync replicas %v", p.Id, p.InSync)
			}
		}
		if len(d.Nodes) < len(c.nodes) || len(d.Moves) > 0 {
			return fmt.Errorf("%d nodes, %d moves", len(d.Nodes), len(d.Moves))
		}
		return nil
	})
}

// run runs the binary, and returns its standard output, its standard error and its exit status.
func run(t testing.TB, args ...string) (stdout, stderr string, status int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), process.Timeout)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, process.Binary(t), args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Error(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// grow runs millrace cluster grow, which must succeed, and returns its standard output.
func (c *cluster) grow(partitions int, args ...string) string {
	c.t.Helper()
	stdout, stderr, status := run(c.t, append([]string{"cluster", "grow", "--addr", c.GRPC, "--partitions", strconv.Itoa(partitions)}, args...)...)
	if status != 0 {
		c.t.Fatalf("millrace cluster grow: exit status %d\n%s%s", status, stdout, stderr)
	}
	return stdout
}

// width returns the partitions of an object, as SHOW STREAMS, TABLES or VIEWS reports them.
func (c *cluster) width(kinds, name string) int {
	c.t.Helper()
	for _, row := range c.Show("SHOW " + kinds) {
		if row["name"] == name {
			n, _ := strconv.Atoi(row["partitions"])
			return n
		}
	}
	c.t.Fatalf("SHOW %s does not list %s", kinds, name)
	return 0
}

// awaitEqual waits until two queries return the same rows.
func (c *cluster) awaitEqual(query, oracle string) {
	c.t.Helper()
	process.Eventually(c.t, func() error {
		got, err := c.Try(query)
		if err != nil {
			return err
		}
		want, err := c.Try(oracle)
		if err == nil && !reflect.DeepEqual(got, want) {
			err = fmt.Errorf("%s returns %.20v, but %s returns %.20v", query, got, oracle, want)
		}
		return err
	})
}
