package catalog

import (
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// EmptyState is the state before the first command.
func EmptyState() *internalv1.ClusterState { return &internalv1.ClusterState{Version: 1} }

func bootstrap(w *workingState, cmd header, res *internalv1.CommandResult, b *internalv1.Bootstrap) error {
	if w.st.ClusterId != "" {
		return fault.New(fault.Exists, "the cluster is already bootstrapped as %s; a data directory can be bootstrapped only once", w.st.ClusterId).
			WithReason(ReasonBootstrapped)
	}
	switch {
	case b.ClusterId == "" || b.Member == nil:
		return fault.New(fault.Invalid, "a bootstrap command must specify the cluster and its first member")
	case b.PartitionCount < 1 || b.PartitionCount > MaxPartitions:
		return fault.New(fault.Invalid, "invalid number of partitions %d: use 1 to %d", b.PartitionCount, MaxPartitions)
	case b.Replicas < 1 || b.Replicas > MaxReplicas:
		return fault.New(fault.Invalid, "invalid number of replicas %d: use 1 to %d", b.Replicas, MaxReplicas)
	}
	if err := ValidateMember(b.Member); err != nil {
		return err
	}
	m := cloneMember(b.Member)
	m.State, m.Voter, m.Broker, m.Kafka = internalv1.MemberState_MEMBER_STATE_ALIVE, true, 0, ""
	w.st.ClusterId, w.st.PartitionCount, w.st.Replicas, w.st.AddsPartitions = b.ClusterId, b.PartitionCount, b.Replicas, b.AddsPartitions
	w.st.Members, w.st.NextObjectId = []*internalv1.Member{m}, 1
	w.st.Partitions = make([]*internalv1.PartitionConfig, b.PartitionCount)
	for p := range w.st.Partitions {
		w.st.Partitions[p] = &internalv1.PartitionConfig{
			Id: uint32(p), Epoch: 1, EpochIndex: cmd.Index, Primary: m.Id, Replicas: []string{m.Id}, InSync: []string{m.Id},
		}
	}
	if b.Access != nil {
		w.st.Access = proto.CloneOf(b.Access)
	}
	res.Member = m
	w.changed = true
	return nil
}
