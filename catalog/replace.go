package catalog

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A replacement is a separate view with its own ID. It is hidden until SwapView gives it the name. The replaced view then stays hidden until
// DropReplaced, so that running statements and lagging sinks can finish. rebuild.go has the rules for a view that other objects read.

// replaceView creates the replacement for an existing view. done is false if no object has the name.
func replaceView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateView) (done bool, err error) {
	old, ok, count := findObject(w.st, c.Def.Name)
	kind, inputs := viewKind(c.Def), depgraph.InputsOf(c.Def)
	switch {
	case !ok && c.FirstId != 0, c.Rebuilds != 0 && (old.id != c.Rebuilds || HasUsersReplacement(w.st, old.id)), !ok && c.Def.Inheritance != nil:
		return true, errReplan(c.Def.Name)
	case !ok:
		return false, nil
	case old.kind != kind:
		return true, fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not %s", c.Def.Name, aKind(old.kind), aKind(kind))
	case slices.Contains(inputs, old.id):
		return true, fault.SQL(fault.Invalid, "42P17", "%s %q cannot read the object that it replaces", kindWord(kind), c.Def.Name)
	case IsRebuilt(Pending(w.st, old.id)): // canceling it would silently undo another statement
		return true, beingReplaced(old, "replace it")
	case changelogIndex(w.st, old.id) >= 0 && ViewWidth(w.st, c.Def) != ViewWidth(w.st, w.st.Views[viewIndex(w.st, old.id)]):
		return true, errHasTopic(old.name)
	case kind == kindAlert && c.Rebuilds == 0 && updateAlertInPlace(w, res, old, c.Def):
		return true, nil
	case proto.Size(c.Def) > maxDefinition:
		return true, fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", c.Def.Name, proto.Size(c.Def), maxDefinition)
	case count+len(c.Dependents) >= objectLimit(w.st):
		return true, fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", objectLimit(w.st))
	}
	was := w.st.Views[viewIndex(w.st, old.id)]
	if err := checkInheritance(w.st, cmd, was, c.Def.Inheritance); err != nil {
		return true, err
	}
	if len(c.Def.Inheritance.GetSelection()) > 0 { // it has the view's plan, which may read a table's rows from before ALTER
		inputs = slices.DeleteFunc(slices.Clone(inputs), func(id uint64) bool {
			at := viewIndex(w.st, id)
			return at >= 0 && w.st.Views[at].Table != 0 && w.st.Views[at].ReplacedBy != 0
		})
	}
	dropPending(w, old.id)
	if reaches(depgraph.Of(w.st), inputs, old.id) {
		return true, fault.SQL(fault.Invalid, "42P17", "%s %q cannot read a view that depends on it", kindWord(kind), c.Def.Name)
	}
	if err := checkReads(w.st, kind, c.Def.Name, nil, inputs); err != nil {
		return true, err
	}
	if c.FirstId != 0 {
		return true, replaceWithDependents(w, cmd, res, c, old)
	}
	if err := checkNoReaders(w.st, old); err != nil && !IsPatch(c.Def) {
		return true, err
	}
	res.ObjectId = addReplacement(w, cmd, c.Def, old.id, 0).Id
	return true, nil
}

// addReplacement adds a copy of def as the pending replacement of a view.
func addReplacement(w *workingState, cmd header, def *internalv1.ViewDef, old, group uint64) *internalv1.ViewDef {
	def = proto.CloneOf(def)
	def.Id, def.CreatedTick, def.Replaces, def.ReplacementGroup = w.ids.take(), cmd.Tick, old, group
	was := w.st.Views[viewIndex(w.st, old)]
	def.Indexes, def.ResourceGroup = indexesAfter(was, def, RenamesOf(def)), was.ResourceGroup
	def.Pause, def.Run, def.Recomputations, def.Incomplete, def.AsideKeys = nil, 0, 0, "", nil
	def.Patch, def.PatchedTick, def.Revertible, def.ReplacedBy = 0, 0, false, 0
	if IsPatch(def) {
		def.Indexes = nil
	}
	if from := viewIndex(w.st, def.Inheritance.GetFrom()); from >= 0 {
		was = w.st.Views[from]
	}
	def.KeylessPartition, def.Slots = was.KeylessPartition%uint32(ViewWidth(w.st, def)), replacementSlots(w.st, cmd, def, was)
	if ViewWidth(w.st, def) == ViewWidth(w.st, was) {
		def.ChosenPartitions = was.ChosenPartitions
	}
	w.st.Views = append(slices.Clip(w.st.Views), def)
	w.changed = true
	return def
}

