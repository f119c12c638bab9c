package views

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// This file starts the missing targets, sources and feeds of the views in the registry, and publishes the result. Its functions are called with
// registry.mu held.

// connect completes the unsettled views, or all views. removed has those that were taken down since the last call. first says that the store has just
// been opened, so that what it contains is durable.
func (rt *Runtime) connect(here map[ids.PartitionID]ids.Epoch, removed []*view, all, first bool) {
	st, was, primaries := rt.reg.state, rt.all.Load(), slices.Sorted(maps.Keys(here))
	changed, replaced := rt.changedViews(was, removed, all)
	for _, v := range changed {
		if v.runs() {
			rt.startTargets(st, v, primaries, first)
		}
	}
	// Shipping begins before a new target can run, which needs a feed.
	rt.configureShipping(changed, replaced, primaries, all)
	parts := make(map[ids.StreamID]viewParts, len(changed))
	for _, v := range changed {
		for k, s := range rt.reg.partsOf(v, primaries).sources {
			if s.Upstream() != rt.reg.upstream(s.Plan(), s.Partition()) {
				s.Stop("its input is being recomputed")
				delete(rt.reg.sources, k)
			}
		}
		if v.runs() {
			rt.startSources(v, here, primaries)
		}
		parts[v.ID] = rt.reg.partsOf(v, primaries)
		connectReaders(was.parts[v.ID].sources, parts[v.ID].sources)
	}
	for _, v := range replaced {
		if rt.reg.views[v.ID] == nil {
			connectReaders(was.parts[v.ID].sources, nil)
		}
	}
	var inv *inventory
	var groups []*group
	switch {
	case all:
		inv, groups = emptyInventory(st, primaries), rt.reg.groups
	case len(changed)+len(replaced) == 0:
		inv = new(*was)
	default:
		inv = was.successor()
		inv.removeViews(replaced)
		for _, v := range changed {
			groups = append(groups, parts[v.ID].groups...)
		}
	}
	for _, v := range slices.SortedFunc(slices.Values(changed), func(a, b *view) int { return cmp.Compare(a.Created, b.Created) }) {
		inv.addView(v, parts[v.ID])
	}
	inv.addGroups(groups)
	rt.publish(st, inv)
	for _, v := range changed {
		v.activate()
		// A view that has failed stops its readers, and ships its stored state without targets.
		complete := len(parts[v.ID].targets) == len(v.Targets)*len(v.Slots.Among(primaries))
		rt.reg.unsettled.add(v)
		rt.reg.unsettled.removeIf(v, func() bool { return complete && v.runs() })
	}
	// A target that was loaded from the store may also have an index that has been dropped.
	if all || slices.ContainsFunc(changed, func(v *view) bool { return v.indexes.Load() != nil || v.addedAt != st.Index }) {
		rt.indexer.notify()
	}
	rt.configureFeeds(st, groups)
	if invariants.Enabled {
		rt.checkInventory()
	}
}

// changedViews returns the views that connect must visit, each after those that it reads. replaced has the views of an inventory whose entries end:
// those among changed, their earlier compilations, and the dropped ones.
func (rt *Runtime) changedViews(inv *inventory, removed []*view, all bool) (changed, replaced []*view) {
	for _, v := range rt.reg.unsettled.list() {
		if rt.reg.views[v.ID] == v {
			changed = append(changed, v)
		} else {
			rt.reg.unsettled.removeIf(v, func() bool { return true })
		}
	}
	if all {
		changed = slices.Collect(maps.Values(rt.reg.views))
	}
	changed = rt.reg.withReaders(changed)
	for _, v := range changed {
		if listed := inv.views[v.ID]; listed != nil {
			replaced = append(replaced, listed)
		}
	}
	for _, v := range removed {
		if rt.reg.views[v.ID] == nil && inv.views[v.ID] != nil {
			replaced = append(replaced, v)
		}
	}
	return changed, replaced
}

// configureShipping passes the targets of the changed views to the shipper.
func (rt *Runtime) configureShipping(changed, replaced []*view, primaries []ids.PartitionID, all bool) {
	u := shipping.Update{All: all, Views: make(map[ids.StreamID]ids.Tick, len(changed))}
	for _, v := range replaced {
		u.Views[v.ID] = 0
	}
	for _, v := range changed {
		u.Views[v.ID] = v.Created
		for _, t := range rt.reg.partsOf(v, primaries).targets {
			u.Writers = append(u.Writers, t.writer)
		}
		if v.Failed() {
			u.Writers = append(u.Writers, rt.idleWriters(v)...)
		}
	}
	rt.ship.Configure(rt.reg.state, u)
}

