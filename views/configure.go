package views

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// Configure brings the runtime in line with a new state of the cluster: views come and go, and so do the partitions
// whose primary is here. The state isn't changed afterwards by anyone. The first one must be as new as the last that an earlier
// process had: what is stored of views that it doesn't have is deleted.
func (rt *Runtime) Configure(st *internalv1.ClusterState) {
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	if rt.reg.stopped || st.PartitionCount == 0 {
		return
	}
	rt.latest.Store(st)
	if rt.reg.state != nil && st.Index != 0 && st.Index == rt.reg.state.Index {
		return // only ticks or numbers were reserved: with thousands of views all that follows takes long
	}
	was := rt.reg.state
	rt.configure(st, nil)
	rt.recovery.wake.notify() // other replicas may be there
	if was.GetNextObjectId() != st.NextObjectId || catalog.HasDropped(was.GetStreams(), st.Streams) {
		rt.closed.KeepStreams(func(s ids.StreamID) bool {
			return rt.reg.streams[s] != nil || uint64(s) >= st.NextObjectId // made since: other nodes tell only once when it last got records
		})
	}
	rt.fence.advance(0, st.Index)
	rt.events.closed.notify()
}

// configure applies a state, and loads some views again. Unless partitions have changed, it visits only the views that have changed and their
// readers. Called with registry.mu held.
func (rt *Runtime) configure(st *internalv1.ClusterState, reload []*view) {
	was := rt.reg.state
	first, placed := was == nil, was == nil || !slices.Equal(was.Partitions, st.Partitions)
	rt.reg.state = st
	here := rt.reg.primaryEpochs(st)
	streams, views := catalog.Changes(was.GetStreams(), st.Streams), catalog.Changes(was.GetViews(), st.Views)
	truncation := len(streams) > 0 && rt.inputs.Configure(streams)
	for _, c := range streams {
		if c.New == nil {
			delete(rt.reg.streams, ids.StreamID(c.ID))
		} else {
			rt.reg.streams[ids.StreamID(c.ID)] = c.New
		}
	}
	if placed {
		rt.closed.Resize(int(st.PartitionCount))
		rt.inputs.Place(st)
		rt.exchange.Configure(st)
		rt.ship.PrepareMoves(st)
	}
	outdated := rt.outdatedViews(st, streams, views, reload)
	// Shipping ends first, because it reads and writes the state that dropViews deletes.
	rt.ship.PrepareDrop(discardedViews(outdated))
	rt.recovery.dropHeld(st, here)
	removed := make([]*view, len(outdated))
	for i, v := range outdated {
		removed[i] = v.view
	}
	defs := changedDefinitions(views, outdated)
	added := rt.addViews(st, defs, rt.dropViews(outdated))
	if !first && (was.Access != st.Access || !slices.Equal(was.ResourceGroups, st.ResourceGroups)) {
		owners := relationOwners(st)
		for _, v := range rt.reg.views {
			v.assign(v.assigned, owners)
		}
	}
	replaced := slices.Concat(removed, added)
	rt.configureIndexes(defs, replaced)
	if truncation {
		replaced = slices.AppendSeq(replaced, maps.Values(rt.reg.views))
	}
	if rt.reg.classify(replaced) {
		rt.store.Isolate(slices.Sorted(maps.Keys(rt.reg.irreplaceable)))
	}
	rt.releaseSuspects()
	rt.inheritance.configure(st, here)
	rt.noteWidenings(st)
	if first {
		rt.dropOrphans()
	}
	if placed {
		rt.reg.dropSources(here)
		if moved := movedPrimaries(was, st); len(moved) > 0 {
			for _, s := range rt.reg.sources {
				s.ForgetDurable(moved)
			}
		}
		rt.dropTargets(st, here)
	}
	rt.connect(here, removed, placed, first)
	if first {
		rt.repair.wake.notify()
	}
}

