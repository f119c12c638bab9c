package views

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
)

// A patch has computed some keys of a view again, and stops at the view's patched_tick. The view waits before that tick until each of its targets
// has a snapshot of the patch's target. It then exchanges the state and the rows of these keys at the end of the tick. DESIGN.md has the rules.

// configurePatches connects the views with their patches. Called with registry.mu held, before any group can reach the tick of a new one.
func (s *inheritance) configurePatches(st *internalv1.ClusterState) {
	for _, v := range s.patched {
		v.patch = nil
	}
	s.patched = nil
	for _, def := range s.patches.Of(st.Views, catalog.IsPatch) {
		if def.PatchedTick == 0 {
			continue
		}
		patch := s.reg.views[ids.StreamID(def.Id)]
		patch.endsAt.Store(def.PatchedTick)
		if v := s.reg.views[patch.Predecessor]; v != nil && v.Patched == ids.Tick(def.PatchedTick) {
			v.patch, s.patched = patch, append(s.patched, v)
		}
	}
}

// firstPatchPause is the time after which a patch has usually been applied.
const firstPatchPause = 10 * time.Millisecond

// securePatches makes the state of the patching views durable ahead of the usual interval. Only keepHouse calls it.
func (rt *Runtime) securePatches() {
	inv, some := rt.all.Load(), false
	for _, v := range inv.views { // a follower has no targets
		some = some || v.patching.Load()
	}
	if !some {
		return
	}
	for _, t := range inv.targets {
		if !t.view.patching.Load() {
			continue
		}
		if err := t.house(time.Now(), false); err != nil {
			rt.failView(t.view, err)
		}
	}
	rt.durability.makeDurable()
}

// lostPatch reports whether a view waits for a patch that is not among some definitions. Called with registry.mu held.
func (rt *Runtime) lostPatch(v *view, st *internalv1.ClusterState) bool {
	if v.patch == nil || catalog.ViewByID(st, uint64(v.patch.ID)) != nil {
		return false
	}
	for _, t := range rt.reg.targets {
		if t.view == v && t.needsPatch() {
			return true
		}
	}
	return false
}

// oldestUsable returns the tick that stored state must have reached, because a patch that cannot be repeated has changed the view then. Called with
// registry.mu held.
func (v *view) oldestUsable() ids.Tick {
	if v.patch == nil && v.Irreproducible {
		return max(v.Created, v.Patched)
	}
	return v.Created
}

// wantedPatch is a target and the corresponding one of its patch.
type wantedPatch struct{ to, from *target }

// surveyPatches finds the targets that wait for their patch. Called with registry.mu held.
func (s *inheritance) surveyPatches(r *inheritanceRound) {
	for _, g := range s.reg.groups {
		if !g.awaitsPatch.Load() || g.view.patch == nil {
			continue
		}
		r.unpatched = append(r.unpatched, g)
		for _, t := range g.targets { // they change only under registry.mu
			if from := s.reg.targets[targetKey{g.view.patch.ID, t.plan.Index, t.p}]; from != nil && from.group != nil && t.awaitsPatch() {
				r.patches = append(r.patches, wantedPatch{t, from})
			}
		}
	}
}

func (t *target) awaitsPatch() bool { return t.needsPatch() && t.patch.Load() == nil }

// deliverPatches gives the waiting targets their snapshots, and lets the groups continue that have all. It holds no lock of the runtime.
func (s *inheritance) deliverPatches(r *inheritanceRound) {
	for _, w := range r.patches {
		tick := w.to.view.Patched
		shard, err := w.from.snapshotAt(tick)
		if err != nil && !errors.Is(err, fault.Of(fault.Exhausted)) {
			s.loader.failView(w.from.view, err)
		}
		if shard == nil {
			continue
		}
		state := newInheritedState(w.from.view.View, tick, w.to.p)
		state.shards[shard.plan.Index] = shard
		w.to.mu.Lock()
		if w.to.patch.Store(state); w.to.closed {
			w.to.dropPatch()
		}
		w.to.mu.Unlock()
	}
	for _, g := range r.unpatched {
		g.mu.Lock()
		waits := slices.ContainsFunc(g.targets, (*target).awaitsPatch)
		g.mu.Unlock()
		if !waits {
			g.awaitsPatch.Store(false)
			g.refresh()
		}
	}
}

// dropPatch releases the snapshot of the patch, if the target has one. Called with mu held.
func (t *target) dropPatch() {
	if state := t.patch.Swap(nil); state != nil {
		state.release()
	}
}

// nextTick returns the lowest tick at which the target has work although it gets no rows.
func (t *target) nextTick() ids.Tick {
	if t.needsPatch() {
		return min(t.ops.nextTick(), t.view.Patched)
	}
	return t.ops.nextTick()
}

// endPatchedTick ends the view's patched_tick, whose rows have been pushed, and returns the output. Called with mu held.
func (t *target) endPatchedTick(marks operator.Marks) (_ *record.Delta, err error) {
	patch, tick := t.patch.Load(), t.view.Patched
	if patch == nil {
		return nil, fault.New(fault.Internal, "view %q has reached tick %d without its patch", t.view.Name, tick)
	}
	defer func() {
		// The phase ends first, or the target would seem to await its patch again.
		err = cmp.Or(err, t.phase.finish(phaseBeforePatch))
		t.dropPatch()
	}()
	selection := patch.old.Selection
	exchange := func() error {
		t.rows.add(t.view, t.ops.frag.TakeCounts())
		if err := selection.Patch(t.view.Plan, t.plan.Index, t.data.State(), patch); err != nil {
			return err
		}
		t.ops.opBase = t.ops.opRows()
		return t.ops.compile(t.data, t.watchOps)
	}
	// The next stage exchanges its own state, so it needs no difference.
	if !t.plan.Last {
		if _, err := t.ops.frag.EndTick(tick, marks); err != nil {
			return nil, err
		}
		out := t.ops.frag.Detach()
		return out, exchange()
	}
	diff, err := selection.NewDifference(t.view.Plan)
	if err != nil {
		return nil, err
	}
	endTick := func(add func(*record.Delta) error) error {
		out, err := t.ops.frag.EndTick(tick, marks)
		if err != nil {
			return err
		}
		defer t.ops.frag.Release()
		return add(out)
	}
	// The old rows are read first, because they may be stored in the operators' state.
	for _, step := range []func() error{
		func() error { return t.retractSelected(selection, diff) },
		func() error { return endTick(diff.AddOthers) },
		exchange,
		func() error { return addDifference(patch, diff) },
		func() error { return endTick(diff.Add) },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return diff.Total(), nil
}

// retractSelected subtracts the target's selected rows. Called with mu held.
func (t *target) retractSelected(selection *inherit.Selection, diff *inherit.Difference) error {
	if err := t.storeRows(); err != nil {
		return err
	}
	var first []record.Value
	if t.view.Keyed() {
		first = selection.FixedKey(t.view.Codec.Named())
	}
	keys, err := t.view.Codec.Keys(first, nil, nil)
	if err != nil {
		return err
	}
	at, err := t.data.AsOf(t.applied, nil)
	if err != nil {
		return err
	}
	scan, err := at.Scan(keys)
	if err != nil {
		return err
	}
	return drain(context.Background(), scan, func(rows *record.Delta) error { return errors.Join(t.watchOps(0), diff.Retract(rows)) })
}

func addDifference(patch *inheritedState, diff *inherit.Difference) error {
	scan, err := patch.scanRows()
	if err != nil {
		return err
	}
	return drain(context.Background(), scan, diff.Add)
}