// connectReaders updates the targets' lists of readers after a view's sources have changed. A source that remains is never missing from its list,
// because it would miss a wakeup.
func connectReaders(before, now map[sourceKey]*source.Source) {
	for k, s := range before {
		if t, ok := s.Upstream().(*target); ok && now[k] != s {
			t.output.readers.Store(new(without(*t.output.readers.Load(), map[*source.Source]bool{s: true})))
		}
	}
	for k, s := range now {
		if t, ok := s.Upstream().(*target); ok && before[k] != s {
			t.output.readers.Store(new(append(slices.Clip(*t.output.readers.Load()), s)))
		}
	}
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
		for _, p := range plan.Slots.Among(ordered) {
			k := sourceKey{v.ID, plan.Index, p}
			if up := rt.reg.upstream(plan, p); rt.reg.sources[k] == nil && (plan.Log != nil || up != nil) {
				rt.reg.sources[k] = v.inputs.NewSource(plan, p, here[p], up)
			}
		}
	}
}

// startTargets loads the missing targets of a view in the sorted partitions whose primary is here.
func (rt *Runtime) startTargets(st *internalv1.ClusterState, v *view, ordered []ids.PartitionID, first bool) {
	for _, plan := range v.Targets {
		var fresh []*target
		for _, p := range v.Slots.Among(ordered) {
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
		rt.reg.groups = append(rt.reg.groups, newGroup(rt, plan, plan.Inflows(fresh[0].p), fresh, durable))
		return
	}
	for _, t := range fresh {
		rt.reg.groups = append(rt.reg.groups, newGroup(rt, plan, plan.Inflows(t.p), []*target{t}, durable && !rt.reg.followed(t.p)))
	}
}

// configureFeeds opens a feed for every source of some groups, from where the source is now.
func (rt *Runtime) configureFeeds(st *internalv1.ClusterState, groups []*group) {
	for _, g := range groups {
		if !g.view.runs() { // a view that is about to restart gets no new sources either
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

// checkInventory compares the published inventory, and the readers of each target, with those that a complete pass finds.
func (rt *Runtime) checkInventory() {
	got, want := rt.all.Load(), emptyInventory(rt.reg.state, slices.Sorted(maps.Keys(rt.reg.primaryEpochs(rt.reg.state))))
	for _, v := range slices.SortedFunc(maps.Values(rt.reg.views), func(a, b *view) int { return cmp.Compare(a.Created, b.Created) }) {
		want.addView(v, rt.reg.partsOf(v, want.primaries))
	}
	want.addGroups(rt.reg.groups)
	sameReaders := func(a, b [][]*source.Source) bool { return slices.EqualFunc(a, b, sameElements) }
	var outs []*source.Source
	for _, t := range rt.reg.targets {
		outs = append(outs, *t.output.readers.Load()...)
	}
	if !maps.Equal(got.views, want.views) || !maps.Equal(maps.Collect(got.sources()), rt.reg.sources) || got.feeds != want.feeds || !sameElements(got.byAge, want.byAge) ||
		!sameElements(got.targets, want.targets) || !sameElements(got.groups, want.groups) || !sameElements(got.derived, want.derived) ||
		!sameElements(got.outputs, want.outputs) || !sameElements(outs, want.outputs) || !maps.EqualFunc(got.byStream, want.byStream, sameReaders) {
		invariants.Failed("views: the inventory at index %d differs from what runs", rt.reg.state.Index)
	}
	whole := &registry{inputs: rt.inputs, views: rt.reg.views, readers: rt.reg.readers, irreplaceable: map[ids.StreamID]bool{}}
	if whole.classify(want.byAge); !maps.Equal(got.irreplaceable, whole.irreplaceable) {
		invariants.Failed("views: the irreplaceable views at index %d are %v, want %v", rt.reg.state.Index, got.irreplaceable, whole.irreplaceable)
	}
	if len(rt.reg.views) != len(rt.reg.state.Views) || slices.ContainsFunc(rt.reg.state.Views, func(def *internalv1.ViewDef) bool {
		v := rt.reg.views[ids.StreamID(def.Id)]
		return v == nil || v.assigned != def || v.InputsChanged(rt.reg.state, def, rt.reg.streams) || v.inheriting.Load() != catalog.IsHeir(def)
	}) {
		invariants.Failed("views: the views at index %d differ from their definitions", rt.reg.state.Index)
	}
}

// sameElements reports whether two lists without duplicates have the same elements.
func sameElements[T comparable](a, b []T) bool {
	inA := make(map[T]bool, len(a))
	for _, x := range a {
		inA[x] = true
	}
	return len(a) == len(b) && len(without(b, inA)) == 0
}
