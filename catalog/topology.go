package catalog

import internalv1 "github.com/millrace/millrace/proto/internalv1"

// topology has the rules for members (members.go) and partition configurations (partitions.go). They are one type because each kind constrains the
// other: a replica must be on a member, and a member leaves only if its partitions can do without it. They depend on no object of the catalog.
type topology struct {
	clusterID  string
	replicas   uint32 // the target number per partition
	members    list[*internalv1.Member]
	partitions list[*internalv1.PartitionConfig]
	lastBroker *int32
	index      uint64 // of the command, at which new epochs begin
	res        *internalv1.CommandResult
}

func topologyOf(w *workingState, index uint64, res *internalv1.CommandResult) *topology {
	return &topology{
		clusterID: w.st.ClusterId, replicas: w.st.Replicas, members: listOf(w, &w.st.Members), partitions: listOf(w, &w.st.Partitions),
		lastBroker: &w.st.LastBroker, index: index, res: res,
	}
}
