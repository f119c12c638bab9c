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

func drafting(st *internalv1.ClusterState, tick uint64) *application {
	a := &application{st: fork(st), index: st.Index + 1, cmd: &internalv1.Command{Version: st.Version, Tick: tick}, res: &internalv1.CommandResult{}}
	a.st.Index = a.index
	return a
}

// Without returns a state that lacks some objects and their belongings. The objects that depend on them stay.
func Without(st *internalv1.ClusterState, ids []uint64) *internalv1.ClusterState {
	a, drop := drafting(st, 0), setOf(ids)
	a.addQueueStreams(drop)
	drop.add(a.graph().Belongings(depgraph.Owns, drop.ids()...))
	a.forget(drop)
	for i, v := range a.st.Views {
		if indexes := except(v.Indexes, drop); len(indexes) < len(v.Indexes) {
			a.editView(i).Indexes = indexes
		}
	}
	for i, s := range a.st.Streams {
		if uniques := slices.DeleteFunc(slices.Clone(s.Uniques), func(u *internalv1.UniqueDef) bool { return drop[u.Index] }); len(uniques) < len(s.Uniques) {
			def := editStream(s)
			def.Uniques = uniques
			a.setStream(i, def)
		}
	}
	return a.st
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
	a := drafting(st, cmd.Tick)
	err := a.part(cmd, cmd.By, func(p *application) error { return p.stageChange(d.Group) })
	if err == nil {
		err = a.part(cmd, cmd.By, (*application).switchChange)
	}
	if err != nil {
		return nil, err
	}
	d.Changes, d.NextId = append(d.Changes, &internalv1.Command{Op: cmd.Op}), a.st.NextObjectId
	return a.st, nil
}

// EndDraft completes a deployment that was begun in st, and returns the state after its switch.
func EndDraft(st *internalv1.ClusterState, d *internalv1.Deployment, tick, by uint64) (*internalv1.ClusterState, error) {
	if size := proto.Size(d); size > maxRebuiltPlans {
		return nil, fault.New(fault.TooLarge, "the plans of the new views have %d bytes, but the limit is %d; apply fewer changes at a time", size, maxRebuiltPlans)
	}
	a := drafting(st, tick)
	d.Digest, d.NextId = a.digestFor(d), max(d.NextId, d.Group+1)
	if err := a.stage(d, by); err != nil {
		return nil, err
	}
	return a.st, a.switchTo(d, by)
}

// DraftStep returns the state after a step of a job, as if it did not have to wait for rows.
func DraftStep(st *internalv1.ClusterState, step *internalv1.JobStep, tick, by uint64) (*internalv1.ClusterState, error) {
	a := drafting(st, tick)
	a.cmd.By = by
	next, _, err := a.rehearse(&internalv1.JobPlan{Steps: []*internalv1.JobStep{step}})
	return next, err
}
