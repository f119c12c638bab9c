package health

import "fmt"

// Names of the problems of nodes whose data conflicts with the cluster's.
const (
	NodeDiverged  = "node_diverged"
	SecondCluster = "second_cluster"
)

// Diverged describes a member that has stopped serving because its history conflicts with the cluster's.
func Diverged(node, remedy string) Problem {
	return Problem{Name: NodeDiverged, Object: node, Severity: Critical, Advice: remedy,
		Text: fmt.Sprintf("node %s has diverged from the cluster and is not serving: it has metadata changes, and possibly acknowledged records, that the cluster lacks, "+
			"probably because a node was started on an outdated data directory", node)}
}

// RunsSecondCluster describes a member at whose address a node of the same name runs another cluster.
func RunsSecondCluster(node string) Problem {
	return Problem{Name: SecondCluster, Object: node, Severity: Critical, Advice: secondClusterAdvice(node),
		Text: fmt.Sprintf("node %s runs a second cluster, probably because it was started with an empty data directory and without --join; its clients see other data", node)}
}

// IsSecondCluster describes the same conflict from the side of that node.
func IsSecondCluster(node, other string) Problem {
	return Problem{Name: SecondCluster, Object: node, Severity: Critical, Advice: secondClusterAdvice(node),
		Text: fmt.Sprintf("node %s runs a second cluster: cluster %s has a member of this name at this address, and none of its data is visible here", node, other)}
}

func secondClusterAdvice(node string) string {
	return fmt.Sprintf(`export any data that you need from %[1]s, stop it, move its data directory away, and start it with --join and the gossip address of a node of the `+
		`original cluster; to keep both clusters, run "millrace cluster remove %[1]s" on the original one`, node)
}
