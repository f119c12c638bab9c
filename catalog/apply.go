package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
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

// EmptyState is the state before the first command.
func EmptyState() *internalv1.ClusterState { return &internalv1.ClusterState{Version: 1} }

// Apply returns the state after cmd, which was committed at index, and the command's result. It neither modifies its arguments nor retains any part of
// cmd. If it rejects the command, it returns a *fault.Error and the pointer st.
//
// ReserveTicks, TakeNumbers and TakeProducerIds do not raise the state's index, because no node acts on them. Ticks carry the index, and would otherwise
// wait until every node has applied a reservation.
func Apply(st *internalv1.ClusterState, index uint64, cmd *internalv1.Command) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	a := &application{st: fork(st), index: index, cmd: cmd, res: &internalv1.CommandResult{}}
	err := a.dispatch(st)
	if err == nil && a.changed {
		a.dropSuperseded(st)
		err = a.reconcileJobs(st)
	}
	if err != nil {
		return st, nil, err
	}
	if !a.changed {
		a.res.Index = st.Index
		return st, a.res, nil
	}
	a.st.Version = max(a.st.Version, cmd.Version)
	a.recordChange()
	switch cmd.Op.(type) {
	case *internalv1.Command_ReserveTicks, *internalv1.Command_TakeNumbers, *internalv1.Command_TakeProducerIds:
	default:
		a.st.Index = index
	}
	a.res.Index, a.res.ClusterId = a.st.Index, a.st.ClusterId
	return a.st, a.res, nil
}

// maxChanges is the number of recent changes that the state keeps until the audit log has recorded them.
const maxChanges = 500

// recordChange records the origin of a catalog change for the audit log.
func (a *application) recordChange() {
	if a.cmd.Origin == nil {
		return
	}
	kept := a.st.Changes[max(0, len(a.st.Changes)-maxChanges+1):]
	a.st.Changes = append(slices.Clone(kept), &internalv1.Change{Index: a.index, TimeUs: int64(a.cmd.TimeUs), Origin: proto.CloneOf(a.cmd.Origin)})
}

// application holds one command while it is applied. st is a shallow copy that shares its slices with the published state, so a rule must clone a slice
// before it changes it.
type application struct {
	st      *internalv1.ClusterState
	index   uint64
	cmd     *internalv1.Command
	res     *internalv1.CommandResult
	changed bool

	ownAccess bool // st.Access has been cloned
	deploying bool // the command is part of a deployment, which checks the readers of its views at its end
}

// fork returns a shallow copy of the state.
func fork(st *internalv1.ClusterState) *internalv1.ClusterState {
	return &internalv1.ClusterState{
		Version: st.Version, ClusterId: st.ClusterId, Index: st.Index, PartitionCount: st.PartitionCount,
		Replicas: st.Replicas, Members: st.Members, Partitions: st.Partitions, Streams: st.Streams, Views: st.Views,
		TickCeiling: st.TickCeiling, NextObjectId: st.NextObjectId, PlainViews: st.PlainViews,
		UsedNames: st.UsedNames, Generation: st.Generation, Receivers: st.Receivers, Silences: st.Silences, HadBuiltIn: st.HadBuiltIn,
		LastBroker: st.LastBroker, TopicsClusterId: st.TopicsClusterId, NextProducerId: st.NextProducerId, KafkaEntities: st.KafkaEntities,
		Secrets: st.Secrets, Connections: st.Connections, Sinks: st.Sinks, Access: st.Access, Changes: st.Changes,
		RestoredTick: st.RestoredTick, Schemas: st.Schemas, Sequences: st.Sequences, Types: st.Types, Locks: st.Locks, Functions: st.Functions,
		Archive: st.Archive, Dashboards: st.Dashboards, OriginalPartitions: st.OriginalPartitions, Growths: st.Growths,
		LostTicks: st.LostTicks, ResourceGroups: st.ResourceGroups, Queues: st.Queues, QueueStateLog: st.QueueStateLog,
		Jobs: st.Jobs, FinishedJobs: st.FinishedJobs, LastJobId: st.LastJobId, RuleFiles: st.RuleFiles, MigratedBelow: st.MigratedBelow,
		Erasures: st.Erasures, ErasedIndex: st.ErasedIndex, History: st.History,
		ForcedTicks: st.ForcedTicks, ProjectObjects: st.ProjectObjects,
	}
}

