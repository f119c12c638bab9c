package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
)

// The functions in this file compute the states against which a project is planned. None of these is ever committed.

// drafting returns a copy of a state, and the header of an imagined next entry.
func drafting(st *internalv1.ClusterState, tick uint64) (*workingState, header) {
	w := newWorkingState(fork(st))
	w.st.Index++
	return w, header{Index: w.st.Index, Version: st.Version, Tick: tick}
}

// Without returns a state that lacks some objects and their belongings. The objects that depend on them stay.
func Without(st *internalv1.ClusterState, ids []uint64) *internalv1.ClusterState {
	w, _ := drafting(st, 0)
	drop := setOf(ids)
	addQueueStreams(w.st, drop)
	drop.add(depgraph.Of(w.st).Belongings(depgraph.Owns, drop.ids()...))
	deleteDefinitions(w, drop)
	for i, v := range w.st.Views {
		if indexes := except(v.Indexes, drop); len(indexes) < len(v.Indexes) {
			w.editView(i).Indexes = indexes
		}
	}
	for i, s := range w.st.Streams {
		if uniques := slices.DeleteFunc(slices.Clone(s.Uniques), func(u *internalv1.UniqueDef) bool { return drop[u.Index] }); len(uniques) < len(s.Uniques) {
			def := editStream(s)
			def.Uniques = uniques
			setStream(w, i, def)
		}
	}
	return w.st
}

// BeginDraft returns an empty deployment that first removes some plain views and functions, and the state for planning its first change.
func BeginDraft(st *internalv1.ClusterState, removed []uint64) (*internalv1.Deployment, *internalv1.ClusterState) {
	next := Without(st, removed)
	next.NextObjectId++
	return &internalv1.Deployment{Group: st.NextObjectId, Removed: removed}, next
}

// Draft adds a command to a deployment, and returns the state for planning the next one. It stores the ID of the command's object in it.
func Draft(st *internalv1.ClusterState, d *internalv1.Deployment, cmd *internalv1.Command) (*internalv1.ClusterState, error) {
	idOf := func(name string) uint64 {
		o, _, _ := findObject(st, name)
		return cmp.Or(o.id, st.NextObjectId)
	}
	switch op := cmd.Op.(type) {
	case *internalv1.Command_CreateView:
		def := op.CreateView.Def
		def.Id, def.Replaces = st.NextObjectId, st.NextObjectId
		if o, _, _ := findObject(st, def.Name); o.kind == viewKind(def) {
			def.Replaces = o.id
		}
	case *internalv1.Command_CreatePlainView:
		op.CreatePlainView.Def.Id = idOf(op.CreatePlainView.Def.Name)
	case *internalv1.Command_CreateFunction:
		op.CreateFunction.Def.Id = idOf(op.CreateFunction.Def.Name)
	case *internalv1.Command_CreateStream:
		if op.CreateStream.Def.Stream.Id = st.NextObjectId; op.CreateStream.Def.ChangelogOf > d.Group {
			return nil, fault.SQL(fault.NotFound, "55000", "%q does not exist yet, and its view is being built too; apply the two changes one after the other",
				op.CreateStream.Def.Stream.Name)
		}
	case *internalv1.Command_AlterAlert:
	default:
		return nil, fault.New(fault.Internal, "a deployment cannot have the command %T", cmd.Op)
	}
	w, head := drafting(st, cmd.Tick)
	err := stagePlanned(w, head, cmd, cmd.By, d.Group)
	if err == nil {
		err = switchPlanned(w, head, cmd, cmd.By)
	}
	if err != nil {
		return nil, err
	}
	d.Changes, d.NextId = append(d.Changes, &internalv1.Command{Op: cmd.Op}), w.st.NextObjectId
	return w.st, nil
}

// EndDraft completes a deployment that was begun in st, and returns the state after its switch.
func EndDraft(st *internalv1.ClusterState, d *internalv1.Deployment, tick, by uint64) (*internalv1.ClusterState, error) {
	if size := proto.Size(d); size > maxRebuiltPlans {
		return nil, fault.New(fault.TooLarge, "the plans of the new views have %d bytes, but the limit is %d; apply fewer changes at a time", size, maxRebuiltPlans)
	}
	w, cmd := drafting(st, tick)
	d.Digest, d.NextId = digestFor(w.st, d), max(d.NextId, d.Group+1)
	if err := stageDeployment(w, cmd, d, by); err != nil {
		return nil, err
	}
	return w.st, switchDeployment(w, cmd, d, by)
}

// DraftStep returns the state after a step of a job, as if it did not have to wait for rows.
func DraftStep(st *internalv1.ClusterState, step *internalv1.JobStep, tick, by uint64) (*internalv1.ClusterState, error) {
	w, cmd := drafting(st, tick)
	cmd.By = by
	next, _, err := rehearsePlan(w.st, cmd, &internalv1.JobPlan{Steps: []*internalv1.JobStep{step}})
	return next, err
}
