package catalog

import (
	"errors"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// errNoRule is how the switch for one kind of object declines a command. It never leaves dispatch.
var errNoRule = errors.New("no rule for the command")

// dispatch applies the rule for a command's operation. The command may be a Raft entry, or a change of a job or deployment.
func dispatch(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	if b, ok := command.Op.(*internalv1.Command_Bootstrap); ok {
		return bootstrap(w, cmd, res, b.Bootstrap)
	}
	if w.st.ClusterId == "" {
		return fault.New(fault.Unavailable, "the cluster is not bootstrapped yet; try again shortly")
	}
	for _, apply := range [...]func(*workingState, header, *internalv1.CommandResult, *internalv1.Command) error{
		applyToTopology, applyToCounters, applyToCluster, applyToNamespace, applyToStreams, applyToTables,
		applyToViews, applyToExpressions, applyToConnectors, applyToMonitoring, applyToJobs,
	} {
		if err := apply(w, cmd, res, command); err != errNoRule {
			return err
		}
	}
	return fault.New(fault.Internal, "the command has no operation")
}

// applyToTopology selects among the rules for members and partition configurations.
func applyToTopology(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_RegisterMember:
		return topologyOf(w, cmd.Index, res).registerMember(op.RegisterMember)
	case *internalv1.Command_SetMemberState:
		return topologyOf(w, cmd.Index, res).setMemberState(op.SetMemberState)
	case *internalv1.Command_SetMaintenance:
		return topologyOf(w, cmd.Index, res).setMaintenance(op.SetMaintenance, int64(cmd.TimeUs))
	case *internalv1.Command_RemoveMember:
		return topologyOf(w, cmd.Index, res).removeMember(op.RemoveMember)
	case *internalv1.Command_RegisterBroker:
		return topologyOf(w, cmd.Index, res).registerBroker(op.RegisterBroker)
	case *internalv1.Command_SetPartition:
		return topologyOf(w, cmd.Index, res).setPartitions(op.SetPartition)
	case *internalv1.Command_ForcePartition:
		return forcePartition(w, cmd, res, op.ForcePartition)
	case *internalv1.Command_ForceMajority:
		return forceMajority(w, cmd, op.ForceMajority)
	case *internalv1.Command_GrowCluster:
		return growCluster(w, cmd, op.GrowCluster)
	}
	return errNoRule
}

// applyToCounters selects among the rules for the counters from which nodes reserve ticks, numbers and producer IDs.
func applyToCounters(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_ReserveTicks:
		return reserveTicks(w, cmd, op.ReserveTicks)
	case *internalv1.Command_TakeNumbers:
		return takeNumbers(w, res, op.TakeNumbers)
	case *internalv1.Command_SetNumbers:
		return setNumbers(w, op.SetNumbers)
	case *internalv1.Command_TakeProducerIds:
		return takeProducerIDs(w, res, op.TakeProducerIds)
	}
	return errNoRule
}

// applyToCluster selects among the rules for the cluster's version, settings, roles and locks.
func applyToCluster(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_RaiseVersion:
		raiseVersion(w, cmd)
		return nil
	case *internalv1.Command_SetArchive:
		return setArchive(w, cmd, op.SetArchive)
	case *internalv1.Command_ChangeResourceGroup:
		return changeResourceGroup(w.st, listOf(w, &w.st.ResourceGroups), res, op.ChangeResourceGroup)
	case *internalv1.Command_SetKafkaEntities:
		return setKafkaEntities(listOf(w, &w.st.KafkaEntities), op.SetKafkaEntities)
	case *internalv1.Command_ChangeAccess:
		return changeAccess(w, cmd, res, op.ChangeAccess)
	case *internalv1.Command_ChangeLocks:
		return changeLocks(w, cmd, op.ChangeLocks)
	}
	return errNoRule
}

// applyToNamespace selects among the rules for schemas, and any object in them.
func applyToNamespace(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateSchema:
		return createSchema(w, cmd, res, op.CreateSchema)
	case *internalv1.Command_DropSchema:
		return dropSchema(w, cmd, res, op.DropSchema)
	case *internalv1.Command_RenameObject:
		return renameObject(w, cmd, res, op.RenameObject)
	case *internalv1.Command_CommentOn:
		return commentOn(w, res, op.CommentOn)
	case *internalv1.Command_DropObjects:
		return dropObjects(w, cmd, res, op.DropObjects)
	}
	return errNoRule
}

// applyToStreams selects among the rules for streams and queues.
func applyToStreams(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateStream:
		return createStream(w, cmd, res, op.CreateStream)
	case *internalv1.Command_AlterTopic:
		return alterTopic(w, cmd, res, op.AlterTopic)
	case *internalv1.Command_TruncateStream:
		return truncateStream(w, res, op.TruncateStream)
	case *internalv1.Command_PinAvroSchemas:
		return pinAvroSchemas(w, op.PinAvroSchemas)
	case *internalv1.Command_RecordEventTimes:
		return recordEventTimes(w, op.RecordEventTimes)
	case *internalv1.Command_CreateQueue:
		return createQueue(w, cmd, res, op.CreateQueue)
	case *internalv1.Command_AlterQueue:
		return alterQueue(w, res, op.AlterQueue)
	case *internalv1.Command_ChangeShareGroup:
		return changeShareGroup(w, cmd, res, op.ChangeShareGroup)
	}
	return errNoRule
}