// RenamesOf returns the rename of a column for which a replacement exists, if any.
func RenamesOf(def *internalv1.ViewDef) []*internalv1.ColumnChange {
	if r := def.RenamedColumn; r != nil {
		return []*internalv1.ColumnChange{{Column: r.From, What: &internalv1.ColumnChange_Rename{Rename: r.To}}}
	}
	return nil
}

// Pending returns the view that is being built to replace the view with an ID, or nil.
func Pending(st *internalv1.ClusterState, id uint64) *internalv1.ViewDef {
	if at := slices.IndexFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Replaces == id }); at >= 0 && id != 0 {
		return st.Views[at]
	}
	return nil
}

// HasUsersReplacement reports whether a view has a pending replacement other than an automatic recomputation, which gives way to statements.
func HasUsersReplacement(st *internalv1.ClusterState, id uint64) bool {
	def := Pending(st, id)
	return def != nil && !def.Inheritance.GetAutomatic()
}

// Group returns the pending replacements that are swapped in together with def. The first is the view that the statement defined.
func Group(st *internalv1.ClusterState, def *internalv1.ViewDef) []*internalv1.ViewDef {
	if def.ReplacementGroup == 0 {
		return []*internalv1.ViewDef{def}
	}
	return slices.DeleteFunc(slices.Clone(st.Views), func(v *internalv1.ViewDef) bool { return v.ReplacementGroup != def.ReplacementGroup })
}

// dropPending drops the pending replacement of a view, if there is one, with the rest of its group.
func dropPending(w *workingState, id uint64) {
	if def := Pending(w.st, id); def != nil {
		group := Group(w.st, def)
		w.st.Views = slices.DeleteFunc(slices.Clone(w.st.Views), func(v *internalv1.ViewDef) bool { return slices.Contains(group, v) })
		w.changed = true
	}
}

func cancelReplacement(w *workingState, res *internalv1.CommandResult, c *internalv1.CancelReplacement) error {
	o, err := objectToAlter(w.st, res, c.Name, c.Kind, c.IfExists)
	def := Pending(w.st, o.id)
	switch {
	case o.id == 0 || err != nil && !fault.HasReason(err, ReasonBeingReplaced):
		return err
	case o.log != 0: // its log already has the new columns
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is a table, not a materialized view", o.name)
	case def == nil:
		res.Notice = kindWord(o.kind) + " " + quote(o.name) + " is not being replaced, skipping"
	case DeployingJob(w.st, def) != nil:
		return fault.SQL(fault.Conflict, sqlInUse, "%s %q is being rebuilt with a project; run CANCEL JOB %d instead", kindWord(o.kind), o.name, DeployingJob(w.st, def).Id)
	case IsRebuilt(def):
		return fault.SQL(fault.Conflict, sqlInUse, "%s %q is being rebuilt because %q is being replaced; cancel that replacement instead",
			kindWord(o.kind), o.name, Group(w.st, def)[0].Name)
	}
	dropPending(w, o.id)
	return nil
}

// beingReplaced rejects an action on an object that has a pending replacement.
func beingReplaced(o object, action string) error {
	return fault.SQL(fault.Conflict, sqlInUse, "%s %q is being replaced; %s after the replacement has finished (see %s)", kindWord(o.kind), o.name, action, listedBy(o.kind)).
		WithReason(ReasonBeingReplaced)
}

// describeReaders lists the objects that read a view, for an error message.
func describeReaders(g *depgraph.Graph, view uint64) string {
	return strings.Join(describe(slices.DeleteFunc(g.Readers(view), func(n depgraph.Node) bool { return n.ReplacedBy != 0 })), ", ")
}

