package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A deployment changes any number of views, alerts and functions at one tick. One entry stages it, which builds its materialized views as a hidden
// replacement group. Another switches to it. See session/project/DESIGN.md.

// CheckNotApplying returns an error while a job applies a project.
func CheckNotApplying(st *internalv1.ClusterState) error {
	for _, job := range st.Jobs {
		if job.Kind == internalv1.Job_KIND_APPLY_PROJECT {
			return fault.SQL(fault.Conflict, sqlInUse, "job %d is applying a project; wait until it has finished (see SHOW JOBS)", job.Id)
		}
	}
	return nil
}

// adoptObjects records which objects projects have defined. Each command also removes those that no longer exist, which bounds the record.
func (a *application) adoptObjects(c *internalv1.AdoptObjects) error {
	all := map[string]uint64{}
	maps.Copy(all, a.st.ProjectObjects)
	for _, name := range c.Remove {
		delete(all, name)
	}
	maps.Copy(all, c.Add)
	a.st.ProjectObjects, a.changed = all, true
	return nil
}

// DeployingJob returns the job whose deployment has a pending view, or nil.
func DeployingJob(st *internalv1.ClusterState, def *internalv1.ViewDef) *internalv1.Job {
	return findJob(st, func(job *internalv1.Job) bool {
		return job.DeploymentGroup != 0 && job.DeploymentGroup == def.ReplacementGroup
	})
}

// DeploymentOf returns the deployment that a job has staged, or nil.
func DeploymentOf(job *internalv1.Job) (d *internalv1.Deployment) {
	if job.DeploymentGroup != 0 {
		d = &internalv1.Deployment{}
		_ = proto.Unmarshal(job.Deployment, d) // advanceProject has encoded it
	}
	return d
}

// StagedViews returns the materialized views and alerts of a deployment, which may be nil.
func StagedViews(d *internalv1.Deployment) (out []*internalv1.ViewDef) {
	for _, change := range d.GetChanges() {
		if c := change.GetCreateView(); c != nil {
			out = append(out, c.Def)
		}
	}
	return out
}

// ErrInterfered is the error of a deployment whose objects another statement has changed.
var ErrInterfered = fault.SQL(fault.Conflict, "55000", "another statement changed or dropped an object of the project while its views were built; apply the project again")

// advanceProject stages a deployment, or switches to the one that the job has staged.
func (a *application) advanceProject(job *internalv1.Job, d *internalv1.Deployment) error {
	staged := DeploymentOf(job)
	if job.Deployment, job.DeploymentGroup = nil, d.GetGroup(); d != nil {
		job.Deployment, _ = proto.MarshalOptions{Deterministic: true}.Marshal(d) // it has been decoded, so it is valid
		return a.stage(d, job.Owner)
	}
	if staged != nil {
		return a.switchTo(staged, job.Owner)
	}
	return nil
}

// abandonDeployment drops the views that a job has staged. The caller may modify job.
func (a *application) abandonDeployment(job *internalv1.Job) {
	if group := job.DeploymentGroup; group != 0 {
		a.st.Views = slices.DeleteFunc(slices.Clone(a.st.Views), func(v *internalv1.ViewDef) bool { return v.ReplacementGroup == group })
		job.Deployment, job.DeploymentGroup = nil, 0
	}
}

// definedBy returns the ID and the inputs of the object that a change defines. replaced is 0, or the object whose name it takes.
func definedBy(change *internalv1.Command) (id, replaced uint64, inputs []uint64) {
	switch op := change.Op.(type) {
	case *internalv1.Command_CreateView:
		return op.CreateView.Def.Id, op.CreateView.Def.Replaces, depgraph.InputsOf(op.CreateView.Def)
	case *internalv1.Command_CreatePlainView:
		return op.CreatePlainView.Def.Id, op.CreatePlainView.Def.Id, depgraph.InputsOf(op.CreatePlainView.Def)
	case *internalv1.Command_CreateFunction:
		return op.CreateFunction.Def.Id, op.CreateFunction.Def.Id, depgraph.InputsOf(op.CreateFunction.Def)
	}
	return change.GetCreateStream().GetDef().GetStream().GetId(), 0, nil
}

// digestFor summarizes the names and definitions of the existing objects on which a deployment relies.
func (a *application) digestFor(d *internalv1.Deployment) uint64 {
	used := slices.Clone(d.Removed)
	for _, change := range d.Changes {
		_, replaced, inputs := definedBy(change)
		used = append(append(used, replaced), inputs...)
	}
	slices.Sort(used)
	var text strings.Builder
	g := a.graph()
	for _, id := range slices.Compact(used) {
		if id >= d.Group {
			break
		}
		n := g.Node(id)
		fmt.Fprintln(&text, n.Name, n.ReplacedBy, a.viewText(id))
		if at := a.stream(cmp.Or(n.Log, id)); at >= 0 {
			fmt.Fprintln(&text, a.st.Streams[at].Stream.Schema)
		} else if at := a.function(id); at >= 0 {
			fmt.Fprintln(&text, a.st.Functions[at].Sql)
		}
	}
	return DigestOf(text.String())
}

