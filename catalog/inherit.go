package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A replacement can start from the state of the view that it replaces, as that is at the replacement's created_tick; see ViewDef.inheritance.

// IsHeir reports whether a view is a pending replacement that starts from the state of the view that it replaces.
func IsHeir(def *internalv1.ViewDef) bool {
	return def.GetReplaces() != 0 && len(def.Inheritance.GetSteps()) > 0
}

// Origin returns the ID of the view that first read the logs of a view. Its state covers the records that were retained when that view was created.
func Origin(def *internalv1.ViewDef) uint64 { return cmp.Or(def.Inheritance.GetOrigin(), def.Id) }

// Ancestor returns the ID of the first view that has computed any of a view's state. That state predates whatever has happened since this ID was
// assigned, such as an erasure.
func Ancestor(def *internalv1.ViewDef) uint64 { return cmp.Or(def.Inheritance.GetAncestor(), def.Id) }

// startsHeirs reports whether a command may give an heir its created_tick. No node may pass that tick before it knows of the heir.
func startsHeirs(cmd *internalv1.Command) bool {
	c := cmd.GetCreateView()
	return cmd.GetRestartView().GetIfPending() || cmd.GetWidenView().GetInheritance() != nil || c.GetDef().GetInheritance() != nil ||
		slices.ContainsFunc(c.GetDependents(), func(r *internalv1.RebuiltView) bool { return r.Inheritance != nil })
}

// restartWithGroup gives all other views of a replacement group the created_tick of one that has restarted, if the group has an heir. A dependent
// keeps its state because its old and its new input are equal at that tick, and they may differ at any other.
func restartWithGroup(w *workingState, restarted *internalv1.ViewDef) {
	group := Group(w.st, restarted)
	if restarted.Replaces == 0 || !slices.ContainsFunc(group, IsHeir) {
		return
	}
	for _, v := range group {
		def := w.editView(viewIndex(w.st, v.Id))
		def.CreatedTick, def.Incomplete, def.AsideKeys = restarted.CreatedTick, "", nil
	}
}

// finishInheritance completes the inheritance of a view that is being swapped in. Its created_tick could change until then.
func finishInheritance(def *internalv1.ViewDef) {
	h := def.Inheritance
	if h == nil {
		return
	}
	h.Selection = nil
	for _, v := range h.Validity {
		v.Tick = cmp.Or(v.Tick, def.CreatedTick)
	}
	for _, e := range h.Earlier {
		e.LastTick = cmp.Or(e.LastTick, def.CreatedTick)
	}
	if h.ContinuedTick != nil {
		*h.ContinuedTick = cmp.Or(*h.ContinuedTick, def.CreatedTick)
	}
}

// EarlierDefinitions returns copies of the definitions whose results a view has continued. They read the current copies of its widened inputs.
func EarlierDefinitions(def *internalv1.ViewDef) (out []*internalv1.EarlierDefinition) {
	for _, e := range def.Inheritance.GetEarlier() {
		e = proto.CloneOf(e)
		e.LastTick = cmp.Or(e.LastTick, def.CreatedTick)
		for _, in := range e.Def.Inputs {
			if at := slices.IndexFunc(def.Inputs, func(now *internalv1.ViewInput) bool { return now.Planned == in.View }); at >= 0 {
				in.View = def.Inputs[at].View
			}
		}
		out = append(out, e)
	}
	return out
}

// checkInheritance rejects a replacement whose inheritance was planned against an outdated catalog.
func checkInheritance(st *internalv1.ClusterState, cmd header, old *internalv1.ViewDef, h *internalv1.ViewInheritance) error {
	switch from := viewIndex(st, h.GetFrom()); {
	case cmd.Tick < old.PatchedTick && cmd.Tick != 0: // the replacement would lack the patch; Try has no tick
	case h == nil:
		return nil
	case from < 0, h.From != old.Id && !st.Views[from].Revertible:
	case len(h.Selection) > 0 && h.TruncatedTick != TruncatedTick(st, old):
	default:
		return nil
	}
	return errReplan(old.Name)
}

// TruncatedTick returns the tick of the newest record that TRUNCATE has removed from the streams that a view reads.
func TruncatedTick(st *internalv1.ClusterState, def *internalv1.ViewDef) (tick uint64) {
	for _, id := range depgraph.InputsOf(def) {
		if at := streamIndex(st, id); at >= 0 {
			tick = max(tick, st.Streams[streamIndex(st, cmp.Or(st.Streams[at].Stream.Log, id))].TruncatedTick)
		}
	}
	return tick
}

// IsPatch reports whether a view computes some keys of another one again, which then takes over their state. def may be nil.
func IsPatch(def *internalv1.ViewDef) bool { return def.GetInheritance().GetPatch() }

// HasSwappedPatch reports whether a view may still need an earlier patch. It gets no other one until that has been dropped.
func HasSwappedPatch(st *internalv1.ClusterState, view uint64) bool {
	return slices.ContainsFunc(st.Views, func(v *internalv1.ViewDef) bool { return IsPatch(v) && v.Replaces == 0 && v.Inheritance.From == view })
}

// swapPatch makes a view take over the state of its patch at the next tick. The patch then counts as replaced, by a view that never exists.
func swapPatch(w *workingState, cmd header, pending *internalv1.ViewDef) {
	if HasSwappedPatch(w.st, pending.Replaces) {
		return
	}
	patch, def := w.editView(viewIndex(w.st, pending.Id)), w.editView(viewIndex(w.st, pending.Replaces))
	patch.Replaces, patch.ReplacedBy, patch.PatchedTick, def.PatchedTick = 0, w.ids.take(), cmd.Tick+1, cmd.Tick+1
	if def.Patch = patch.Id; patch.Inheritance.Irreproducible {
		inheritanceOf(def).Irreproducible = true
	}
}

// inheritanceOf returns the inheritance of a definition that the caller may modify, and adds one if necessary.
func inheritanceOf(def *internalv1.ViewDef) *internalv1.ViewInheritance {
	if def.Inheritance == nil {
		def.Inheritance = &internalv1.ViewInheritance{}
	}
	return def.Inheritance
}
