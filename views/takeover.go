package views

import (
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A partition move ends with the removal of a replica, which deletes that replica's view state. If the state cannot be recomputed, the new
// primary must have it on disk first. This file determines which replicas the leader has to keep until then.

// takeoverPatience is how long a new primary waits for replicas that do not respond before it tries to recompute the state. It exceeds the
// time after which the leader replaces them.
const takeoverPatience = time.Minute

// ReplicaNeeds returns the replicas that may have the only durable copy of some view state, for the partitions whose primary is here. The
// result must not be modified.
func (rt *Runtime) ReplicaNeeds() *internalv1.ReplicaNeeds { return rt.recovery.needs.Load() }

// takesOver reports whether a target's partition has just got its primary here, while its state is at risk. Otherwise it is early enough
// if the sources reject a target that lacks its state, which those of a paused view do not. Called with mu held, before publish.
func (rt *Runtime) takesOver(st *internalv1.ClusterState, t *target) bool {
	_, wasPrimary := slices.BinarySearch(rt.all.Load().primaries, t.p)
	again := t.view.wasHeld && t.view.addedAt == st.Index // PAUSE, RESUME or a widening has interrupted the search
	return (!wasPrimary || again) && rt.followed(t.p) && (t.view.pause.def != nil || losesReplica(st, t.p)) && rt.restartLoses(t.view.View)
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
// runs. first is as in configureTargets. Called with mu held.
func (rt *Runtime) holdBeforeStart(st *internalv1.ClusterState, t *target, first bool) *heldTarget {
	if rt.takesOver(st, t) {
		rt.recovery.noteUnflushed(t.p)
		if t.applied < t.view.Created && len(t.loaded.Positions) > 0 {
			lost := lostInput{reason: "the partition has just moved"} // any complete state is usable
			return &heldTarget{plan: t.plan, p: t.p, lost: []lostInput{lost}, replayAt: time.Now().Add(takeoverPatience), takeover: true}
		}
	}
	if !first && t.view.addedAt == st.Index { // no replica has the state of a new view
		return nil
	}
	return rt.archiveReplay(st, t)
}

// noteUnflushed records that a partition has state from another replica that a crash would lose. Called with Runtime.mu held.
func (r *recovery) noteUnflushed(p ids.PartitionID) { r.unflushed[p]++ }

// flushAdopted makes the state that came from other replicas durable, and publishes which replicas are still needed. It reports whether it
// must be called again.
func (rt *Runtime) flushAdopted() (again bool) {
	rt.mu.Lock()
	flushed := maps.Clone(rt.recovery.unflushed)
	rt.mu.Unlock()
	if len(flushed) > 0 {
		if err := rt.store.Flush(); err != nil {
			rt.log.Warn("could not flush the state store; partition moves wait until a flush succeeds", "error", err)
			return true
		}
	}
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.stopped || rt.state == nil {
		return false
	}
	maps.DeleteFunc(rt.recovery.unflushed, func(p ids.PartitionID, count int) bool { return count == flushed[p] })
	rt.publishNeeds(rt.state)
	return len(rt.recovery.unflushed) > 0
}

// publishNeeds updates the result of ReplicaNeeds. Called with mu held.
func (rt *Runtime) publishNeeds(st *internalv1.ClusterState) {
	held := map[ids.PartitionID][]*heldTarget{}
	for _, l := range rt.recovery.held {
		held[l.p] = append(held[l.p], l)
	}
	needs, self := &internalv1.ReplicaNeeds{Index: st.Index}, string(rt.cfg.NodeID)
	for _, p := range rt.all.Load().primaries {
		for _, node := range st.Partitions[p].Replicas {
			mayHelp := func(l *heldTarget) bool { return l.mayGetFrom(ids.NodeID(node)) }
			if node != self && (rt.recovery.unflushed[p] > 0 || slices.ContainsFunc(held[p], mayHelp)) {
				needs.Replicas = append(needs.Replicas, &internalv1.NeededReplica{Partition: uint32(p), Node: node})
			}
		}
	}
	before := rt.recovery.needs.Swap(needs)
	if rt.recovery.onNeeds != nil && (before.Index != needs.Index || len(before.Replicas) != len(needs.Replicas)) {
		rt.recovery.onNeeds()
	}
}

// mayGetFrom reports whether a replica has the missing state, or has not answered yet.
func (l *heldTarget) mayGetFrom(node ids.NodeID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.recomputed && !slices.Contains(l.lacking, node)
}
