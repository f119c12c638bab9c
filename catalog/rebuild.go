package catalog

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// When a view that others read is replaced, the materialized views and alerts above it are rebuilt from new plans. They and the new view form a
// replacement group, which one SwapView makes visible. Plain views, functions and sinks have no plan over the view, and only change their references.

// maxRebuiltPlans bounds the new plans of all dependents together, in bytes, because they are one Raft entry.
const maxRebuiltPlans = 2 * maxDefinition

// IsRebuilt reports whether a view is a pending replacement that exists only because one of its inputs is being replaced, or
// belongs to a deployment. def may be nil.
func IsRebuilt(def *internalv1.ViewDef) bool {
	return def.GetReplacementGroup() != 0 && def.ReplacementGroup != def.Id
}

// Dependents returns the materialized views and alerts that read a view directly or indirectly, each after those that it reads.
func Dependents(st *internalv1.ClusterState, id uint64) []*internalv1.ViewDef {
	g := depgraph.Of(st)
	var visible []uint64
	for _, o := range slices.DeleteFunc(objects(st), object.hidden) {
		visible = append(visible, o.id)
	}
	// A command lists the dependents in this order, so it must not change.
	var out []*internalv1.ViewDef
	rebuilt := map[uint64]bool{id: true}
	for _, id := range g.InputsFirst(visible) {
		// A materialized view also lists the relations behind the plain views that it reads.
		if n := g.Node(id); n.IsMaterialized() && !n.Hidden() && slices.ContainsFunc(g.Inputs(id), func(input uint64) bool { return rebuilt[input] }) {
			rebuilt[id] = true
			out = append(out, st.Views[viewIndex(st, id)])
		}
	}
	return out
}

// errReplan rejects a replacement that was planned against an outdated catalog.
func errReplan(name string) error {
	return fault.SQL(fault.Conflict, sqlInUse, "objects were created or dropped while the replacement of %q was planned; run the statement again", name).
		WithReason(ReasonBeingReplaced)
}

// CheckReplacementColumns enforces PostgreSQL's rule for the columns of a view that other objects read. With changes, it does not apply to views.
func CheckReplacementColumns(st *internalv1.ClusterState, old, def *internalv1.ViewDef, changes bool) error {
	if changes && changelogIndex(st, old.Id) < 0 && !slices.ContainsFunc(depgraph.Of(st).Readers(old.Id), func(n depgraph.Node) bool {
		return !n.IsMaterialized() && n.Class != depgraph.PlainView
	}) {
		return nil
	}
	return checkAppendsColumns(def.Name, old.Columns, def.Columns, quote(def.Name)+" is read by "+describeReaders(depgraph.Of(st), old.Id)+
		", so keep the names, types and order of its columns and add new ones at the end, or drop those objects first")
}

// replaceWithDependents adds the replacement group of a command.
func replaceWithDependents(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateView, old object) error {
	if err := CheckReplacementColumns(w.st, w.st.Views[viewIndex(w.st, old.id)], c.Def, c.ChangesColumns); err != nil {
		return err
	}
	dependents := Dependents(w.st, old.id)
	replaced := map[uint64]bool{old.id: true}
	for _, v := range dependents {
		replaced[v.Id] = true
	}
	for _, n := range depgraph.Of(w.st).Dependents(depgraph.Input|depgraph.Version, slices.Sorted(maps.Keys(replaced))...) {
		if n.Replaces != 0 {
			return beingReplaced(viewObject(w.st, n.ID), "replace "+quote(old.name))
		}
	}
	if c.FirstId != w.st.NextObjectId || !slices.EqualFunc(dependents, c.Dependents, func(v *internalv1.ViewDef, r *internalv1.RebuiltView) bool { return v.Id == r.Replaces }) {
		return errReplan(old.name)
	}
	if size := proto.Size(c) - proto.Size(c.Def); size > maxRebuiltPlans {
		return fault.New(fault.TooLarge, "the plans of the %d views that depend on %q have %d bytes, but the limit is %d; drop some of them first",
			len(dependents), old.name, size, maxRebuiltPlans)
	}
	res.ObjectId = addReplacement(w, cmd, c.Def, old.id, c.FirstId).Id
	for i, r := range c.Dependents {
		was := dependents[i]
		outside := slices.DeleteFunc(slices.Clone(depgraph.InputsOf(r)), func(id uint64) bool { return id >= c.FirstId && id < w.st.NextObjectId })
		if slices.ContainsFunc(outside, func(id uint64) bool { return replaced[id] }) {
			return fault.New(fault.Internal, "the new plan of %q reads a view that is being replaced", was.Name)
		}
		def := Rebuilt(was, r)
		if err := cmp.Or(checkReads(w.st, viewKind(was), was.Name, nil, outside), checkInheritance(w.st, cmd, was, r.Inheritance),
			CheckReplacementColumns(w.st, was, def, true)); err != nil {
			return err
		}
		addReplacement(w, cmd, def, was.Id, c.FirstId)
	}
	return nil
}