func (a *application) dispatch(old *internalv1.ClusterState) error {
	if b, ok := a.cmd.Op.(*internalv1.Command_Bootstrap); ok {
		return a.bootstrap(b.Bootstrap)
	}
	if old.ClusterId == "" {
		return fault.New(fault.Unavailable, "the cluster is not bootstrapped yet; try again shortly")
	}
	if a.cmd.ForJob != nil {
		if _, err := a.jobAsSeen(a.cmd.ForJob); err != nil {
			return err
		}
	}
	switch op := a.cmd.Op.(type) {
	case *internalv1.Command_RaiseVersion:
		a.changed = a.cmd.Version > old.Version // Apply copies the version
		a.migrate(a.cmd.Version, op.RaiseVersion.LenientBelow)
		a.keepEarlierRules(a.cmd.Version, op.RaiseVersion.Skipped_18)
		return nil
	case *internalv1.Command_StartJob:
		return a.startJob(op.StartJob)
	case *internalv1.Command_UpdateJob:
		return a.updateJob(op.UpdateJob)
	case *internalv1.Command_ControlView:
		return a.controlView(op.ControlView)
	case *internalv1.Command_ChangeResourceGroup:
		return a.changeResourceGroup(op.ChangeResourceGroup)
	case *internalv1.Command_UpdateErasure:
		return a.updateErasure(op.UpdateErasure)
	case *internalv1.Command_VacuumTable:
		return a.vacuumTable(op.VacuumTable)
	case *internalv1.Command_RegisterMember:
		return a.registerMember(op.RegisterMember)
	case *internalv1.Command_SetMemberState:
		return a.setMemberState(op.SetMemberState)
	case *internalv1.Command_RemoveMember:
		return a.removeMember(op.RemoveMember)
	case *internalv1.Command_CreateStream:
		return a.createStream(op.CreateStream)
	case *internalv1.Command_KeepChanges:
		return a.keepChanges(op.KeepChanges)
	case *internalv1.Command_CreateTable:
		return a.createTable(op.CreateTable)
	case *internalv1.Command_CreateView:
		return a.createView(op.CreateView)
	case *internalv1.Command_CreatePlainView:
		return a.createPlainView(op.CreatePlainView)
	case *internalv1.Command_RenameObject:
		return a.renameObject(op.RenameObject)
	case *internalv1.Command_CreateSchema:
		return a.createSchema(op.CreateSchema)
	case *internalv1.Command_DropSchema:
		return a.dropSchema(op.DropSchema)
	case *internalv1.Command_CommentOn:
		return a.commentOn(op.CommentOn)
	case *internalv1.Command_AlterColumns:
		return a.alterColumns(op.AlterColumns)
	case *internalv1.Command_SetNumbers:
		return a.setNumbers(op.SetNumbers)
	case *internalv1.Command_CreateSequence:
		return a.createSequence(op.CreateSequence)
	case *internalv1.Command_AlterSequence:
		return a.alterSequence(op.AlterSequence)
	case *internalv1.Command_DropSequences:
		return a.dropSequences(op.DropSequences)
	case *internalv1.Command_CreateType:
		return a.createType(op.CreateType)
	case *internalv1.Command_AlterType:
		return a.alterType(op.AlterType)
	case *internalv1.Command_CreateFunction:
		return a.createFunction(op.CreateFunction)
	case *internalv1.Command_DropTypes:
		return a.dropTypes(op.DropTypes)
	case *internalv1.Command_TakeNumbers:
		return a.takeNumbers(op.TakeNumbers)
	case *internalv1.Command_DropObjects:
		return a.dropObjects(op.DropObjects)
	case *internalv1.Command_SetPartition:
		return a.setPartitions(op.SetPartition)
	case *internalv1.Command_WidenView:
		return a.widenView(op.WidenView)
	case *internalv1.Command_CancelWidening:
		return a.cancelWidening(op.CancelWidening)
	case *internalv1.Command_RecordEventTimes:
		return a.recordEventTimes(op.RecordEventTimes)
	case *internalv1.Command_GrowCluster:
		return a.growCluster(op.GrowCluster)
	case *internalv1.Command_ForcePartition:
		return a.forcePartition(op.ForcePartition)
	case *internalv1.Command_ForceMajority:
		return a.forceMajority(op.ForceMajority)
	case *internalv1.Command_ReserveTicks:
		return a.reserveTicks(op.ReserveTicks)
	case *internalv1.Command_RestartView:
		return a.restartView(op.RestartView)
	case *internalv1.Command_SwapView:
		return a.swapView(op.SwapView)
	case *internalv1.Command_RecordSwap:
		return a.recordSwap(op.RecordSwap)
	case *internalv1.Command_CancelReplacement:
		return a.cancelReplacement(op.CancelReplacement)
	case *internalv1.Command_DropReplaced:
		return a.dropReplaced(op.DropReplaced)
	case *internalv1.Command_CreateIndex:
		return a.createIndex(op.CreateIndex)
	case *internalv1.Command_ChangeConstraints:
		return a.changeConstraints(op.ChangeConstraints)
	case *internalv1.Command_ChangeLocks:
		return a.changeLocks(op.ChangeLocks)
	case *internalv1.Command_DropIndex:
		return a.dropIndex(op.DropIndex)
	case *internalv1.Command_CreateReceiver:
		return a.createReceiver(op.CreateReceiver)
	case *internalv1.Command_DropReceiver:
		return a.dropReceiver(op.DropReceiver)
	case *internalv1.Command_CreateSilence:
		return a.createSilence(op.CreateSilence)
	case *internalv1.Command_DropSilence:
		return a.dropSilence(op.DropSilence)
	case *internalv1.Command_AlterAlert:
		return a.alterAlert(op.AlterAlert)
	case *internalv1.Command_RegisterBroker:
		return a.registerBroker(op.RegisterBroker)
	case *internalv1.Command_TakeProducerIds:
		return a.takeProducerIDs(op.TakeProducerIds)
	case *internalv1.Command_SetKafkaEntities:
		return a.setKafkaEntities(op.SetKafkaEntities)
	case *internalv1.Command_AlterTopic:
		return a.alterTopic(op.AlterTopic)
	case *internalv1.Command_SetArchive:
		return a.setArchive(op.SetArchive)
	case *internalv1.Command_WidenTable:
		return a.widenTable(op.WidenTable)
	case *internalv1.Command_TruncateStream:
		return a.truncateStream(op.TruncateStream)
	case *internalv1.Command_PinAvroSchemas:
		return a.pinAvroSchemas(op.PinAvroSchemas)
	case *internalv1.Command_CreateSecret:
		return a.createSecret(op.CreateSecret)
	case *internalv1.Command_DropSecret:
		return a.dropSecret(op.DropSecret)
	case *internalv1.Command_CreateConnection:
		return a.createConnection(op.CreateConnection)
	case *internalv1.Command_DropConnection:
		return a.dropConnection(op.DropConnection)
	case *internalv1.Command_CreateSink:
		return a.createSink(op.CreateSink)
	case *internalv1.Command_AlterConnector:
		return a.alterConnector(op.AlterConnector)
	case *internalv1.Command_CreateDashboard:
		return a.createDashboard(op.CreateDashboard)
	case *internalv1.Command_AlterDashboard:
		return a.alterDashboard(op.AlterDashboard)
	case *internalv1.Command_DropDashboard:
		return a.dropDashboards(op.DropDashboard)
	case *internalv1.Command_AdoptObjects:
		return a.adoptObjects(op.AdoptObjects)
	case *internalv1.Command_CreateRules:
		return a.createRules(op.CreateRules)
	case *internalv1.Command_DropRules:
		return a.dropRules(op.DropRules)
	case *internalv1.Command_CreateQueue:
		return a.createQueue(op.CreateQueue)
	case *internalv1.Command_AlterQueue:
		return a.alterQueue(op.AlterQueue)
	case *internalv1.Command_ChangeShareGroup:
		return a.changeShareGroup(op.ChangeShareGroup)
	case *internalv1.Command_ChangeAccess:
		return a.changeAccess(op.ChangeAccess)
	}
	return fault.New(fault.Internal, "the command has no operation")
}

