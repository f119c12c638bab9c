package process

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// StartCluster starts the nodes n1, n2 and so on with the same flags, and waits until every partition has up to three replicas in sync.
func StartCluster(t testing.TB, count int, args ...string) []*Node {
	t.Helper()
	nodes := Start(t, args...).Grow(count, args...)
	nodes[0].AwaitInSync(min(count, 3))
	return nodes
}

// Grow lets the nodes n2, n3 and so on join a single node, until the cluster has count nodes, and returns them all. They run the same binary in the
// same environment, with the given flags.
func (n *Node) Grow(count int, args ...string) []*Node {
	n.t.Helper()
	nodes := []*Node{n}
	for len(nodes) < count {
		next := New(n.t, append([]string{"--name", fmt.Sprint("n", len(nodes)+1), "--join", n.Gossip}, args...)...)
		next.Program, next.Env = n.Program, slices.Clone(n.Env)
		next.Restart()
		nodes = append(nodes, next)
	}
	return nodes
}

// Describe returns the node's view of the cluster.
func (n *Node) Describe() (*millracev1.DescribeResponse, error) {
	conn, err := grpc.NewClient(n.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return millracev1.NewClusterClient(conn).Describe(n.t.Context(), &millracev1.DescribeRequest{})
}

// AwaitInSync waits until every partition has count replicas in sync and none is moving, so that another node can be stopped.
func (n *Node) AwaitInSync(count int) {
	n.t.Helper()
	Eventually(n.t, func() error {
		status, err := n.Describe()
		if err == nil && (len(status.Moves) > 0 || slices.ContainsFunc(status.Partitions, func(p *millracev1.Partition) bool { return len(p.InSync) < count })) {
			return fmt.Errorf("the cluster is not in sync: %v", status)
		}
		return err
	})
}
