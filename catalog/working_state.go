package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// workingState is the next state while a command is applied. st shares its slices and messages with the published state, so a rule must copy them
// before it changes them, as the methods in this file do. A rule that only reads receives the ClusterState instead.
type workingState struct {
	st *internalv1.ClusterState
	// changed makes Apply publish st. Otherwise Apply discards it, and the command does not raise the state's index.
	changed    bool
	ids        objectIDs
	privileges *privileges
}

// newWorkingState returns a working state that assigns to the fields of st. A published state must therefore be forked first.
func newWorkingState(st *internalv1.ClusterState) *workingState {
	return &workingState{st: st, ids: objectIDs{next: &st.NextObjectId}, privileges: &privileges{access: &st.Access}}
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
		ForcedTicks: st.ForcedTicks, ProjectObjects: st.ProjectObjects, AddsPartitions: st.AddsPartitions, TableLocks: st.TableLocks,
	}
}

// objectIDs assigns the IDs of new objects.
type objectIDs struct{ next *uint64 }

func (o objectIDs) take() uint64 {
	id := *o.next
	*o.next++
	return id
}

// list gives a rule write access to one list of a working state. Each change copies the list, and marks the state as changed.
type list[T proto.Message] struct {
	defs    *[]T
	changed *bool
}

// listOf returns the list for a field of w.st.
func listOf[T proto.Message](w *workingState, field *[]T) list[T] {
	return list[T]{defs: field, changed: &w.changed}
}

// all returns the definitions, which the caller must not modify.
func (l list[T]) all() []T { return *l.defs }

// replaceAll stores a list that shares no array with the published one.
func (l list[T]) replaceAll(defs []T) { *l.defs, *l.changed = defs, true }

// put replaces the definition at an index, or appends def if the index is -1.
func (l list[T]) put(at int, def T) {
	if at < 0 {
		l.insert(len(l.all()), def)
		return
	}
	defs := slices.Clone(l.all())
	defs[at] = def
	l.replaceAll(defs)
}

func (l list[T]) insert(at int, def T) { l.replaceAll(slices.Insert(slices.Clone(l.all()), at, def)) }

func (l list[T]) remove(at int) { l.replaceAll(slices.Delete(slices.Clone(l.all()), at, at+1)) }

// edit replaces the definition at an index with a copy that the caller may modify.
func (l list[T]) edit(at int) T {
	def := proto.CloneOf(l.all()[at])
	l.put(at, def)
	return def
}

// These methods are list.edit for the lists that many rules change. Streams have setStream instead, which also updates their lanes.

func (w *workingState) editView(at int) *internalv1.ViewDef {
	return listOf(w, &w.st.Views).edit(at)
}

func (w *workingState) editPlainView(at int) *internalv1.PlainViewDef {
	return listOf(w, &w.st.PlainViews).edit(at)
}

func (w *workingState) editSink(at int) *internalv1.SinkDef {
	return listOf(w, &w.st.Sinks).edit(at)
}

func (w *workingState) editFunction(at int) *internalv1.FunctionDef {
	return listOf(w, &w.st.Functions).edit(at)
}

func (w *workingState) editType(at int) *internalv1.TypeDef {
	return listOf(w, &w.st.Types).edit(at)
}

func (w *workingState) editSequence(at int) *internalv1.SequenceDef {
	return listOf(w, &w.st.Sequences).edit(at)
}

func (w *workingState) editSchema(at int) *internalv1.SchemaDef {
	return listOf(w, &w.st.Schemas).edit(at)
}

func (w *workingState) editJob(at int) *internalv1.Job {
	return listOf(w, &w.st.Jobs).edit(at)
}