// redo takes down targets that have to be computed again from their inputs, and groups that have to begin again at what
// is stored, and makes them anew.
func (rt *Runtime) redo() {
	if rt.reg.stopped || rt.reg.state == nil {
		return
	}
	again := rt.events.reopen.Swap(false)
	for _, g := range slices.Clone(rt.reg.groups) {
		g.mu.Lock()
		targets, broken := g.targets, g.state.Broken() || len(g.missing) > 0 // targets is never changed in place
		lacks := map[*target]*heldTarget{}
		for _, t := range targets {
			if l := g.heldFor(t); l != nil {
				lacks[t] = l
			}
		}
		g.mu.Unlock()
		for _, t := range targets {
			reload := t.reload.Load()
			lost := reload&reloadEmpty != 0
			if reload == 0 && !broken || g.view.failed.Load() != nil {
				continue
			}
			again = true
			rt.removeTarget(t)
			delete(rt.reg.targets, t.key())
			if l := lacks[t]; l != nil && !lost {
				rt.recovery.hold(l)
			}
			if lost {
				t.writer.Withdraw()
				lo, hi := shardRange(t.plan, t.p)
				rt.deleteRange(lo, hi)
				rt.recovery.noteRecomputing(t.key())
				rt.log.Info("recomputing a view stage from its inputs", "view", t.view.Name, "stage", t.plan.Index, "partition", t.p)
			}
		}
	}
	if again {
		rt.connect(rt.reg.primaryEpochs(rt.reg.state), nil, true, false)
		rt.events.closed.notify()
	}
}

// reloadTargets starts the missing targets, and connects them. Called with registry.mu held.
func (rt *Runtime) reloadTargets() {
	rt.connect(rt.reg.primaryEpochs(rt.reg.state), nil, false, false)
	rt.events.closed.notify()
}

// reloadViews loads some views again from their stored state. Called with registry.mu held.
func (rt *Runtime) reloadViews(views []*view) {
	rt.configure(rt.reg.state, views)
	rt.events.closed.notify()
}

// reopenSoon opens feeds anew that a source of this node gave up, after a pause.
func (rt *Runtime) reopenSoon() {
	time.AfterFunc(rt.cfg.RetryMax, func() {
		rt.events.reopen.Store(true)
		rt.events.requestRepair()
	})
}

// backoff returns the delays for retrying work that has failed.
func (rt *Runtime) backoff() retry.Backoff {
	return retry.Backoff{Min: rt.cfg.RetryMin, Max: rt.cfg.RetryMax}
}

// movedPrimaries returns the partitions whose primary is another one than before.
func movedPrimaries(before, now *internalv1.ClusterState) []ids.PartitionID {
	var out []ids.PartitionID
	for i, p := range now.Partitions {
		if before != nil && i < len(before.Partitions) && before.Partitions[i].Primary != p.Primary {
			out = append(out, ids.PartitionID(p.Id))
		}
	}
	return out
}

// outdatedView is a view that cannot continue to run as it was compiled.
type outdatedView struct {
	*view
	def *internalv1.ViewDef // nil if it was dropped
}

type (
	streamChange = catalog.Change[*internalv1.StreamDef]
	viewChange   = catalog.Change[*internalv1.ViewDef]
)

// outdatedViews returns the views that were dropped, restarted, paused or resumed, whose inputs have changed or that are to be reloaded, and the
// views above them. Each follows those that it reads.
func (rt *Runtime) outdatedViews(st *internalv1.ClusterState, streams []streamChange, views []viewChange, reload []*view) (out []outdatedView) {
	candidates := slices.Clone(rt.inheritance.patched)
	for _, c := range views {
		if c.Old != nil {
			candidates = append(candidates, rt.reg.views[ids.StreamID(c.ID)])
		}
	}
	if slices.ContainsFunc(streams, func(c streamChange) bool {
		return c.Old != nil && c.New != nil && graph.Recompiles(st, c.Old.Stream, c.New.Stream)
	}) {
		candidates = slices.Collect(maps.Values(rt.reg.views))
	}
	candidates = slices.DeleteFunc(candidates, func(v *view) bool {
		def := catalog.ViewByID(st, uint64(v.ID))
		return def != nil && v.CompiledFrom(def) && v.Def.Run == def.Run && !v.InputsChanged(st, def, rt.reg.streams) && !rt.lostPatch(v, st)
	})
	for _, v := range rt.reg.withReaders(append(candidates, reload...)) {
		out = append(out, outdatedView{v, catalog.ViewByID(st, uint64(v.ID))})
	}
	return out
}

