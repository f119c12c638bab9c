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
func adoptObjects(w *workingState, c *internalv1.AdoptObjects) error {
	all := map[string]uint64{}
	maps.Copy(all, w.st.ProjectObjects)
	for _, name := range c.Remove {
		delete(all, name)
	}
	maps.Copy(all, c.Add)
	w.st.ProjectObjects, w.changed = all, true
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
func advanceProject(w *workingState, cmd header, job *internalv1.Job, d *internalv1.Deployment) error {
	staged := DeploymentOf(job)
	if job.Deployment, job.DeploymentGroup = nil, d.GetGroup(); d != nil {
		job.Deployment, _ = proto.MarshalOptions{Deterministic: true}.Marshal(d) // it has been decoded, so it is valid
		return stageDeployment(w, cmd, d, job.Owner)
	}
	if staged != nil {
		return switchDeployment(w, cmd, staged, job.Owner)
	}
	return nil
}

// abandonDeployment drops the views that a job has staged. The caller may modify job.
func abandonDeployment(w *workingState, job *internalv1.Job) {
	if group := job.DeploymentGroup; group != 0 {
		w.st.Views = slices.DeleteFunc(slices.Clone(w.st.Views), func(v *internalv1.ViewDef) bool { return v.ReplacementGroup == group })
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
func digestFor(st *internalv1.ClusterState, d *internalv1.Deployment) uint64 {
	used := slices.Clone(d.Removed)
	for _, change := range d.Changes {
		_, replaced, inputs := definedBy(change)
		used = append(append(used, replaced), inputs...)
	}
	slices.Sort(used)
	var text strings.Builder
	g := depgraph.Of(st)
	for _, id := range slices.Compact(used) {
		if id >= d.Group {
			break
		}
		n := g.Node(id)
		fmt.Fprintln(&text, n.Name, n.ReplacedBy, viewText(st, id))
		if at := streamIndex(st, cmp.Or(n.Log, id)); at >= 0 {
			fmt.Fprintln(&text, st.Streams[at].Stream.Schema)
		} else if at := functionIndex(st, id); at >= 0 {
			fmt.Fprintln(&text, st.Functions[at].Sql)
		}
	}
	return DigestOf(text.String())
}

// asPlanned runs the rule for one change of a deployment, on behalf of a role. A new object gets the ID that was reserved for it.
func asPlanned(w *workingState, cmd header, change *internalv1.Command, by uint64, rule func(header, *internalv1.CommandResult) error) error {
	next := w.st.NextObjectId
	w.st.NextObjectId, _, _ = definedBy(change)
	cmd.By, cmd.Withhold, cmd.InDeployment = by, change.Withhold, true
	err := rule(cmd, &internalv1.CommandResult{})
	w.st.NextObjectId, w.changed = max(next, w.st.NextObjectId), true
	return err
}

func stagePlanned(w *workingState, cmd header, change *internalv1.Command, by, group uint64) error {
	return asPlanned(w, cmd, change, by, func(cmd header, res *internalv1.CommandResult) error { return stageChange(w, cmd, res, change, group) })
}

func switchPlanned(w *workingState, cmd header, change *internalv1.Command, by uint64) error {
	return asPlanned(w, cmd, change, by, func(cmd header, res *internalv1.CommandResult) error { return switchChange(w, cmd, res, change) })
}

func stageDeployment(w *workingState, cmd header, d *internalv1.Deployment, by uint64) error {
	if d.Group != w.st.NextObjectId || d.Digest != digestFor(w.st, d) {
		return fault.New(fault.Stale, "the catalog has changed since the project was planned")
	}
	for _, change := range d.Changes {
		if err := stagePlanned(w, cmd, change, by, d.Group); err != nil {
			return err
		}
	}
	w.st.NextObjectId = d.NextId
	return nil
}

// stageChange adds the hidden view or the changelog that a change defines.
func stageChange(w *workingState, cmd header, res *internalv1.CommandResult, change *internalv1.Command, group uint64) error {
	if c := change.GetCreateStream(); c != nil {
		return createStream(w, cmd, res, c)
	}
	def := proto.CloneOf(change.GetCreateView().GetDef())
	if def == nil {
		return nil
	}
	if _, err := checkAlert(w.st, res, def); err != nil {
		return err
	}
	g := depgraph.Of(w.st)
	depgraph.ForgetMissing(def, g) // new plain views and functions are part of the plan, and appear at the switch
	if err := checkNoOtherGroup(w.st, g, def, group); err != nil {
		return err
	}
	if def.Replaces == def.Id {
		def.CreatedTick, def.ReplacementGroup, def.KeylessPartition = cmd.Tick, group, uint32(def.Id%uint64(ViewWidth(w.st, def)))
		def.Slots = placeView(w.st, cmd, def)
		w.st.Views = append(slices.Clip(w.st.Views), def)
	} else if changelogIndex(w.st, def.Replaces) >= 0 && ViewWidth(w.st, def) != ViewWidth(w.st, w.st.Views[viewIndex(w.st, def.Replaces)]) {
		return errHasTopic(def.Name)
	} else {
		addReplacement(w, cmd, def, def.Replaces, group)
	}
	return CheckWidth(w.st, def.Name, int(def.Partitions))
}

// checkNoOtherGroup rejects a staged view if another statement is replacing its predecessor, a reader of that, or one of its inputs.
func checkNoOtherGroup(st *internalv1.ClusterState, g *depgraph.Graph, def *internalv1.ViewDef, group uint64) error {
	for _, v := range st.Views {
		if v.Replaces != 0 && v.ReplacementGroup != group &&
			(v.Replaces == def.Replaces || slices.Contains(depgraph.InputsOf(def), v.Replaces) || slices.Contains(g.Inputs(v.Id), def.Replaces)) {
			return beingReplaced(objectOf(v), "apply the project")
		}
	}
	return nil
}

func switchDeployment(w *workingState, cmd header, d *internalv1.Deployment, by uint64) error {
	if d.Digest != digestFor(w.st, d) {
		return ErrInterfered
	}
	before := fork(w.st)
	// The removed objects go first, because the changes may reuse their names.
	deleteDefinitions(w, setOf(d.Removed))
	for _, change := range d.Changes {
		if err := switchPlanned(w, cmd, change, by); err != nil {
			return err
		}
	}
	// Readers are checked last, because a later change may redefine a reader that an earlier one has broken.
	if err := checkSwitchedReaders(w.st, d, before); err != nil {
		return err
	}
	for _, id := range d.Removed {
		completeRemoval(w, id, before)
	}
	return nil
}

// switchChange makes the object that a change defines visible.
func switchChange(w *workingState, cmd header, res *internalv1.CommandResult, change *internalv1.Command) error {
	switch op := change.Op.(type) {
	case *internalv1.Command_CreateStream:
		return nil
	case *internalv1.Command_CreateView:
		return switchView(w, cmd, res, op.CreateView.Def)
	}
	err := dispatch(w, cmd, res, change)
	w.st.PlainViews, w.st.Functions = sortedByID(w.st.PlainViews), sortedByID(w.st.Functions) // other objects may have got higher IDs meanwhile
	if id, _, _ := definedBy(change); err == nil && id != 0 && id != res.ObjectId {
		return ErrInterfered
	}
	return err
}

func switchView(w *workingState, cmd header, res *internalv1.CommandResult, planned *internalv1.ViewDef) error {
	if planned.Replaces == planned.Id {
		displaceBuiltInAlert(w, cmd, res, planned.Name)
		if _, done, err := newObject(w, cmd, res, kindView, planned.Name, proto.Size(planned), false); done {
			return err
		}
		withholdDefaults(w.st, w.privileges, cmd, planned.Name, depgraph.InputsOf(planned)...)
	}
	at := viewIndex(w.st, planned.Id)
	if at < 0 {
		return ErrInterfered
	}
	def := w.editView(at)
	def.DependsOn, def.CheckedReads = slices.Clone(depgraph.InputsOf(planned)), proto.CloneOf(planned).CheckedReads
	if stateHas(w.st, deploymentsUpdateReads) { // the view was planned with the columns that earlier changes have added to its inputs
		def.Reads = proto.CloneOf(planned).Reads
	}
	if def.Replaces == def.Id {
		def.Replaces, def.ReplacementGroup = 0, 0
		return nil
	}
	redirectReaders(w, w.st.Views[viewIndex(w.st, def.Replaces)], def)
	swapNames(w, cmd, def)
	return nil
}

// checkSwitchedReaders rejects a deployment that breaks an object which it has not defined.
func checkSwitchedReaders(st *internalv1.ClusterState, d *internalv1.Deployment, before *internalv1.ClusterState) error {
	covered, successors := setOf(slices.Concat(d.Leaving, d.Removed)), map[uint64]uint64{}
	for _, change := range d.Changes {
		if id, replaced, _ := definedBy(change); replaced != 0 {
			covered[replaced], successors[replaced] = true, id
		}
	}
	g := depgraph.Of(before)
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
				if err := checkAppendsColumns(was.Name, viewColumns(before, old), viewColumns(st, next), remedy); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// completeRemoval passes the privileges on a removed object to the one that has taken its name, and detaches the readers that are about to be dropped.
func completeRemoval(w *workingState, id uint64, before *internalv1.ClusterState) {
	g, name := depgraph.Of(w.st), depgraph.Of(before).Node(id).Name
	w.privileges.disown(access.Relation, name)
	at, had := findEntry(before.Access, access.Relation, name)
	if _, taken, _ := findObject(w.st, name); taken && had {
		proto.Merge(w.privileges.entry(access.Relation, name), before.Access.Objects[at])
	}
	for _, n := range depgraph.Of(before).Readers(id) {
		switch g.Node(n.ID).Class {
		case depgraph.View, depgraph.Alert:
			depgraph.ForgetMissing(w.editView(viewIndex(w.st, n.ID)), g)
		case depgraph.PlainView:
			depgraph.ForgetMissing(w.editPlainView(plainViewIndex(w.st, n.ID)), g)
		case depgraph.Function:
			depgraph.ForgetMissing(w.editFunction(functionIndex(w.st, n.ID)), g)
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

// deleteDefinitions deletes definitions without any check, and leaves the references to them.
func deleteDefinitions(w *workingState, drop dropSet) {
	st := w.st
	st.Streams, st.Views, st.PlainViews = exceptByID(st.Streams, drop, streamID), except(st.Views, drop), except(st.PlainViews, drop)
	st.Functions, st.Types, st.Sequences, st.Schemas = except(st.Functions, drop), except(st.Types, drop), except(st.Sequences, drop), except(st.Schemas, drop)
	st.Sinks, st.Queues, st.Silences, st.Dashboards = except(st.Sinks, drop), except(st.Queues, drop), except(st.Silences, drop), except(st.Dashboards, drop)
	st.Secrets, st.Connections, st.Receivers = except(st.Secrets, drop), except(st.Connections, drop), except(st.Receivers, drop)
}
