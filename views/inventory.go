package views

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/source"
)

// inventory lists what runs. It is immutable once it is published.
type inventory struct {
	state      *internalv1.ClusterState
	clusterID  string
	next       ids.StreamID      // objects from here on aren't known
	partitions int               // of the cluster
	primaries  []ids.PartitionID // here
	alone      bool              // all partitions are here, and nowhere else
	groups     []*group          // each follows those that it reads
	feeds      int               // of all groups
	targets    []*target
	views      map[ids.StreamID]*view // nil before the first state, and once the runtime stops
	parts      map[ids.StreamID]viewParts
	derived    []*group                            // the groups that read outputs of stages, in the same order
	outputs    []*source.Source                    // that read outputs here
	byStream   map[ids.StreamID][][]*source.Source // that read a stream's log, by partition
	byAge      []*view                             // in the order of their created_tick

	irreplaceable map[ids.StreamID]bool // see registry.classify
	held          []*heldTarget         // none of them is in targets
}

// viewParts is the targets, groups and sources of one view.
type viewParts struct {
	groups  []*group // in the order of the stages
	targets map[targetKey]*target
	sources map[sourceKey]*source.Source
}

func (inv *inventory) target(k targetKey) *target {
	if inv.views == nil {
		return nil
	}
	return inv.parts[k.view].targets[k]
}

func (inv *inventory) source(k sourceKey) *source.Source { return inv.parts[k.view].sources[k] }

func (inv *inventory) sources() iter.Seq2[sourceKey, *source.Source] {
	return func(yield func(sourceKey, *source.Source) bool) {
		for _, parts := range inv.parts {
			for k, s := range parts.sources {
				if !yield(k, s) {
					return
				}
			}
		}
	}
}

// createdAfter returns the views whose created_tick is above a tick.
func (inv *inventory) createdAfter(tick ids.Tick) []*view {
	from := len(inv.byAge)
	for from > 0 && inv.byAge[from-1].Created > tick {
		from--
	}
	return inv.byAge[from:]
}

// partsOf returns what runs of a view in some partitions. Called with mu held.
func (r *registry) partsOf(v *view, primaries []ids.PartitionID) viewParts {
	out := viewParts{targets: map[targetKey]*target{}, sources: map[sourceKey]*source.Source{}}
	for _, plan := range v.Targets {
		for _, p := range v.Slots.Among(primaries) {
			k := targetKey{v.ID, plan.Index, p}
			if t := r.targets[k]; t != nil {
				if out.targets[k] = t; t.group != nil && !slices.Contains(out.groups, t.group) {
					out.groups = append(out.groups, t.group)
				}
			}
		}
	}
	for _, plan := range v.Sources {
		for _, p := range plan.Slots.Among(primaries) {
			if k := (sourceKey{v.ID, plan.Index, p}); r.sources[k] != nil {
				out.sources[k] = r.sources[k]
			}
		}
	}
	return out
}

// emptyInventory returns an inventory without views for a placement.
func emptyInventory(st *internalv1.ClusterState, primaries []ids.PartitionID) *inventory {
	return &inventory{
		clusterID: st.ClusterId, partitions: int(st.PartitionCount), primaries: primaries,
		views: make(map[ids.StreamID]*view, len(st.Views)), parts: make(map[ids.StreamID]viewParts, len(st.Views)), byStream: map[ids.StreamID][][]*source.Source{},
		alone: len(primaries) == len(st.Partitions) && !slices.ContainsFunc(st.Partitions, func(p *internalv1.PartitionConfig) bool { return len(p.Replicas) > 1 }),
	}
}

// publish makes an inventory the current one. Called with registry.mu held.
func (rt *Runtime) publish(st *internalv1.ClusterState, inv *inventory) {
	inv.state, inv.next = st, ids.StreamID(st.NextObjectId)
	inv.irreplaceable, inv.held = rt.reg.irreplaceable, rt.recovery.listHeld()
	for p := range ids.PartitionID(len(st.Partitions)) {
		if rt.reg.replicaHere(p) {
			rt.stored[p] = true
		}
	}
	rt.all.Store(inv)
	rt.ship.ExpireStatus()
	rt.recovery.publishNeeds(st)
}

// successor returns a copy to which views can be added, and from which they can be removed. The two share their lists. Appending is safe, because
// an inventory has only one successor and does not see elements beyond its own length.
func (inv *inventory) successor() *inventory {
	next := *inv
	next.views, next.parts, next.byStream = maps.Clone(inv.views), maps.Clone(inv.parts), maps.Clone(inv.byStream)
	return &next
}