// changedDefinitions returns the current definitions of the views that have changed or are outdated, in the order of their IDs.
func changedDefinitions(views []viewChange, outdated []outdatedView) (defs []*internalv1.ViewDef) {
	for _, c := range views {
		defs = append(defs, c.New)
	}
	for _, v := range outdated {
		defs = append(defs, v.def)
	}
	defs = slices.DeleteFunc(defs, func(def *internalv1.ViewDef) bool { return def == nil })
	slices.SortFunc(defs, func(a, b *internalv1.ViewDef) int { return cmp.Compare(a.Id, b.Id) })
	return slices.Compact(defs)
}

// discardedViews returns the views that were dropped, or have another created_tick.
func discardedViews(outdated []outdatedView) (out []ids.StreamID) {
	for _, v := range outdated {
		if ids.Tick(v.def.GetCreatedTick()) != v.Created || v.def == nil {
			out = append(out, v.ID)
		}
	}
	return out
}

// dropViews ends outdated views, and deletes the state of those that were dropped or restarted. It returns the others, which addViews compiles again.
func (rt *Runtime) dropViews(outdated []outdatedView) (kept map[ids.StreamID]*view) {
	kept = map[ids.StreamID]*view{}
	for _, v := range outdated {
		same := v.def != nil && v.CompiledFrom(v.def)
		rt.takeDown(v.view, same)
		if rt.reg.remove(v.view); same {
			kept[v.ID] = v.view
		} else {
			rt.deleteRange(storage.StateViewRange(v.ID))
		}
	}
	return kept
}

// takeDown ends what runs of a view.
func (rt *Runtime) takeDown(v *view, store bool) {
	defer v.usage.Close()
	if store {
		defer time.AfterFunc(stopTimeout, v.usage.Close).Stop() // for all targets together
	} else {
		v.usage.Close()
	}
	parts := rt.reg.partsOf(v, rt.all.Load().primaries)
	for k, s := range parts.sources {
		s.Stop("the view was dropped")
		delete(rt.reg.sources, k)
	}
	v.inputs.Free()
	v.wasHeld = rt.recovery.dropView(v.ID)
	if store {
		for _, t := range parts.targets {
			rt.removeTarget(t)
		}
	}
	for _, g := range parts.groups {
		closeFeeds(g.stop())
	}
	rt.reg.groups = slices.DeleteFunc(rt.reg.groups, func(g *group) bool { return slices.Contains(parts.groups, g) })
	for k, t := range parts.targets {
		t.close()
		delete(rt.reg.targets, k)
		v.wasHeld = v.wasHeld || rt.recovery.unproven[k]
	}
}

func (rt *Runtime) deleteRange(lo, hi []byte) {
	b := rt.store.NewBatch()
	defer b.Close()
	b.DeleteRange(lo, hi)
	if err := rt.store.Commit(b, false); err != nil {
		rt.log.Error("could not delete unused view state; it will be deleted at the next start", "error", err)
	}
}

// addViews applies some definitions, and returns the views that it has compiled because they did not run yet. before has the earlier compilations of
// those that continue from their state.
func (rt *Runtime) addViews(st *internalv1.ClusterState, defs []*internalv1.ViewDef, before map[ids.StreamID]*view) (added []*view) {
	if len(defs) == 0 {
		return nil
	}
	owners := relationOwners(st)
	for _, def := range graph.InputsFirst(st, defs) {
		if v := rt.reg.views[ids.StreamID(def.Id)]; v != nil {
			v.assign(def, owners)
		} else {
			added = append(added, rt.addView(st, def, owners, before[ids.StreamID(def.Id)]))
		}
	}
	return added
}

