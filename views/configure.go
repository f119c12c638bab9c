package views

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/exchange"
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
	if d, ok := rt.diffTo(st); ok {
		rt.configureDiff(st, d)
	} else {
		rt.configureAll(st)
	}
	rt.recovery.wake.notify() // other replicas may be there
	rt.closed.KeepStreams(func(s ids.StreamID) bool {
		return rt.reg.streams[s] != nil || uint64(s) >= st.NextObjectId // made since: other nodes tell only once when it last got records
	})
	rt.fence.advance(0, st.Index)
	rt.events.closed.notify()
}

// configureAll applies any state, and visits all sources and targets for that.
func (rt *Runtime) configureAll(st *internalv1.ClusterState) {
	first := rt.reg.state == nil
	moved := movedPrimaries(rt.reg.state, st)
	rt.reg.state, rt.reaped = st, false
	rt.inputs.Configure(st)
	rt.closed.Resize(int(st.PartitionCount))
	rt.exchange.Configure(st)
	rt.ship.Prepare(st)
	here := rt.reg.primaryEpochs(st)
	rt.recovery.dropHeld(st, here)
	rt.reg.streams = graph.StreamsByID(st)
	rt.addViews(st, rt.dropViews(st, rt.reg.streams))
	rt.releaseSuspects()
	rt.inheritance.configure(st, here)
	rt.noteWidenings(st)
	if first {
		rt.dropOrphans()
	}
	rt.reg.dropSources(here)
	if len(moved) > 0 {
		for _, s := range rt.reg.sources {
			s.ForgetDurable(moved)
		}
	}
	rt.configureTargets(st, here, first)
	rt.connect(st, here)
	if first {
		rt.repair.wake.notify()
	}
}

// connect connects what has changed with what hasn't.
func (rt *Runtime) connect(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch) {
	rt.configureShipping(st)
	rt.configureSources(here)
	rt.publish(st, rt.reg.newInventory(st, here))
	rt.indexer.notify() // of targets that came
	rt.configureFeeds(st, rt.reg.groups)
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
		rt.reloadTargets()
	}
}

// reloadTargets starts the missing targets, and connects them. Called with registry.mu held.
func (rt *Runtime) reloadTargets() {
	here := rt.reg.primaryEpochs(rt.reg.state)
	rt.configureTargets(rt.reg.state, here, false)
	rt.connect(rt.reg.state, here)
	rt.events.closed.notify()
}

