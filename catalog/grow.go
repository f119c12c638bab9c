package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// CheckGrowth rejects a partition count to which the cluster cannot grow. The current count is accepted, so that the command can be repeated.
func CheckGrowth(st *internalv1.ClusterState, partitions int) error {
	switch have := CurrentPartitions(st); {
	case partitions < have:
		return fault.New(fault.Invalid, "the cluster has %d partitions and cannot shrink to %d; the number can only be increased", have, partitions).
			WithReason(ReasonFewerPartitions)
	case partitions > MaxPartitions:
		return fault.New(fault.Invalid, "%d partitions exceed the limit of %d; use at most %d, the highest multiple of the current %d",
			partitions, MaxPartitions, MaxPartitions/have*have, have)
	case partitions%have != 0:
		return fault.New(fault.Invalid, "%d is not a multiple of the cluster's %d partitions; use a multiple such as %d",
			partitions, have, min(partitions/have+1, MaxPartitions/have)*have)
	}
	return nil
}

// PartitionCounts returns the counts that the cluster has had, from the original to the current one, as ring.AssignGrown takes them.
func PartitionCounts(st *internalv1.ClusterState) []int {
	counts := []int{cmp.Or(int(st.OriginalPartitions), len(st.Partitions))}
	for _, n := range st.Growths {
		counts = append(counts, int(n))
	}
	return counts
}

// SeparatesTicks reports whether a command takes effect exactly after its tick. The leader issues no tick between stamping such a command and
// applying it, so every later tick carries an index that includes the command.
func SeparatesTicks(cmd *internalv1.Command) bool {
	return cmd.GetAlterTopic().GetPartitions() != 0 || cmd.GetWidenTable().GetStep() == internalv1.WidenTable_STEP_SWITCH || startsHeirs(cmd) ||
		cmd.GetSwapView().GetPatch() || changesTimeRules(cmd) || slices.ContainsFunc(cmd.GetUpdateJob().GetChanges(), changesTimeRules)
}

// growCluster adds empty partitions. All replicas of an empty partition are equal, so they start in sync.
func growCluster(w *workingState, cmd header, c *internalv1.GrowCluster) error {
	have := len(w.st.Partitions)
	if err := CheckGrowth(w.st, int(c.Partitions)); err != nil || int(c.Partitions) == have {
		return err
	}
	if have+len(c.Configs) != int(c.Partitions) {
		return fault.New(fault.Stale, "the cluster has grown to %d partitions concurrently; run the command again", have)
	}
	parts := slices.Clone(w.st.Partitions)
	for _, cfg := range c.Configs {
		replicas := slices.Compact(slices.Sorted(slices.Values(cfg.Replicas)))
		if !slices.Contains(replicas, cfg.Primary) {
			return fault.New(fault.Unavailable, "no node is available for partition %d; see millrace cluster status", len(parts))
		}
		for _, id := range replicas {
			if _, m := FindMember(w.st, id); m == nil || m.State == removed {
				return fault.New(fault.Stale, "node %s has left the cluster concurrently; run the command again", OneLine(id))
			}
		}
		parts = append(parts, &internalv1.PartitionConfig{
			Id: uint32(len(parts)), Epoch: 1, EpochIndex: cmd.Index, Primary: cfg.Primary, Replicas: replicas, InSync: slices.Clone(replicas),
		})
	}
	w.st.OriginalPartitions = uint32(OriginalPartitions(w.st))
	w.st.Growths = append(slices.Clip(w.st.Growths), c.Partitions)
	w.st.Partitions, w.st.PartitionCount, w.changed = parts, c.Partitions, true
	widenQueueState(w)
	return nil
}