// addView compiles a view. old is its earlier compilation, or nil.
func (rt *Runtime) addView(st *internalv1.ClusterState, def *internalv1.ViewDef, owners map[string]uint64, old *view) *view {
	v, err := rt.compileView(def, rt.reg.streams, func(id ids.StreamID) *view { return rt.reg.views[id] }, st)
	v.assign(def, owners)
	if err == nil && rt.quarantine != nil && def.Table == 0 && v.pause.def == nil && rt.quarantine.Suspects(v.ID) {
		err = fault.New(fault.Conflict, "it may have crashed a node, whose log has the details").WithReason(ReasonCrashed)
	}
	if err != nil {
		v.markFailed(err)
		rt.log.Error("could not start a view", "view", def.Name, "error", err)
	}
	v.addedAt = st.Index
	rt.reg.add(v)
	if old != nil {
		v.wasHeld = old.wasHeld
		// Metrics must not go back.
		v.errors.Store(old.errors.Load())
		v.late.Store(old.late.Load())
		v.tasks.AddBusy(old.tasks.Busy())
		v.usage.Inherit(old.usage.Usage())
	}
	for _, id := range v.Uses {
		if err == nil && v.OutdatedBy(rt.reg.views[id].View) {
			rt.wantRestart(v) // what it reads has begun anew
		}
	}
	return v
}

// dropOrphans deletes the state of views that were dropped, and of partitions that left, while this node was down.
func (rt *Runtime) dropOrphans() {
	it, err := rt.store.Iter(storage.StateKey(0, 0, 0, nil), nil)
	if err != nil {
		rt.log.Error("could not scan the state store for unused state", "error", err)
		return
	}
	var lost []viewPartition
	for ok := it.First(); ok; {
		id, p, _, _, good := storage.ParseStateKey(it.Key())
		if !good {
			break
		}
		if v := rt.reg.views[id]; v == nil || !v.Occupies(p) || !rt.reg.replicaHere(p) {
			lost = append(lost, viewPartition{id, p})
		}
		_, hi := storage.StatePartitionRange(id, p)
		ok = it.SeekGE(hi)
	}
	if err := it.Close(); err != nil {
		rt.log.Error("could not scan the state store for unused state", "error", err)
		return
	}
	for _, k := range lost {
		lo, hi := storage.StatePartitionRange(k.view, k.p)
		rt.deleteRange(lo, hi)
	}
}

// dropTargets ends the targets of the partitions whose primary has left this node, and deletes the state of those whose replica has.
func (rt *Runtime) dropTargets(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch) {
	var leaving []*target
	for k, t := range rt.reg.targets {
		if _, ok := here[k.p]; !ok {
			leaving = append(leaving, t)
		}
	}
	late := time.AfterFunc(stopTimeout, func() { // for all of them, or each would have that long after the one before
		for _, t := range leaving {
			t.ops.hurry.Store(true)
		}
	})
	for _, t := range leaving {
		rt.removeTarget(t)
		delete(rt.reg.targets, t.key())
	}
	late.Stop()
	for _, p := range st.Partitions {
		if id := ids.PartitionID(p.Id); !rt.reg.replicaHere(id) {
			rt.dropReplica(id)
		}
	}
}

// removeTarget ends a target whose partition's primary is elsewhere now; what it has stored stays.
func (rt *Runtime) removeTarget(t *target) {
	g := t.group
	if g != nil {
		left := g.remove(t)
		if left == 0 {
			closeFeeds(g.stop())
			rt.reg.groups = slices.DeleteFunc(rt.reg.groups, func(o *group) bool { return o == g })
		}
	}
	t.lockToEnd()
	if !t.view.halted() {
		if err := errors.Join(t.endPieces(), t.flush()); err != nil {
			rt.log.Warn("could not store the state of a view partition that is moving to another node; it will be recomputed if it moves back",
				"view", t.view.Name, "partition", t.p, "error", err)
		}
	}
	t.mu.Unlock()
	t.close()
}

// remove takes a target out of the group and returns how many are left. The feeds are opened anew by configureFeeds,
// for the others.
func (g *group) remove(t *target) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.state.Remove(t.at)
	g.bySlot = slices.Clone(g.bySlot)
	g.bySlot[t.at.Slot] = nil
	g.targets = slices.DeleteFunc(slices.Clone(g.targets), func(o *target) bool { return o == t })
	g.narrowed = true
	g.signal()
	return len(g.targets)
}

// dropReplica deletes the state of a partition of which this node is no replica any more.
func (rt *Runtime) dropReplica(p ids.PartitionID) {
	if !rt.stored[p] {
		return
	}
	delete(rt.stored, p)
	for id := range rt.reg.views {
		lo, hi := storage.StatePartitionRange(id, p)
		rt.deleteRange(lo, hi)
	}
}
