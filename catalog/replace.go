package catalog

import (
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
func (a *application) replaceView(c *internalv1.CreateView) (done bool, err error) {
	old, ok, count := findObject(a.st, c.Def.Name)
	kind, inputs := viewKind(c.Def), depgraph.InputsOf(c.Def)
	switch {
	case !ok && c.FirstId != 0, c.Rebuilds != 0 && (old.id != c.Rebuilds || Pending(a.st, old.id) != nil):
		return true, errReplan(c.Def.Name)
	case !ok:
		return false, nil
	case old.kind != kind:
		return true, fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not %s", c.Def.Name, aKind(old.kind), aKind(kind))
	case slices.Contains(inputs, old.id):
		return true, fault.SQL(fault.Invalid, "42P17", "%s %q cannot read the object that it replaces", kindWord(kind), c.Def.Name)
	case IsRebuilt(Pending(a.st, old.id)): // canceling it would silently undo another statement
		return true, beingReplaced(old, "replace it")
	case a.changesOf(old.id) >= 0 && ViewWidth(a.st, c.Def) != ViewWidth(a.st, a.st.Views[a.view(old.id)]):
		return true, errHasTopic(old.name)
	case kind == kindAlert && c.Rebuilds == 0 && a.updateAlertInPlace(old, c.Def):
		return true, nil
	case proto.Size(c.Def) > maxDefinition:
		return true, fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", c.Def.Name, proto.Size(c.Def), maxDefinition)
	case count+len(c.Dependents) >= a.objectLimit():
		return true, fault.New(fault.Exhausted, "the limit of %d streams, tables and views has been reached; drop some first", a.objectLimit())
	}
	a.dropPending(old.id)
	if reaches(a.graph(), inputs, old.id) {
		return true, fault.SQL(fault.Invalid, "42P17", "%s %q cannot read a view that depends on it", kindWord(kind), c.Def.Name)
	}
	if err := a.checkReads(kind, c.Def.Name, nil, inputs); err != nil {
		return true, err
	}
	if c.FirstId != 0 {
		return true, a.replaceWithDependents(c, old)
	}
	if err := a.checkNoReaders(old); err != nil {
		return true, err
	}
	a.res.ObjectId = a.addReplacement(c.Def, old.id, 0).Id
	return true, nil
}

// addReplacement adds a copy of def as the pending replacement of a view.
func (a *application) addReplacement(def *internalv1.ViewDef, old, group uint64) *internalv1.ViewDef {
	def = proto.CloneOf(def)
	def.Id, def.CreatedTick, def.Replaces, def.ReplacementGroup = a.st.NextObjectId, a.cmd.Tick, old, group
	was := a.st.Views[a.view(old)]
	def.Indexes, def.ResourceGroup = keptIndexes(was, def), was.ResourceGroup
	def.Pause, def.Run, def.Recomputations, def.Incomplete, def.AsideKeys = nil, 0, 0, "", nil
	def.KeylessPartition = was.KeylessPartition % uint32(ViewWidth(a.st, def))
	a.st.NextObjectId++
	a.st.Views = append(slices.Clip(a.st.Views), def)
	a.changed = true
	return def
}

// Pending returns the view that is being built to replace the view with an ID, or nil.
func Pending(st *internalv1.ClusterState, id uint64) *internalv1.ViewDef {
	if at := slices.IndexFunc(st.Views, func(v *internalv1.ViewDef) bool { return v.Replaces == id }); at >= 0 && id != 0 {
		return st.Views[at]
	}
	return nil
}

// Group returns the pending replacements that are swapped in together with def. The first is the view that the statement defined.
func Group(st *internalv1.ClusterState, def *internalv1.ViewDef) []*internalv1.ViewDef {
	if def.ReplacementGroup == 0 {
		return []*internalv1.ViewDef{def}
	}
	return slices.DeleteFunc(slices.Clone(st.Views), func(v *internalv1.ViewDef) bool { return v.ReplacementGroup != def.ReplacementGroup })
}

// dropPending drops the pending replacement of a view, if there is one, with the rest of its group.
func (a *application) dropPending(id uint64) {
	if def := Pending(a.st, id); def != nil {
		group := Group(a.st, def)
		a.st.Views = slices.DeleteFunc(slices.Clone(a.st.Views), func(v *internalv1.ViewDef) bool { return slices.Contains(group, v) })
		a.changed = true
	}
}

func (a *application) cancelReplacement(c *internalv1.CancelReplacement) error {
	o, err := a.toAlter(c.Name, c.Kind, c.IfExists)
	def := Pending(a.st, o.id)
	switch {
	case o.id == 0 || err != nil && !fault.HasReason(err, ReasonBeingReplaced):
		return err
	case o.log != 0: // its log already has the new columns
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is a table, not a materialized view", o.name)
	case def == nil:
		a.res.Notice = kindWord(o.kind) + " " + quote(o.name) + " is not being replaced, skipping"
	case DeployingJob(a.st, def) != nil:
		return fault.SQL(fault.Conflict, sqlInUse, "%s %q is being rebuilt with a project; run CANCEL JOB %d instead", kindWord(o.kind), o.name, DeployingJob(a.st, def).Id)
	case IsRebuilt(def):
		return fault.SQL(fault.Conflict, sqlInUse, "%s %q is being rebuilt because %q is being replaced; cancel that replacement instead",
			kindWord(o.kind), o.name, Group(a.st, def)[0].Name)
	}
	a.dropPending(o.id)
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
func (a *application) checkNoReaders(old object) error {
	if readers := describeReaders(a.graph(), old.id); readers != "" {
		return fault.SQL(fault.Conflict, sqlDependents, "cannot replace %s %q because other objects read it: %s; drop them first",
			kindWord(old.kind), old.name, readers).WithReason(ReasonDependents)
	}
	return nil
}

// swapView makes a replacement and the rest of its group visible, and hides the views that they replace.
func (a *application) swapView(c *internalv1.SwapView) error {
	at := a.view(c.Id)
	if at < 0 || a.st.Views[at].Replaces == 0 || IsRebuilt(a.st.Views[at]) {
		return nil
	}
	def, objs := a.st.Views[at], objects(a.st)
	was := slices.IndexFunc(objs, func(o object) bool { return o.id == def.Replaces })
	switch {
	case was < 0:
		return fault.New(fault.Internal, "view %d replaces a view that does not exist", c.Id)
	case IsWiderCopy(def):
		return a.swapWidened(def, c.EqualTick)
	case def.ReplacementGroup != 0:
		a.swapGroup(Group(a.st, def))
		return nil
	case objs[was].kind == kindTable && a.cmd.Version < release03:
		a.moveReaders(objs[was], def)
	case objs[was].kind == kindTable:
		a.redirectReaders(a.st.Views[a.view(def.Replaces)], def)
		if def.Widening != nil { // both copies have the same rows, so readers may switch at any tick
			a.editView(at).FirstTick = max(a.cmd.Tick, def.CreatedTick)
		}
	default:
		if err := a.checkNoReaders(objs[was]); err != nil {
			return err
		}
	}
	a.swapNames(def)
	return nil
}

// swapNames gives a pending replacement the name of the view that it replaces.
func (a *application) swapNames(pending *internalv1.ViewDef) {
	def, old := a.editView(a.view(pending.Id)), a.editView(a.view(pending.Replaces))
	def.Replaces, def.ReplacementGroup, def.SwapIndex = 0, 0, a.index
	old.ReplacedBy, old.SwapIndex = def.Id, a.index
	if a.cmd.Version >= release03 {
		old.LastTick = a.cmd.Tick // in case all nodes stop before RecordSwap
	}
	a.moveChanges(old.Id, def.Id)
	a.moveChangeStream(old.Id, def.Id)
}

// recordSwap stores the ticks of a swap. The first record stays in force, because subscribers may have used it.
func (a *application) recordSwap(c *internalv1.RecordSwap) error {
	for i, v := range a.st.Views {
		if c.Index == 0 || v.SwapIndex != c.Index {
			continue
		}
		if v.ReplacedBy != 0 {
			if c.LastTick > v.LastTick {
				a.editView(i).LastTick = c.LastTick
			}
			i = a.view(v.ReplacedBy) // its own SwapIndex differs if it has been replaced in turn
		}
		if i >= 0 && a.st.Views[i].FirstTick == 0 {
			def := a.editView(i)
			if def.FirstTick = c.FirstTick; c.Expired[def.Id] != nil {
				def.Expired = c.Expired[def.Id]
			}
		}
	}
	return nil
}

func (a *application) dropReplaced(c *internalv1.DropReplaced) error {
	// A text reads whatever has the name now.
	hasPlan := func(n depgraph.Node) bool { return n.IsMaterialized() || n.Class == depgraph.Sink }
	at := a.view(c.Id)
	if at < 0 || a.st.Views[at].ReplacedBy == 0 || slices.ContainsFunc(a.graph().Dependents(depgraph.Query, c.Id), hasPlan) {
		return nil
	}
	a.st.Views = slices.Delete(slices.Clone(a.st.Views), at, at+1)
	a.changed = true
	return nil
}
