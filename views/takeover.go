package views

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A partition move ends with the removal of a replica, which deletes that replica's view state. If the state cannot be recomputed, the new
// primary must have it on disk first. This file determines which replicas the leader has to keep until then.

// takeoverTimeout is how long a new primary waits for replicas that do not respond before it tries to recompute the state. They stay
// needed until that is known to succeed.
const takeoverTimeout = time.Minute

// namedViews bounds NeededReplica.Views.
const namedViews = 16

// ReplicaNeeds returns the replicas that may have the only durable copy of some view state, and those that still lack state, for the
// partitions whose primary is here. The result must not be modified.
func (r *Recovery) ReplicaNeeds() *internalv1.ReplicaNeeds {
	needed := r.needs.Load() // first, so that the status of shipping is at least as new as the index
	out := &internalv1.ReplicaNeeds{Index: needed.Index, Replicas: needed.Replicas, ListsLagging: true}
	for _, other := range r.ship.Replicas() {
		if other.Awaited {
			out.Lagging = append(out.Lagging, &internalv1.LaggingReplica{Partition: uint32(other.Partition), Node: string(other.Node), Lacks: uint64(other.Lacks), Lasting: other.Lasting})
		}
	}
	slices.SortFunc(out.Lagging, func(a, b *internalv1.LaggingReplica) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Node, b.Node))
	})
	return out
}

// takesOver reports whether a target's partition has just got its primary here, while its state is at risk. Otherwise it is early enough
// if the sources reject a target that lacks its state, which those of a paused view do not. Called with registry.mu held, before publish.
func (r *Recovery) takesOver(st *internalv1.ClusterState, t *target) bool {
	_, wasPrimary := slices.BinarySearch(r.all.Load().primaries, t.p)
	again := t.view.wasHeld && t.view.addedAt == st.Index // PAUSE, RESUME or a widening has interrupted the search
	return (!wasPrimary || again) && r.reg.followed(t.p) && (t.view.pause.def != nil || losesReplica(st, t.p)) &&
		(r.reg.restartLoses(t.view.View) || needsInputHistory(t.view) || r.all.Load().irreplaceable[t.view.ID])
}

// losesReplica reports whether the leader is about to remove one of a partition's replicas.
func losesReplica(st *internalv1.ClusterState, p ids.PartitionID) bool {
	replicas := st.Partitions[p].Replicas
	return len(replicas) > int(st.Replicas) || slices.ContainsFunc(replicas, func(id string) bool {
		_, m := catalog.FindMember(st, id)
		return m.GetState() == internalv1.MemberState_MEMBER_STATE_DRAINING
	})
}

// holdBeforeStart returns an optional heldTarget if a target that was just loaded should ask the other replicas for their state before it
// runs. first is as in connect, and discarded means that the Repairer has deleted the target's state. Called with registry.mu held.
func (r *Recovery) holdBeforeStart(st *internalv1.ClusterState, t *target, first, discarded bool) *heldTarget {
	_, wasPrimary := slices.BinarySearch(r.all.Load().primaries, t.p)
	discarded = discarded && r.reg.followed(t.p)
	if (discarded || !wasPrimary && r.reg.followed(t.p)) && t.backfilling() {
		r.unproven[t.key()] = true
	}
	if discarded || r.takesOver(st, t) {
		r.noteUnflushed(t.p)
		if t.backfilling() && len(t.loaded.Positions) > 0 {
			lost := lostInput{reason: "the partition has just moved"} // any complete state is usable
			if discarded {
				lost.reason = "its damaged copy is being replaced"
			}
			return &heldTarget{plan: t.plan, p: t.p, lost: []lostInput{lost}, replayAt: time.Now().Add(takeoverTimeout), takeover: true, paused: t.view.pause.def != nil}
		}
	}
	if !first && t.view.addedAt == st.Index { // no replica has the state of a new view
		return nil
	}
	return r.archiveReplay(st, t)
}

// noteUnflushed records that a partition has state from another replica that a crash would lose. Called with registry.mu held.
func (r *Recovery) noteUnflushed(p ids.PartitionID) { r.unflushed[p]++ }