// part applies a rule to one change of a deployment, on behalf of a role. A new object gets the ID that was reserved for it.
func (a *application) part(change *internalv1.Command, by uint64, rule func(*application) error) error {
	next := a.st.NextObjectId
	a.st.NextObjectId, _, _ = definedBy(change)
	p := &application{st: a.st, index: a.index, res: &internalv1.CommandResult{}, ownAccess: a.ownAccess, deploying: true,
		cmd: &internalv1.Command{Version: a.cmd.Version, TimeUs: a.cmd.TimeUs, Tick: a.cmd.Tick, By: by, Withhold: change.Withhold, Op: change.Op}}
	err := rule(p)
	a.st.NextObjectId, a.ownAccess, a.changed = max(next, a.st.NextObjectId), p.ownAccess, true
	return err
}

func (a *application) stage(d *internalv1.Deployment, by uint64) error {
	if d.Group != a.st.NextObjectId || d.Digest != a.digestFor(d) {
		return fault.New(fault.Stale, "the catalog has changed since the project was planned")
	}
	for _, change := range d.Changes {
		if err := a.part(change, by, func(p *application) error { return p.stageChange(d.Group) }); err != nil {
			return err
		}
	}
	a.st.NextObjectId = d.NextId
	return nil
}

// stageChange adds the hidden view or the changelog that the command defines.
func (a *application) stageChange(group uint64) error {
	if c := a.cmd.GetCreateStream(); c != nil {
		return a.createStream(c)
	}
	def := proto.CloneOf(a.cmd.GetCreateView().GetDef())
	if def == nil {
		return nil
	}
	if _, err := a.checkAlert(def); err != nil {
		return err
	}
	g := a.graph()
	depgraph.ForgetMissing(def, g) // new plain views and functions are part of the plan, and appear at the switch
	if err := a.checkNoOtherGroup(g, def, group); err != nil {
		return err
	}
	if def.Replaces == def.Id {
		def.CreatedTick, def.ReplacementGroup, def.KeylessPartition = a.cmd.Tick, group, uint32(def.Id%uint64(ViewWidth(a.st, def)))
		a.st.Views = append(slices.Clip(a.st.Views), def)
	} else if a.changesOf(def.Replaces) >= 0 && ViewWidth(a.st, def) != ViewWidth(a.st, a.st.Views[a.view(def.Replaces)]) {
		return errHasTopic(def.Name)
	} else {
		a.addReplacement(def, def.Replaces, group)
	}
	return CheckWidth(a.st, def.Name, int(def.Partitions))
}

// checkNoOtherGroup rejects a staged view if another statement is replacing its predecessor, a reader of that, or one of its inputs.
func (a *application) checkNoOtherGroup(g *depgraph.Graph, def *internalv1.ViewDef, group uint64) error {
	for _, v := range a.st.Views {
		if v.Replaces != 0 && v.ReplacementGroup != group &&
			(v.Replaces == def.Replaces || slices.Contains(depgraph.InputsOf(def), v.Replaces) || slices.Contains(g.Inputs(v.Id), def.Replaces)) {
			return beingReplaced(objectOf(v), "apply the project")
		}
	}
	return nil
}

func (a *application) switchTo(d *internalv1.Deployment, by uint64) error {
	if d.Digest != a.digestFor(d) {
		return ErrInterfered
	}
	before := &application{st: fork(a.st)}
	a.forget(setOf(d.Removed))
	for _, change := range d.Changes {
		if err := a.part(change, by, (*application).switchChange); err != nil {
			return err
		}
	}
	if err := a.checkSwitchedReaders(d, before); err != nil {
		return err
	}
	for _, id := range d.Removed {
		a.completeRemoval(id, before)
	}
	return nil
}

// switchChange makes the object that the command defines visible.
func (a *application) switchChange() error {
	switch op := a.cmd.Op.(type) {
	case *internalv1.Command_CreateStream:
		return nil
	case *internalv1.Command_CreateView:
		return a.switchView(op.CreateView.Def)
	}
	err := a.dispatch(a.st)
	a.st.PlainViews, a.st.Functions = sortedByID(a.st.PlainViews), sortedByID(a.st.Functions) // other objects may have got higher IDs meanwhile
	if id, _, _ := definedBy(a.cmd); err == nil && id != 0 && id != a.res.ObjectId {
		return ErrInterfered
	}
	return err
}

