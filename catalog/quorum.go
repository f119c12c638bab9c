package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// After the loss of a quorum, counters skip ahead by these amounts, past any values that the lost nodes may have assigned.
const (
	IndexGap  = 1 << 32 // Raft log entries
	epochGap  = 1 << 16
	objectGap = 1 << 10
	numberGap = 1 << 20 // values of identity columns and sequences
)

// forceMajority makes a node the only voter after the loss of a quorum, and advances all counters.
func forceMajority(w *workingState, cmd header, f *internalv1.ForceMajority) error {
	if _, m := FindMember(w.st, f.Voter); m == nil || m.State == removed {
		return fault.New(fault.NotFound, "%s is not a member", OneLine(f.Voter)).WithReason(ReasonUnknownMember)
	}
	w.st.Members = SetVoters(w.st, cmd.Index, []string{f.Voter}).Members
	w.st.TickCeiling = max(w.st.TickCeiling, f.Ceiling)
	w.st.Generation = max(w.st.Generation+1, cmd.TimeUs)
	w.st.NextObjectId += objectGap
	w.st.Streams = slices.Clone(w.st.Streams)
	for i, s := range w.st.Streams {
		if s.NextNumber > 0 {
			s = proto.CloneOf(s)
			s.NextNumber += numberGap
			w.st.Streams[i] = s
		}
	}
	advanceSequences(w)
	noteForcedRecovery(w, cmd)
	w.st.Partitions = slices.Clone(w.st.Partitions)
	for i, p := range w.st.Partitions {
		next := ClonePartition(p)
		next.Epoch, next.EpochIndex, next.HandoverTo = p.Epoch+epochGap, cmd.Index, ""
		w.st.Partitions[i] = next
	}
	w.changed = true
	return nil
}

// KeepsHistory reports whether nodes record and compare the commands that they apply.
func KeepsHistory(st *internalv1.ClusterState) bool { return stateHas(st, commandHistory) }

// forcePartition forces the configuration of one partition.
func forcePartition(w *workingState, cmd header, res *internalv1.CommandResult, f *internalv1.ForcePartition) error {
	err := topologyOf(w, cmd.Index, res).forceConfig(f)
	if w.changed { // a retry is not another recovery
		noteForcedRecovery(w, cmd)
	}
	return err
}

// maxForcedTicks bounds ClusterState.ForcedTicks.
const maxForcedTicks = 1024

// noteForcedRecovery records a tick from which logs may assign offsets a second time. A forced quorum has no leader that could stamp a tick.
func noteForcedRecovery(w *workingState, cmd header) {
	if stateHas(w.st, forcedRecoveriesAreRecorded) {
		ticks := append(slices.Clone(w.st.ForcedTicks), cmp.Or(cmd.Tick, cmd.TimeUs))
		slices.Sort(ticks)
		w.st.ForcedTicks = ticks[max(0, len(ticks)-maxForcedTicks):]
	}
}

// ForcedBefore returns the tick of the last forced recovery before a record's tick, or 0.
func ForcedBefore(st *internalv1.ClusterState, tick uint64) uint64 {
	if at, _ := slices.BinarySearch(st.ForcedTicks, tick+1); at > 0 {
		return st.ForcedTicks[at-1]
	}
	return 0
}
