package process

import (
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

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