func (inv *inventory) addView(v *view, parts viewParts) {
	inv.views[v.ID], inv.parts[v.ID] = v, parts
	if later := len(inv.createdAfter(v.Created)); later == 0 {
		inv.byAge = append(inv.byAge, v)
	} else {
		inv.byAge = slices.Insert(slices.Clip(inv.byAge), len(inv.byAge)-later, v)
	}
	copied := map[ids.StreamID]bool{}
	for k, s := range parts.sources {
		if s.Upstream() != nil {
			inv.outputs = append(inv.outputs, s)
			continue
		}
		readers := inv.readersOf(s.Plan().Log.StoredIn(), copied)
		readers[k.p] = append(readers[k.p], s)
	}
}

// readersOf returns a stream's entry of byStream, in memory that no published inventory has. copied has the streams for which that is already so.
func (inv *inventory) readersOf(stream ids.StreamID, copied map[ids.StreamID]bool) [][]*source.Source {
	if !copied[stream] {
		readers := make([][]*source.Source, inv.partitions)
		copy(readers, inv.byStream[stream])
		inv.byStream[stream], copied[stream] = readers, true
	}
	return inv.byStream[stream]
}

// addGroups adds groups that none of the listed ones reads.
func (inv *inventory) addGroups(groups []*group) {
	inputsFirst := func(a, b *group) int {
		return cmp.Or(compareViews(a.view, b.view), cmp.Compare(a.plan.Index, b.plan.Index))
	}
	for _, g := range slices.SortedFunc(slices.Values(groups), inputsFirst) {
		inv.groups, inv.targets = append(inv.groups, g), append(inv.targets, g.targets...)
		if inv.feeds += len(g.sources); g.plan.Derived {
			inv.derived = append(inv.derived, g)
		}
	}
}

// removeViews removes views with all their parts.
func (inv *inventory) removeViews(views []*view) {
	targets, groups, outputs, copied := map[*target]bool{}, map[*group]bool{}, map[*source.Source]bool{}, map[ids.StreamID]bool{}
	gone := map[*view]bool{}
	for _, v := range views {
		gone[v] = true
		for _, t := range inv.parts[v.ID].targets {
			if targets[t] = true; t.group != nil && !groups[t.group] {
				groups[t.group] = true
				inv.feeds -= len(t.group.sources)
			}
		}
		for k, s := range inv.parts[v.ID].sources {
			if s.Upstream() != nil {
				outputs[s] = true
				continue
			}
			readers := inv.readersOf(s.Plan().Log.StoredIn(), copied)
			readers[k.p] = without(readers[k.p], map[*source.Source]bool{s: true})
		}
		delete(inv.views, v.ID)
		delete(inv.parts, v.ID)
	}
	for stream := range copied {
		if len(slices.Concat(inv.byStream[stream]...)) == 0 {
			delete(inv.byStream, stream)
		}
	}
	inv.targets, inv.outputs = without(inv.targets, targets), without(inv.outputs, outputs)
	inv.groups, inv.derived, inv.byAge = without(inv.groups, groups), without(inv.derived, groups), without(inv.byAge, gone)
}

// without returns a list without some elements. It does not modify the list.
func without[T comparable](list []T, gone map[T]bool) []T {
	if len(gone) == 0 {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return gone[x] })
}

// withInputs returns a view and all views that it reads, directly or indirectly.
func (inv *inventory) withInputs(v *view) []*view {
	all := []*view{v}
	for i := 0; i < len(all); i++ {
		for _, id := range all[i].Uses {
			if used := inv.views[id]; used != nil && !slices.Contains(all, used) {
				all = append(all, used)
			}
		}
	}
	return all
}

// withReaders returns a view and all views over it.
func (inv *inventory) withReaders(id ids.StreamID) map[ids.StreamID]bool {
	out := map[ids.StreamID]bool{id: true}
	for known := 0; known < len(out); {
		known = len(out)
		for _, v := range inv.views {
			if slices.ContainsFunc(v.Uses, func(input ids.StreamID) bool { return out[input] }) {
				out[v.ID] = true
			}
		}
	}
	return out
}

// heldOf returns a view's held targets.
func (inv *inventory) heldOf(id ids.StreamID) (out []*heldTarget) {
	for _, l := range inv.held {
		if l.plan.View.ID == id {
			out = append(out, l)
		}
	}
	return out
}

// share returns one target's part of a limit for all of them.
func (inv *inventory) share(total int64) int {
	return int(min(total/max(1, int64(len(inv.targets))), math.MaxInt32))
}