// flushAdopted makes the state that came from other replicas durable, and publishes which replicas are still needed. It reports whether it
// must be called again.
func (r *Recovery) flushAdopted() (again bool) {
	r.reg.mu.Lock()
	flushed := maps.Clone(r.unflushed)
	r.reg.mu.Unlock()
	if len(flushed) > 0 {
		if err := r.store.Flush(); err != nil {
			r.log.Warn("could not flush the state store; partition moves wait until a flush succeeds", "error", err)
			return true
		}
	}
	r.reg.mu.Lock()
	defer r.reg.mu.Unlock()
	if r.reg.stopped || r.reg.state == nil {
		return false
	}
	maps.DeleteFunc(r.unflushed, func(p ids.PartitionID, count int) bool { return count == flushed[p] })
	r.publishNeeds(r.reg.state)
	return len(r.unflushed)+len(r.unproven) > 0
}

// unprovenTargets returns, by partition, the running targets that may yet turn out to need another replica's state. Called with registry.mu held.
func (r *Recovery) unprovenTargets() map[ids.PartitionID][]*target {
	out := map[ids.PartitionID][]*target{}
	for k := range r.unproven {
		switch t := r.reg.targets[k]; {
		case r.held[k] != nil:
		case t == nil || !r.all.Load().irreplaceable[k.view] || t.hasInput():
			delete(r.unproven, k)
		default:
			out[k.p] = append(out[k.p], t)
		}
	}
	return out
}

// hasInput reports whether the target has finished its backfill, or all logs have confirmed that they have its records.
func (t *target) hasInput() bool {
	if done := !t.backfilling(); done || t.plan.Derived || t.group == nil {
		return done
	}
	return t.mayBegin()
}

// mayBegin is hasInput without regard to the output of other stages.
func (t *target) mayBegin() bool {
	if t.group == nil {
		return false
	}
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return t.group.state.MayBegin()
}

// publishNeeds updates the result of ReplicaNeeds. Called with registry.mu held.
func (r *Recovery) publishNeeds(st *internalv1.ClusterState) {
	inv, held, unproven := r.all.Load(), map[ids.PartitionID][]*heldTarget{}, r.unprovenTargets()
	for _, l := range r.held {
		held[l.p] = append(held[l.p], l)
	}
	needs, self := &internalv1.ReplicaNeeds{Index: st.Index}, string(r.reg.self)
	for _, p := range inv.primaries {
		for _, node := range st.Partitions[p].Replicas {
			needed, absent := r.unflushed[p] > 0, !slices.Contains(st.Partitions[p].InSync, node)
			var views []uint64
			for _, l := range held[p] {
				may, only := l.mayGetFrom(ids.NodeID(node))
				if needed = needed || may; only && inv.irreplaceable[l.plan.View.ID] {
					views = append(views, uint64(l.plan.View.ID))
				}
			}
			for _, t := range unproven[p] {
				// A halted view never finds out, and would block every move. It has asked the reachable replicas before it started.
				needed = needed || absent || !t.view.halted()
				if absent && !t.view.halted() && !t.mayBegin() {
					views = append(views, uint64(t.view.ID))
				}
			}
			if needed && node != self {
				slices.Sort(views)
				views = slices.Compact(views)
				needs.Replicas = append(needs.Replicas, &internalv1.NeededReplica{Partition: uint32(p), Node: node, Views: views[:min(len(views), namedViews)]})
			}
		}
	}
	before := r.needs.Swap(needs)
	if r.onNeeds != nil && (before.Index != needs.Index || len(before.Replicas) != len(needs.Replicas)) {
		r.onNeeds()
	}
}

// checkComplete returns an Unavailable error while a target may still have to fetch irreplaceable state. Called with registry.mu held.
func (r *Recovery) checkComplete(inv *inventory) error {
	for _, l := range r.held {
		if state, why := l.state(); state == StateHeld && inv.irreplaceable[l.plan.View.ID] {
			return fault.New(fault.Unavailable, "a backup would lack the state of %q, which cannot be recomputed: %s", l.plan.View.Name, why)
		}
	}
	for p, targets := range r.unprovenTargets() {
		for _, t := range targets {
			if !t.view.halted() && !t.mayBegin() {
				return fault.New(fault.Unavailable, "partition %d may lack the state of %q; retry", p, t.view.Name)
			}
		}
	}
	return nil
}