// checkNoReaders rejects a replacement that does not provide for the objects that read the view.
func checkNoReaders(st *internalv1.ClusterState, old object) error {
	if readers := describeReaders(depgraph.Of(st), old.id); readers != "" {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot replace %s %q because other objects read it: %s; drop them first",
			kindWord(old.kind), old.name, readers).WithReason(ReasonDependents)
	}
	return nil
}

// swapView makes a replacement and the rest of its group visible, and hides the views that they replace.
func swapView(w *workingState, cmd header, c *internalv1.SwapView) error {
	at := viewIndex(w.st, c.Id)
	if at < 0 || w.st.Views[at].Replaces == 0 || IsRebuilt(w.st.Views[at]) {
		return nil
	}
	def := w.st.Views[at]
	old := ViewByID(w.st, def.Replaces)
	switch {
	case old == nil:
		return fault.New(fault.Internal, "view %d replaces a view that does not exist", c.Id)
	case IsPatch(def):
		swapPatch(w, cmd, def)
		return nil
	case IsWiderCopy(def):
		return swapWidened(w, cmd, def, c.EqualTick)
	case def.ReplacementGroup != 0:
		swapGroup(w, cmd, Group(w.st, def))
		return nil
	case old.Table != 0 && !cmd.has(readersKeepOldRows):
		moveReaders(w, objectOf(old), def)
	case old.Table != 0:
		redirectReaders(w, old, def)
		if def.Widening != nil { // both copies have the same rows, so readers may switch at any tick
			w.editView(at).FirstTick = max(cmd.Tick, def.CreatedTick)
		}
	default:
		if err := checkNoReaders(w.st, objectOf(old)); err != nil {
			return err
		}
	}
	swapNames(w, cmd, def)
	return nil
}

// swapNames gives a pending replacement the name of the view that it replaces.
func swapNames(w *workingState, cmd header, pending *internalv1.ViewDef) {
	def, old := w.editView(viewIndex(w.st, pending.Id)), w.editView(viewIndex(w.st, pending.Replaces))
	def.Replaces, def.ReplacementGroup, def.SwapIndex = 0, 0, cmd.Index
	old.ReplacedBy, old.SwapIndex, old.Revertible = def.Id, cmd.Index, def.RevertsTo == old.Id && old.Pause == nil
	finishInheritance(def)
	if r := def.RenamedColumn; r != nil {
		moveColumnGrants(w.st, w.privileges, def.Name, r.From, r.To)
		def.Comments = maps.Clone(old.Comments)
		moveComments(def.Comments, RenamesOf(def))
		def.RenamedColumn, def.RenamedPolicies = nil, nil
	}
	if cmd.has(swapsRecordLastTick) {
		old.LastTick = cmd.Tick // in case all nodes stop before RecordSwap
	}
	moveChanges(w, old.Id, def.Id)
	moveChangeStream(w, old.Id, def.Id)
}

// recordSwap stores the ticks of a swap. The first record stays in force, because subscribers may have used it.
func recordSwap(w *workingState, c *internalv1.RecordSwap) error {
	for i, v := range w.st.Views {
		if c.Index == 0 || v.SwapIndex != c.Index {
			continue
		}
		if v.ReplacedBy != 0 {
			if c.LastTick > v.LastTick {
				w.editView(i).LastTick = c.LastTick
			}
			i = viewIndex(w.st, v.ReplacedBy) // its own SwapIndex differs if it has been replaced in turn
		}
		if i >= 0 && w.st.Views[i].FirstTick == 0 {
			def := w.editView(i)
			if def.FirstTick = c.FirstTick; c.Expired[def.Id] != nil {
				def.Expired = c.Expired[def.Id]
			}
		}
	}
	return nil
}

func dropReplaced(w *workingState, c *internalv1.DropReplaced) error {
	// A text reads whatever has the name now.
	hasPlan := func(n depgraph.Node) bool { return n.IsMaterialized() || n.Class == depgraph.Sink }
	at := viewIndex(w.st, c.Id)
	if at < 0 || w.st.Views[at].ReplacedBy == 0 || slices.ContainsFunc(depgraph.Of(w.st).Dependents(depgraph.Query, c.Id), hasPlan) {
		return nil
	}
	w.st.Views = slices.Delete(slices.Clone(w.st.Views), at, at+1)
	w.changed = true
	return nil
}