// reloadViews applies the current state again, which loads the views that are marked for a reload. Called with registry.mu held.
func (rt *Runtime) reloadViews() {
	rt.configureAll(rt.reg.state)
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

// dropViews ends the views that were dropped or restarted, and deletes their state. It also ends the views above them, and those that have
// been paused, resumed or damaged, or whose inputs have changed. These keep their state and are returned, and addViews compiles them again.
func (rt *Runtime) dropViews(st *internalv1.ClusterState, streams map[ids.StreamID]*internalv1.StreamDef) (kept map[ids.StreamID]*view) {
	keep := map[ids.StreamID]*internalv1.ViewDef{}
	for _, v := range st.Views {
		keep[ids.StreamID(v.Id)] = v
	}
	ordered := slices.SortedFunc(maps.Values(rt.reg.views), compareViews)
	gone, kept := map[ids.StreamID]bool{}, map[ids.StreamID]*view{}
	for _, v := range ordered {
		def := keep[v.ID]
		same := def != nil && v.CompiledFrom(def)
		if same && !v.reload && v.Def.Run == def.Run && !v.InputsChanged(st, def, streams) && !rt.lostPatch(v, keep) &&
			!slices.ContainsFunc(v.Uses, func(id ids.StreamID) bool { return gone[id] }) {
			continue
		}
		gone[v.ID] = true
		rt.takeDown(v, same)
		delete(rt.reg.views, v.ID)
		if same {
			kept[v.ID] = v
			continue
		}
		lo, hi := storage.StateViewRange(v.ID)
		rt.deleteRange(lo, hi)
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
	rt.reg.groups = slices.DeleteFunc(rt.reg.groups, func(g *group) bool {
		if g.view != v {
			return false
		}
		closeFeeds(g.stop())
		return true
	})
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

// addViews compiles the views that do not run yet. before has the earlier compilations of those that continue from their state.
func (rt *Runtime) addViews(st *internalv1.ClusterState, before map[ids.StreamID]*view) {
	owners := relationOwners(st)
	for _, def := range graph.InputsFirst(st) {
		if v := rt.reg.views[ids.StreamID(def.Id)]; v != nil {
			v.assign(st, def, owners)
			continue
		}
		rt.addView(st, def, owners, before[ids.StreamID(def.Id)])
	}
	rt.configureIndexes(st)
}

// addView compiles a view. old is its earlier compilation, or nil.
func (rt *Runtime) addView(st *internalv1.ClusterState, def *internalv1.ViewDef, owners map[string]uint64, old *view) *view {
	v, err := rt.compileView(def, rt.reg.streams, rt.reg.views, st)
	v.assign(st, def, owners)
	if err == nil && rt.quarantine != nil && def.Table == 0 && v.pause.def == nil && rt.quarantine.Suspects(v.ID) {
		err = fault.New(fault.Conflict, "it may have crashed a node, whose log has the details").WithReason(ReasonCrashed)
	}
	if err != nil {
		v.markFailed(err)
		rt.log.Error("could not start a view", "view", def.Name, "error", err)
	}
	rt.reg.views[v.ID], v.addedAt = v, st.Index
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

// configureSources ends the sources that read something else by now, and makes the ones that are missing.
func (rt *Runtime) configureSources(here map[ids.PartitionID]ids.Epoch) {
	there := map[*graph.View]int{} // as in configureTargets
	for k, s := range rt.reg.sources {
		if s.Upstream() != rt.reg.upstream(s.Plan(), s.Partition()) {
			s.Stop("its input is being recomputed")
			delete(rt.reg.sources, k)
			continue
		}
		there[s.Plan().View]++
	}
	ordered := slices.Sorted(maps.Keys(here))
	for _, v := range rt.reg.views {
		wanted := 0
		for _, plan := range v.Sources {
			wanted += len(below(ordered, plan.Span))
		}
		if !v.runs() || len(v.Uses) == 0 && there[v.View] == wanted {
			continue
		}
		rt.startSources(v, here, ordered)
	}
	rt.reg.connectOutputs()
}

// startSources creates the missing sources of a view. ordered has the sorted keys of here.
func (rt *Runtime) startSources(v *view, here map[ids.PartitionID]ids.Epoch, ordered []ids.PartitionID) {
	for _, plan := range v.Sources {
		if up := rt.reg.views[plan.InputView]; plan.InputView != 0 && (up == nil || up.failed.Load() != nil) {
			var err error = fault.New(fault.Conflict, "view %q reads a view that has failed", v.Name)
			if up != nil && up.metDamage() {
				err = up.failed.Load().err
			}
			rt.failView(v, err)
			break
		}
		for _, p := range below(ordered, plan.Span) {
			k := sourceKey{v.ID, plan.Index, p}
			if up := rt.reg.upstream(plan, p); rt.reg.sources[k] == nil && (plan.Log != nil || up != nil) {
				rt.reg.sources[k] = v.inputs.NewSource(plan, p, here[p], up)
			}
		}
	}
}

// configureTargets makes targets for partitions whose primary came here and ends those of partitions that left. first:
// what is stored has been read from the disk, since the store was just opened.
func (rt *Runtime) configureTargets(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch, first bool) {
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
	ordered := slices.Sorted(maps.Keys(here))
	there := map[*view]int{} // targets: of hundreds of views all have theirs but the one that was just made
	for _, t := range rt.reg.targets {
		there[t.view]++
	}
	for _, v := range rt.reg.views {
		if v.runs() && there[v] != len(v.Targets)*len(below(ordered, v.Partitions)) {
			rt.startTargets(st, v, ordered, first)
		}
	}
}

// startTargets loads the missing targets of a view in the sorted partitions whose primary is here.
func (rt *Runtime) startTargets(st *internalv1.ClusterState, v *view, ordered []ids.PartitionID, first bool) {
	for _, plan := range v.Targets {
		var fresh []*target
		for _, p := range below(ordered, v.Partitions) {
			k := targetKey{v.ID, plan.Index, p}
			if rt.reg.targets[k] != nil || !rt.recovery.mayLoad(k) {
				continue
			}
			t, err := missingTarget{rt, v, plan, p}.load()
			if err != nil {
				rt.failView(v, err)
				break
			}
			if t == nil || !rt.recovery.admit(st, t, first, rt.repair.discarded[viewPartition{v.ID, p}]) {
				continue
			}
			if t.needsPatch() {
				rt.inheritance.wake.notify()
			}
			t.usage.diskBytes.Store(t.data.StoredBytes())
			rt.reg.targets[k] = t
			fresh = append(fresh, t)
		}
		if v.failed.Load() == nil {
			rt.addGroups(plan, fresh, first)
		}
	}
}

func (t *target) key() targetKey { return targetKey{t.view.ID, t.plan.Index, t.p} }

// addGroups lets targets that came at the same time read together.
func (rt *Runtime) addGroups(plan *graph.Target, fresh []*target, durable bool) {
	if len(fresh) == 0 {
		return
	}
	if !plan.HasLocalInput {
		durable = durable && !slices.ContainsFunc(fresh, func(t *target) bool { return rt.reg.followed(t.p) })
		rt.reg.groups = append(rt.reg.groups, newGroup(rt, plan, plan.Inflows(0), fresh, durable))
		return
	}
	for _, t := range fresh {
		rt.reg.groups = append(rt.reg.groups, newGroup(rt, plan, plan.Inflows(t.p), []*target{t}, durable && !rt.reg.followed(t.p)))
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
	g.byPart = slices.Clone(g.byPart)
	g.byPart[t.p] = nil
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

// configureFeeds opens a feed for every source of some groups, from where the source is now.
func (rt *Runtime) configureFeeds(st *internalv1.ClusterState, groups []*group) {
	for _, g := range groups {
		if !g.view.runs() { // one that is about to begin anew gets no new sources either
			continue
		}
		narrowed := g.narrowed
		g.narrowed = false
		for src, in := range g.sources {
			c := st.Partitions[in.Partition]
			old := g.feedOf(src)
			if old != nil && !narrowed && old.From.At(ids.NodeID(c.Primary), ids.Epoch(c.Epoch)) {
				continue
			}
			if old != nil {
				old.Close()
				g.lost(old)
			}
			if c.Primary != "" {
				rt.openFeed(g, src, ids.NodeID(c.Primary), ids.Epoch(c.Epoch))
			}
		}
	}
	rt.exchange.Connect(rt.otherPrimaries(st))
}

// otherPrimaries returns the other nodes with primaries, unless the feeds reach them anyway. Both ends of a feed of a
// stage's output need the closed ticks of all partitions; see graph.Silence.
func (rt *Runtime) otherPrimaries(st *internalv1.ClusterState) (nodes []ids.NodeID) {
	inv, narrow := rt.all.Load(), false
	if inv.alone || len(inv.derived)+len(inv.outputs) == 0 {
		return nil
	}
	for _, v := range rt.reg.views {
		narrow = narrow || !v.FillsCluster(len(st.Partitions))
	}
	if !narrow {
		return nodes
	}
	for _, p := range st.Partitions {
		if node := ids.NodeID(p.Primary); node != "" && node != rt.cfg.NodeID {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (rt *Runtime) openFeed(g *group, src int, node ids.NodeID, epoch ids.Epoch) {
	if node != rt.cfg.NodeID {
		g.start(src, rt.exchange.Remote(node, epoch))
		return
	}
	flow := g.sources[src]
	in := g.plan.Inputs[flow.Input].Source
	s := rt.reg.sources[sourceKey{g.view.ID, in.Index, flow.Partition}]
	if s == nil {
		if in.Log != nil { // else what it reads has failed
			rt.failView(g.view, fault.New(fault.Internal, "views: partition %d has no source", flow.Partition))
		}
		return
	}
	g.start(src, rt.exchange.Local(s))
}

// closeFeeds ends feeds at their sources.
func closeFeeds(feeds []*exchange.Feed) {
	for _, f := range feeds {
		f.Close()
	}
}

// below returns the partitions of a sorted list that are below a width.
func below(sorted []ids.PartitionID, width int) []ids.PartitionID {
	n, _ := slices.BinarySearch(sorted, ids.PartitionID(width))
	return sorted[:n]
}