// Rebuilt returns the definition of a view with a new plan.
func Rebuilt(was *internalv1.ViewDef, r *internalv1.RebuiltView) *internalv1.ViewDef {
	def := proto.CloneOf(was)
	def.Plan, def.DependsOn, def.CheckedReads, def.Inheritance = r.Plan, r.DependsOn, r.CheckedReads, r.Inheritance
	def.SwapIndex, def.FirstTick, def.PatchedTick, def.RevertsTo = 0, 0, 0, r.RevertsTo
	if len(r.Columns) > 0 {
		def.Columns = r.Columns
	}
	def.Inputs, def.Widening, def.NotWidened = nil, nil, ""
	if was.StartNow {
		def.StartTick = cmp.Or(was.StartTick, was.CreatedTick)
	}
	return def
}

// WithSamePlan returns the definition of a replacement that has the plan and the inputs of a view, and says of its columns what the view does.
func WithSamePlan(was *internalv1.ViewDef) *internalv1.ViewDef {
	h := proto.CloneOf(cmp.Or(was.Inheritance, &internalv1.ViewInheritance{}))
	def := Rebuilt(was, &internalv1.RebuiltView{Plan: was.Plan, DependsOn: was.DependsOn, CheckedReads: was.CheckedReads, RevertsTo: was.RevertsTo})
	def.Inputs, def.Inheritance = was.Inputs, &internalv1.ViewInheritance{
		From: was.Id, Ancestor: Ancestor(was), PlannedTick: PlannedTick(was), Irreproducible: h.Irreproducible, Validity: h.Validity, ContinuedTick: h.ContinuedTick,
		Earlier: h.Earlier,
	}
	return def
}

// swapGroup gives all views of a replacement group their names.
func swapGroup(w *workingState, cmd header, group []*internalv1.ViewDef) {
	renames := group[0].RenamedColumn != nil
	for _, def := range group {
		redirectReaders(w, w.st.Views[viewIndex(w.st, def.Replaces)], def)
	}
	for _, def := range group {
		if IsRebuilt(def) { // it has the same text, whose names were just pinned or renamed in the old view
			rebuilt, old := w.editView(viewIndex(w.st, def.Id)), w.st.Views[viewIndex(w.st, def.Replaces)]
			if rebuilt.Reads = old.Reads; renames {
				rebuilt.Sql = old.Sql
			}
		}
		swapNames(w, cmd, def)
	}
}

// redirectReaders makes stored texts and sinks refer to the replacement of a view. SELECT * in a text keeps its columns.
func redirectReaders(w *workingState, old, to *internalv1.ViewDef) {
	naming := moveReaders(w, object{kind: viewKind(old), id: old.Id, name: old.Name}, to)
	for i, f := range w.st.Functions {
		if naming[f.Id] {
			def := w.editFunction(i)
			depgraph.Redirect(def, old.Id, to.Id)
			for _, r := range def.Reads {
				if r.Object == old.Id {
					r.Object = to.Id
				}
			}
		}
	}
	for i, s := range w.st.Sinks {
		if s.Reads == old.Id {
			depgraph.Redirect(w.editSink(i), old.Id, to.Id)
		}
	}
}

// Preview returns a state in which def has replaced the view with the ID old, for planning the views above it. The new view gets the next ID. group
// is the ID of the first view that was previewed.
func Preview(st *internalv1.ClusterState, def *internalv1.ViewDef, old, group uint64) *internalv1.ClusterState {
	w, cmd := newWorkingState(fork(st)), header{Index: st.Index}
	swapGroup(w, cmd, []*internalv1.ViewDef{addReplacement(w, cmd, def, old, group)})
	return w.st
}
