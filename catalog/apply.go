package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Limits that keep the state small enough for a snapshot, and cheap to publish.
const (
	MaxPartitions      = 4096
	MaxReplicas        = 7
	maxMembers         = 1000   // excluding removed members
	MaxMemberRecords   = 10_000 // including removed members, whose IDs must never be reused
	maxObjects         = 20_000 // streams, tables, views and everything else in their namespace
	previousMaxObjects = 10_000
	MaxName            = 63  // bytes in the name of a member, zone or object other than a stream
	maxStreamName      = 249 // bytes, as for a Kafka topic
	MaxAddress         = 255 // bytes
	maxDefinition      = 4 << 20
)

// Reasons with which commands are rejected. Clients rely on their values.
const (
	ReasonForeignCluster = "FOREIGN_CLUSTER"      // the node's data belongs to another cluster
	ReasonNameTaken      = "NAME_TAKEN"           // a live member has the name
	ReasonMemberRemoved  = "MEMBER_REMOVED"       // the ID was removed and cannot rejoin
	ReasonMinInSync      = "MIN_INSYNC"           // fewer in-sync replicas would be left than a commit needs
	ReasonNotInSync      = "NOT_IN_SYNC"          // a primary must come from the in-sync set
	ReasonLastInSync     = "LAST_IN_SYNC"         // no other member has a complete replica
	ReasonDependents     = "DEPENDENTS"           // other objects depend on the object
	ReasonBootstrapped   = "ALREADY_BOOTSTRAPPED" // the cluster exists
	ReasonStillPrimary   = "STILL_PRIMARY"        // the member's partitions must fail over first
	ReasonLastMember     = "LAST_MEMBER"          // no other member would serve
	ReasonMemberState    = "MEMBER_STATE"         // the member's state does not allow the change
	ReasonUnknownMember  = "UNKNOWN_MEMBER"       // no member has the ID or name
	reasonNoHandover     = "NO_HANDOVER"          // a planned change of primary needs a handover
)

// Apply returns the state after cmd, which was committed at index, and the command's result. It neither modifies its arguments nor retains any part of
// cmd. If it rejects the command, it returns a *fault.Error and the pointer st.
//
// ReserveTicks, TakeNumbers and TakeProducerIds do not raise the state's index, because no node acts on them. Ticks carry the index, and would otherwise
// wait until every node has applied a reservation.
func Apply(st *internalv1.ClusterState, index uint64, cmd *internalv1.Command) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	// The rules change a copy, so a rejected command leaves nothing behind, however far it got.
	w, head, res := newWorkingState(fork(st)), headerOf(cmd, index), &internalv1.CommandResult{}
	if err := applyRules(st, w, head, res, cmd); err != nil {
		return st, nil, err
	}
	if !w.changed {
		res.Index = st.Index
		return st, res, nil
	}
	// The version rises last, because the rules must see the one that the cluster had before the command.
	w.st.Version = max(w.st.Version, cmd.Version)
	recordChange(w, head, cmd.Origin)
	switch cmd.Op.(type) {
	case *internalv1.Command_ReserveTicks, *internalv1.Command_TakeNumbers, *internalv1.Command_TakeProducerIds:
	default:
		w.st.Index = index
	}
	res.Index, res.ClusterId = w.st.Index, w.st.ClusterId
	return w.st, res, nil
}

// applyRules applies a command's own rule to w, which is a copy of old, and then the rules that follow every change.
func applyRules(old *internalv1.ClusterState, w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	// A runner that has lost its job must change nothing. Before the bootstrap, dispatch has a better error.
	if command.ForJob != nil && old.ClusterId != "" && command.GetBootstrap() == nil {
		if _, err := jobAsSeen(old, command.ForJob); err != nil {
			return err
		}
	}
	if err := dispatch(w, cmd, res, command); err != nil || !w.changed {
		return err
	}
	// These rules compare the two states, so they also cover what a command has changed indirectly.
	dropSuperseded(w, cmd, old)
	return reconcileJobs(w, cmd, old, command, res.ObjectId)
}

// header is what a rule may know about its command besides the operation. The changes of a job or deployment share the header of their Raft entry.
type header struct {
	Index    uint64 // of the Raft entry
	Version  uint32 // the cluster version whose rules apply
	Tick     uint64
	TimeUs   uint64
	By       uint64 // the role that owns new objects, or 0
	Withhold *internalv1.Withheld
	// InDeployment marks a change of a deployment, which checks the readers of its views after its last change.
	InDeployment bool
}

func headerOf(cmd *internalv1.Command, index uint64) header {
	return header{Index: index, Version: cmd.Version, Tick: cmd.Tick, TimeUs: cmd.TimeUs, By: cmd.By, Withhold: cmd.Withhold}
}

// maxChanges is the number of recent changes that the state keeps until the audit log has recorded them.
const maxChanges = 500

// recordChange records the origin of a catalog change for the audit log.
func recordChange(w *workingState, cmd header, origin *internalv1.Origin) {
	if origin == nil {
		return
	}
	kept := w.st.Changes[max(0, len(w.st.Changes)-maxChanges+1):]
	w.st.Changes = append(slices.Clone(kept), &internalv1.Change{Index: cmd.Index, TimeUs: int64(cmd.TimeUs), Origin: proto.CloneOf(origin)})
}

// without returns a copy of list that lacks x.
func without(list []string, x string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(e string) bool { return e == x })
}

// Try returns the state and the result that a command would produce, without committing it.
func Try(st *internalv1.ClusterState, cmd *internalv1.Command) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	return Apply(st, st.Index+1, cmd)
}