func (a *application) switchView(planned *internalv1.ViewDef) error {
	if planned.Replaces == planned.Id {
		a.displaceBuiltInAlert(planned.Name)
		if _, done, err := a.newObject(kindView, planned.Name, proto.Size(planned), false); done {
			return err
		}
		a.withholdDefaults(planned.Name, depgraph.InputsOf(planned)...)
	}
	at := a.view(planned.Id)
	if at < 0 {
		return ErrInterfered
	}
	def := a.editView(at)
	def.DependsOn, def.CheckedReads = slices.Clone(depgraph.InputsOf(planned)), proto.CloneOf(planned).CheckedReads
	if def.Replaces == def.Id {
		def.Replaces, def.ReplacementGroup = 0, 0
		return nil
	}
	a.redirectReaders(a.st.Views[a.view(def.Replaces)], def)
	a.swapNames(def)
	return nil
}

// checkSwitchedReaders rejects a deployment that breaks an object which it has not defined.
func (a *application) checkSwitchedReaders(d *internalv1.Deployment, before *application) error {
	covered, successors := setOf(slices.Concat(d.Leaving, d.Removed)), map[uint64]uint64{}
	for _, change := range d.Changes {
		if id, replaced, _ := definedBy(change); replaced != 0 {
			covered[replaced], successors[replaced] = true, id
		}
	}
	g := before.graph()
	for _, old := range append(slices.Sorted(maps.Keys(successors)), d.Removed...) {
		was, next := g.Node(old), successors[old]
		if user := callerOf(g, old, depgraph.StoredCall|depgraph.DefaultCall); next == 0 && user != "" {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot replace %v because %s calls it; change that first", was, user)
		}
		for _, n := range g.Readers(old) {
			switch {
			case covered[n.ID] || n.Hidden():
			case next == 0 || next != old && n.IsMaterialized():
				return fault.SQL(fault.Conflict, sqlDependents, "cannot replace %v because %v depends on it; drop that first", was, n)
			default:
				remedy := fmt.Sprintf("%v reads %q, so add new columns only at the end, or drop that first", n, was.Name)
				if err := checkAppendsColumns(was.Name, before.viewColumns(old), a.viewColumns(next), remedy); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// viewColumns returns the columns of a materialized or plain view, or nil for another object.
func (a *application) viewColumns(id uint64) []*millracev1.Column {
	if at := a.view(id); at >= 0 {
		return a.st.Views[at].Columns
	}
	if at := a.plainView(id); at >= 0 {
		return a.st.PlainViews[at].Columns
	}
	return nil
}

// completeRemoval passes the privileges on a removed object to the one that has taken its name, and detaches the readers that are about to be dropped.
func (a *application) completeRemoval(id uint64, before *application) {
	g, name := a.graph(), before.graph().Node(id).Name
	a.disown(access.Relation, name)
	at, had := before.findObject(access.Relation, name)
	if _, taken, _ := findObject(a.st, name); taken && had {
		proto.Merge(a.entry(access.Relation, name), before.st.Access.Objects[at])
	}
	for _, n := range before.graph().Readers(id) {
		switch g.Node(n.ID).Class {
		case depgraph.View, depgraph.Alert:
			depgraph.ForgetMissing(a.editView(a.view(n.ID)), g)
		case depgraph.PlainView:
			depgraph.ForgetMissing(a.editPlainView(a.plainView(n.ID)), g)
		case depgraph.Function:
			depgraph.ForgetMissing(a.editFunction(a.function(n.ID)), g)
		}
	}
}

func sortedByID[T interface{ GetId() uint64 }](defs []T) []T {
	return slices.SortedFunc(slices.Values(defs), func(a, b T) int { return cmp.Compare(a.GetId(), b.GetId()) })
}

func setOf(ids []uint64) dropSet {
	out := dropSet{}
	for _, id := range ids {
		out[id] = true
	}
	return out
}

// forget deletes definitions without any check, and leaves the references to them.
func (a *application) forget(drop dropSet) {
	st := a.st
	st.Streams, st.Views, st.PlainViews = exceptByID(st.Streams, drop, streamID), except(st.Views, drop), except(st.PlainViews, drop)
	st.Functions, st.Types, st.Sequences, st.Schemas = except(st.Functions, drop), except(st.Types, drop), except(st.Sequences, drop), except(st.Schemas, drop)
	st.Sinks, st.Queues, st.Silences, st.Dashboards = except(st.Sinks, drop), except(st.Queues, drop), except(st.Silences, drop), except(st.Dashboards, drop)
	st.Secrets, st.Connections, st.Receivers = except(st.Secrets, drop), except(st.Connections, drop), except(st.Receivers, drop)
}