func (a *application) bootstrap(b *internalv1.Bootstrap) error {
	if a.st.ClusterId != "" {
		return fault.New(fault.Exists, "the cluster is already bootstrapped as %s; a data directory can be bootstrapped only once", a.st.ClusterId).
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
	a.st.ClusterId, a.st.PartitionCount, a.st.Replicas = b.ClusterId, b.PartitionCount, b.Replicas
	a.st.Members, a.st.NextObjectId = []*internalv1.Member{m}, 1
	a.st.Partitions = make([]*internalv1.PartitionConfig, b.PartitionCount)
	for p := range a.st.Partitions {
		a.st.Partitions[p] = &internalv1.PartitionConfig{
			Id: uint32(p), Epoch: 1, EpochIndex: a.index, Primary: m.Id, Replicas: []string{m.Id}, InSync: []string{m.Id},
		}
	}
	if b.Access != nil {
		a.st.Access = proto.CloneOf(b.Access)
	}
	a.res.Member = m
	a.changed = true
	return nil
}

// reserveTicks never lowers the ceiling, because a leader may already have issued ticks up to it.
func (a *application) reserveTicks(r *internalv1.ReserveTicks) error {
	if r.Ceiling <= a.st.TickCeiling {
		return fault.New(fault.Stale, "ticks up to %d are already reserved, but %d was requested", a.st.TickCeiling, r.Ceiling)
	}
	a.st.TickCeiling = r.Ceiling
	a.endLostTicks(r.Ceiling)
	a.changed = true
	return nil
}

// SetVoters copies the voters of the Raft configuration that was committed at index into Member.voter.
func SetVoters(st *internalv1.ClusterState, index uint64, voters []string) *internalv1.ClusterState {
	var out *internalv1.ClusterState
	for i, m := range st.Members {
		if voter := slices.Contains(voters, m.Id); voter != m.Voter {
			if out == nil {
				out = fork(st)
				out.Members, out.Index = slices.Clone(st.Members), index
			}
			c := cloneMember(m)
			c.Voter = voter
			out.Members[i] = c
		}
	}
	if out == nil {
		return st
	}
	return out
}

// without returns a copy of list that lacks x.
func without(list []string, x string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(e string) bool { return e == x })
}

// sameSet reports whether two lists without duplicates have the same elements.
func sameSet(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(e string) bool { return !slices.Contains(b, e) })
}

// OneLine replaces control characters, so that a name from a user cannot break a message into lines.
func OneLine(s string) string { return strings.Map(printable, s) }

func printable(r rune) rune {
	if r < ' ' {
		return '?'
	}
	return r
}

// Try returns the state and the result that a command would produce, without committing it.
func Try(st *internalv1.ClusterState, cmd *internalv1.Command) (*internalv1.ClusterState, *internalv1.CommandResult, error) {
	return Apply(st, st.Index+1, cmd)
}