// applyToTables selects among the rules for tables, and the columns and indexes of any relation.
func applyToTables(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateTable:
		return createTable(w, cmd, res, op.CreateTable)
	case *internalv1.Command_AlterColumns:
		return alterColumns(w, cmd, res, op.AlterColumns)
	case *internalv1.Command_ChangeConstraints:
		return changeConstraints(w, res, op.ChangeConstraints)
	case *internalv1.Command_CreateIndex:
		return createIndex(w, res, op.CreateIndex)
	case *internalv1.Command_DropIndex:
		return dropIndex(w, res, op.DropIndex)
	case *internalv1.Command_WidenTable:
		return widenTable(w, cmd, res, op.WidenTable)
	case *internalv1.Command_VacuumTable:
		return vacuumTable(w, cmd, op.VacuumTable)
	}
	return errNoRule
}

// applyToViews selects among the rules for materialized and plain views, and their replacements.
func applyToViews(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateView:
		return createView(w, cmd, res, op.CreateView)
	case *internalv1.Command_CreatePlainView:
		return createPlainView(w, cmd, res, op.CreatePlainView)
	case *internalv1.Command_ControlView:
		return controlView(w, cmd, res, op.ControlView)
	case *internalv1.Command_RestartView:
		return restartView(w, cmd, op.RestartView)
	case *internalv1.Command_KeepChanges:
		return keepChanges(w, cmd, res, op.KeepChanges)
	case *internalv1.Command_SwapView:
		return swapView(w, cmd, op.SwapView)
	case *internalv1.Command_RecordSwap:
		return recordSwap(w, op.RecordSwap)
	case *internalv1.Command_CancelReplacement:
		return cancelReplacement(w, res, op.CancelReplacement)
	case *internalv1.Command_DropReplaced:
		return dropReplaced(w, op.DropReplaced)
	case *internalv1.Command_WidenView:
		return widenView(w, cmd, res, op.WidenView)
	case *internalv1.Command_CancelWidening:
		return cancelWidening(w, op.CancelWidening)
	}
	return errNoRule
}

// applyToExpressions selects among the rules for the sequences, types and functions that expressions use.
func applyToExpressions(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateSequence:
		return createSequence(w, cmd, res, op.CreateSequence)
	case *internalv1.Command_AlterSequence:
		return alterSequence(w, res, op.AlterSequence)
	case *internalv1.Command_DropSequences:
		return dropSequences(w, cmd, res, op.DropSequences)
	case *internalv1.Command_CreateType:
		return createType(w, cmd, res, op.CreateType)
	case *internalv1.Command_AlterType:
		return alterType(w, cmd, res, op.AlterType)
	case *internalv1.Command_DropTypes:
		return dropTypes(w, res, op.DropTypes)
	case *internalv1.Command_CreateFunction:
		return createFunction(w, cmd, res, op.CreateFunction)
	}
	return errNoRule
}

// applyToConnectors selects among the rules for secrets, connections, sources and sinks.
func applyToConnectors(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_CreateSecret:
		return connectionsOf(w, res).createSecret(op.CreateSecret)
	case *internalv1.Command_DropSecret:
		return connectionsOf(w, res).dropSecret(depgraph.Of(w.st), op.DropSecret)
	case *internalv1.Command_CreateConnection:
		return connectionsOf(w, res).createConnection(depgraph.Of(w.st), cmd.By, op.CreateConnection)
	case *internalv1.Command_DropConnection:
		return connectionsOf(w, res).dropConnection(depgraph.Of(w.st), op.DropConnection)
	case *internalv1.Command_CreateSink:
		return createSink(w, cmd, res, op.CreateSink)
	case *internalv1.Command_AlterConnector:
		return alterConnector(w, cmd, res, op.AlterConnector)
	}
	return errNoRule
}

// applyToMonitoring selects among the rules for alerts, receivers, silences, rule files and dashboards.
func applyToMonitoring(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_AlterAlert:
		return alterAlert(w, res, op.AlterAlert)
	case *internalv1.Command_CreateReceiver:
		return createReceiver(listOf(w, &w.st.Receivers), w.ids, res, op.CreateReceiver)
	case *internalv1.Command_DropReceiver:
		return dropReceiver(w, cmd, res, op.DropReceiver)
	case *internalv1.Command_CreateSilence:
		return createSilence(w.st, listOf(w, &w.st.Silences), w.ids, cmd, res, op.CreateSilence)
	case *internalv1.Command_DropSilence:
		return dropSilence(listOf(w, &w.st.Silences), cmd, op.DropSilence)
	case *internalv1.Command_CreateRules:
		return createRules(w.st, listOf(w, &w.st.RuleFiles), op.CreateRules)
	case *internalv1.Command_DropRules:
		return dropRules(w.st, listOf(w, &w.st.RuleFiles), res, op.DropRules)
	case *internalv1.Command_CreateDashboard:
		return dashboardsOf(w, res).create(cmd.By, op.CreateDashboard)
	case *internalv1.Command_AlterDashboard:
		return dashboardsOf(w, res).alter(op.AlterDashboard)
	case *internalv1.Command_DropDashboard:
		return dashboardsOf(w, res).drop(op.DropDashboard)
	}
	return errNoRule
}

// applyToJobs selects among the rules for jobs, erasures and projects.
func applyToJobs(w *workingState, cmd header, res *internalv1.CommandResult, command *internalv1.Command) error {
	switch op := command.Op.(type) {
	case *internalv1.Command_StartJob:
		return startJob(w, cmd, res, op.StartJob)
	case *internalv1.Command_UpdateJob:
		return updateJob(w, cmd, res, op.UpdateJob)
	case *internalv1.Command_UpdateErasure:
		return updateErasure(w, cmd, op.UpdateErasure)
	case *internalv1.Command_AdoptObjects:
		return adoptObjects(w, op.AdoptObjects)
	}
	return errNoRule
}
