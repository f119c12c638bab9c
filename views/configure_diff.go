package views

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// CREATE and DROP concern a few of possibly thousands of views. This file applies them without visiting the sources and targets of the others.
// Its steps are those of configureAll, in the same order. All its functions are called with registry.mu held.

// diffTo returns the difference to a state, if configureDiff can apply it.
func (rt *Runtime) diffTo(st *internalv1.ClusterState) (d catalog.Diff, ok bool) {
	if d, ok = catalog.DiffOf(rt.reg.state, st); !ok || rt.reaped || len(rt.recovery.held) > 0 || rt.switching.Load() || len(rt.inheritance.replacements)+len(rt.inheritance.patched) > 0 {
		return d, false
	}
	// A new reader of a view that is being widened would have to be marked as switching.
	return d, slices.Equal(rt.reg.state.Partitions, st.Partitions) && slices.Equal(rt.reg.state.Members, st.Members) && !slices.ContainsFunc(st.Views, catalog.IsWiderCopy) &&
		!slices.ContainsFunc(st.Views, catalog.IsHeir)
}

// configureDiff applies a state that differs from the current one by d.
func (rt *Runtime) configureDiff(st *internalv1.ClusterState, d catalog.Diff) {
	was := rt.reg.state
	rt.reg.state = st
	if len(d.CreatedStreams)+len(d.DroppedStreams) > 0 {
		rt.inputs.Configure(st)
	}
	for _, s := range d.DroppedStreams {
		delete(rt.reg.streams, ids.StreamID(s.Stream.Id))
	}
	for _, s := range d.CreatedStreams {
		rt.reg.streams[ids.StreamID(s.Stream.Id)] = s
	}
	if len(d.CreatedViews)+len(d.DroppedViews) == 0 {
		rt.publish(st, new(*rt.all.Load()))
	} else {
		inv := rt.all.Load().successor()
		probes := func(def *internalv1.ViewDef) bool { return rt.reg.views[ids.StreamID(def.Id)].indexProbes() != nil }
		dropsProbes := slices.ContainsFunc(d.DroppedViews, probes)
		rt.startCreated(st, inv, d.CreatedViews, rt.stopDropped(inv, d.DroppedViews))
		if dropsProbes || slices.ContainsFunc(d.CreatedViews, probes) {
			rt.configureIndexes(st)
		}
	}
	if was.Access != st.Access || !slices.Equal(was.ResourceGroups, st.ResourceGroups) {
		owners := relationOwners(st)
		for _, def := range st.Views {
			rt.reg.views[ids.StreamID(def.Id)].assign(st, def, owners)
		}
	}
	if invariants.Enabled {
		rt.checkInventory()
	}
}

// stopDropped ends views, deletes their state and removes them from inv. It returns their IDs.
func (rt *Runtime) stopDropped(inv *inventory, defs []*internalv1.ViewDef) (gone map[ids.StreamID]bool) {
	var dropped []*view
	gone = map[ids.StreamID]bool{}
	for _, def := range defs {
		gone[ids.StreamID(def.Id)], dropped = true, append(dropped, rt.reg.views[ids.StreamID(def.Id)])
	}
	rt.ship.PrepareDrop(gone)
	for _, v := range dropped {
		rt.takeDown(v, false)
		delete(rt.reg.views, v.ID)
		rt.deleteRange(storage.StateViewRange(v.ID))
		for _, s := range inv.parts[v.ID].sources {
			if t, ok := s.Upstream().(*target); ok {
				t.output.readers.Store(new(without(*t.output.readers.Load(), map[*source.Source]bool{s: true})))
			}
		}
	}
	inv.removeViews(dropped)
	return gone
}

// startCreated starts new views, adds them to inv, and publishes it.
func (rt *Runtime) startCreated(st *internalv1.ClusterState, inv *inventory, defs []*internalv1.ViewDef, gone map[ids.StreamID]bool) {
	here, owners, firstGroup := rt.reg.primaryEpochs(st), relationOwners(st), len(rt.reg.groups)
	var created []*view
	var writers []*shipping.Writer
	for _, def := range defs {
		v := rt.addView(st, def, owners, nil)
		if created = append(created, v); v.runs() {
			rt.startTargets(st, v, inv.primaries, false)
		}
		for _, t := range rt.reg.partsOf(v, inv.primaries).targets {
			writers = append(writers, t.writer)
		}
	}
	rt.releaseSuspects()
	rt.ship.ConfigureDiff(st, defs, gone, writers)
	for _, v := range created {
		if v.runs() {
			rt.startSources(v, here, inv.primaries)
		}
		parts := rt.reg.partsOf(v, inv.primaries)
		for _, s := range parts.sources {
			if t, ok := s.Upstream().(*target); ok {
				t.output.readers.Store(new(append(slices.Clip(*t.output.readers.Load()), s)))
			}
		}
		inv.addView(v, parts)
	}
	inv.addGroups(rt.reg.groups[firstGroup:])
	rt.publish(st, inv)
	if slices.ContainsFunc(created, func(v *view) bool { return v.indexes.Load() != nil }) {
		rt.indexer.notify()
	}
	rt.configureFeeds(st, rt.reg.groups[firstGroup:])
}

// checkInventory compares the published inventory, and the readers of each target, with those that a complete pass finds.
func (rt *Runtime) checkInventory() {
	got, want := rt.all.Load(), rt.reg.newInventory(rt.reg.state, rt.reg.primaryEpochs(rt.reg.state))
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
}

// sameElements reports whether two lists without duplicates have the same elements.
func sameElements[T comparable](a, b []T) bool {
	inA := make(map[T]bool, len(a))
	for _, x := range a {
		inA[x] = true
	}
	return len(a) == len(b) && len(without(b, inA)) == 0
}
