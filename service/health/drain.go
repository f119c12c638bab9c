package health

import (
	"slices"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// DrainWarning describes the loss of redundancy from draining the node with an ID. It returns "" if enough nodes remain.
func DrainWarning(d *millracev1.DescribeResponse, id string) string {
	left := 0
	for _, n := range d.Nodes {
		if n.Id != id && !slices.Contains([]string{"draining", "drained", "removed", "dead"}, n.State) {
			left++
		}
	}
	if left >= int(d.TargetReplicas) {
		return ""
	}
	return "after this drain, " + FewerCopies(left, int(d.TargetReplicas)) + "; add nodes to restore the redundancy"
}
