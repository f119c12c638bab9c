package catalog

import (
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
func (a *application) forceMajority(f *internalv1.ForceMajority) error {
	if _, m := FindMember(a.st, f.Voter); m == nil || m.State == removed {
		return fault.New(fault.NotFound, "%s is not a member", OneLine(f.Voter)).WithReason(ReasonUnknownMember)
	}
	a.st.Members = SetVoters(a.st, a.index, []string{f.Voter}).Members
	a.st.TickCeiling = max(a.st.TickCeiling, f.Ceiling)
	a.st.Generation = max(a.st.Generation+1, a.cmd.TimeUs)
	a.st.NextObjectId += objectGap
	a.st.Streams = slices.Clone(a.st.Streams)
	for i, s := range a.st.Streams {
		if s.NextNumber > 0 {
			s = proto.CloneOf(s)
			s.NextNumber += numberGap
			a.st.Streams[i] = s
		}
	}
	a.advanceSequences()
	a.noteForcedRecovery()
	a.st.Partitions = slices.Clone(a.st.Partitions)
	for i, p := range a.st.Partitions {
		next := ClonePartition(p)
		next.Epoch, next.EpochIndex, next.HandoverTo = p.Epoch+epochGap, a.index, ""
		a.st.Partitions[i] = next
	}
	a.changed = true
	return nil
}

// KeepsHistory reports whether nodes record and compare the commands that they apply. Release 0.4.0 cannot read a snapshot with that record.
func KeepsHistory(st *internalv1.ClusterState) bool { return st.GetVersion() > release04 }
