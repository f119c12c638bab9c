package catalog

import (
	"cmp"
	"fmt"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/ring"
)

// The width of a stream, table or view is its number of partitions. A definition without a width has the cluster's original partition count, so
// growing the cluster changes no definition.

// ReasonStaleWidth means that a write was placed by a width that its stream or table no longer has. The writer must place it again.
const ReasonStaleWidth = "STALE_WIDTH"

// CurrentPartitions returns the number of the cluster's partitions.
func CurrentPartitions(st *internalv1.ClusterState) int { return int(st.GetPartitionCount()) }

// In a cluster of more than smallCluster nodes, a new object has at most moderateWidth partitions. The loss of a node then reaches few objects,
// and the cost of an object does not grow with the cluster.
const smallCluster, moderateWidth = 8, 16

// DefaultWidth returns the width of a new object whose definition states none.
func DefaultWidth(st *internalv1.ClusterState) int {
	nodes := 0
	for _, m := range st.GetMembers() {
		if m.State != removed && m.State != internalv1.MemberState_MEMBER_STATE_DRAINED {
			nodes++
		}
	}
	if nodes > smallCluster && stateHas(st, moderateDefaultWidth) {
		return min(CurrentPartitions(st), moderateWidth)
	}
	return CurrentPartitions(st)
}

// CoordinatorPartitions returns the number of partitions to which the names of groups, transactions and background tasks are hashed.
func CoordinatorPartitions(st *internalv1.ClusterState) int {
	if stateHas(st, coordinatorsFollowGrowth) {
		return CurrentPartitions(st)
	}
	return OriginalPartitions(st)
}

// OriginalPartitions returns the partition count with which the cluster was created.
func OriginalPartitions(st *internalv1.ClusterState) int {
	return int(cmp.Or(st.GetOriginalPartitions(), st.GetPartitionCount()))
}

// ViewWidth returns the width of a view, or of a table's rows.
func ViewWidth(st *internalv1.ClusterState, v *internalv1.ViewDef) int {
	return cmp.Or(int(v.GetPartitions()), OriginalPartitions(st))
}

// StreamWidth returns the width of a stream, or of a table's log.
func StreamWidth(st *internalv1.ClusterState, s *streamv1.Stream) int {
	return cmp.Or(int(s.GetTopic().GetPartitions()), OriginalPartitions(st))
}

// Layout returns the mapping from the partitions of a stream, or of a table's log, to the cluster's.
func Layout(st *internalv1.ClusterState, s *streamv1.Stream) ring.Topic {
	if t := s.GetTopic(); t != nil {
		return ring.TopicOf(t)
	}
	n := OriginalPartitions(st)
	return ring.Topic{Partitions: n, Cluster: n}
}

// HasPartition reports whether a log, which may be a lane, has a partition in the cluster's partition p.
func HasPartition(st *internalv1.ClusterState, s *streamv1.Stream, p ids.PartitionID) bool {
	_, ok := Layout(st, s).Partition(p, int(s.GetTopic().GetLane()))
	return ok
}

// StoredWidth returns the value of ViewDef.Partitions for a width. It is 0 for the original count.
func StoredWidth(st *internalv1.ClusterState, width int) uint32 {
	if width == OriginalPartitions(st) {
		return 0
	}
	return uint32(width)
}

// DirectTopic returns the Topic of a log that occupies the cluster's partitions below width. It is nil for the original count.
func DirectTopic(st *internalv1.ClusterState, width int) *millracev1.Topic {
	if width == OriginalPartitions(st) {
		return nil
	}
	return &millracev1.Topic{Partitions: uint32(width), ClusterPartitions: uint32(width)}
}

// CheckWidth rejects a width that a table or view cannot have, because each of its partitions needs one of the cluster's.
func CheckWidth(st *internalv1.ClusterState, name string, width int) error {
	n := CurrentPartitions(st)
	if width <= n {
		return nil
	}
	remedy := "use at most that many"
	if grown := (width + n - 1) / n * n; grown <= MaxPartitions {
		remedy = fmt.Sprintf("first run millrace cluster grow --partitions %d", grown)
	}
	return fault.SQL(fault.Invalid, "22023", "%q cannot have %d partitions, because the cluster has only %d; %s", OneLine(name), width, n, remedy)
}

// newWidth returns the width of a stream or table that is being created.
func newWidth(st *internalv1.ClusterState, def *internalv1.StreamDef) int {
	if def.Internal {
		return cmp.Or(int(def.Stream.Topic.GetPartitions()), OriginalPartitions(st))
	}
	if def.Stream.Source != nil {
		return int(cmp.Or(def.Stream.Topic.GetPartitions(), def.Stream.Source.Partitions, st.PartitionCount))
	}
	return cmp.Or(int(def.Stream.Topic.GetPartitions()), DefaultWidth(st))
}
