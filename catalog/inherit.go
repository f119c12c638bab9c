package catalog

import (
	"cmp"
	"slices"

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
	return cmd.GetRestartView().GetIfPending() || c.GetDef().GetInheritance() != nil ||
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

// dateChanges replaces the placeholders in the inheritance of a view that is being swapped in. Its created_tick could change until then.
func dateChanges(def *internalv1.ViewDef) {
	h := def.Inheritance
	if h == nil {
		return
	}
	for _, v := range h.Validity {
		v.Tick = cmp.Or(v.Tick, def.CreatedTick)
	}
	if h.ContinuedTick != nil {
		*h.ContinuedTick = cmp.Or(*h.ContinuedTick, def.CreatedTick)
	}
}
