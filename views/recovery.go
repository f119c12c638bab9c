package views

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// Recovery owns the targets that cannot resume from their local state. It holds them, fetches their state from other replicas, and reports
// which replicas the leader must keep until then.
type Recovery struct {
	*published
	reg     *registry
	loader  targetLoader
	store   Store
	ship    *shipping.Shipper
	tiered  source.TieredLogs // may be nil
	log     *slog.Logger
	backoff retry.Backoff // each loop works on a copy
	onNeeds func()        // see Deps.OnReplicaNeeds

	wake       wakeup                                  // of run
	recomputed atomic.Int64                            // see Metrics.Redone
	needs      atomic.Pointer[internalv1.ReplicaNeeds] // see ReplicaNeeds

	// guarded by registry.mu
	held        map[targetKey]*heldTarget // none of them is in registry.targets
	recomputing map[targetKey]bool        // deleted, to be computed again from their inputs
	unflushed   map[ids.PartitionID]int   // counts the calls of noteUnflushed that no flush has followed
	unproven    map[targetKey]bool        // taken over without their state, and not yet known to have all their input
}

// targetLoader starts the targets that Recovery no longer holds. It is called with registry.mu held.
type targetLoader interface{ reloadTargets() }

// hold keeps a target from running until it has state from which it can resume. Called with registry.mu held.
func (r *Recovery) hold(l *heldTarget) {
	if l.say(false, "requesting the state from other replicas") && !l.optional() {
		r.log.Warn("a view partition is suspended because its input is no longer retained", "view", l.plan.View.Name, "partition", l.p, "reason", l.why)
	}
	r.held[l.key()] = l
	r.wake.notify()
}

// dropHeld forgets the held targets of partitions that have moved, and of views that were dropped or restarted. Called with registry.mu held,
// before anything else stores or deletes their state.
func (r *Recovery) dropHeld(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch) {
	for k, l := range r.held {
		if _, ok := here[k.p]; !ok || ids.Tick(catalog.ViewByID(st, uint64(k.view)).GetCreatedTick()) != l.plan.View.Created {
			l.end()
			delete(r.held, k)
		}
	}
}

// dropView forgets the held targets of a view that is taken down, and reports whether it had any. They refer to the sources by their
// numbers, and are held again if the cause persists. Called with registry.mu held.
func (r *Recovery) dropView(id ids.StreamID) (wasHeld bool) {
	for k, l := range r.held {
		if k.view == id {
			l.end()
			delete(r.held, k)
			wasHeld = true
		}
	}
	return wasHeld
}

// holdDamaged holds a target whose stored state is in a damaged range. Called with registry.mu held.
func (r *Recovery) holdDamaged(plan *graph.Target, p ids.PartitionID, d *damagedRange) {
	l := &heldTarget{plan: plan, p: p, damage: d}
	r.held[l.key()] = l
}

// noteRecomputing records that a target's state was deleted, to be computed again from its inputs. Called with registry.mu held.
func (r *Recovery) noteRecomputing(k targetKey) {
	r.recomputed.Add(1)
	r.recomputing[k] = true
}

// listHeld returns the held targets. Called with registry.mu held.
func (r *Recovery) listHeld() []*heldTarget { return slices.Collect(maps.Values(r.held)) }

// mayLoad reports whether a target is not held, or is ready to resume. Called with registry.mu held.
func (r *Recovery) mayLoad(k targetKey) bool { return r.held[k] == nil || r.held[k].resume }

// admit reports whether a target that was just loaded may run. Otherwise it closes the target and holds it. first and discarded are as in
// holdBeforeStart. Called with registry.mu held.
func (r *Recovery) admit(st *internalv1.ClusterState, t *target, first, discarded bool) bool {
	k := t.key()
	held := r.held[k]
	if held == nil && !r.recomputing[k] {
		if l := r.holdBeforeStart(st, t, first, discarded); l != nil {
			t.close()
			r.hold(l)
			return false
		}
	}
	t.recomputed = r.recomputing[k]
	t.lastResort = t.recomputed // no replica has usable state, so the earlier stages must be recomputed too
	if held != nil {
		if !held.optional() {
			t.lost, t.lastResort = held.lost, held.lastResort
		}
		delete(r.held, k)
		r.noteUnflushed(t.p)
	}
	delete(r.recomputing, k)
	return true
}

// run fetches the state of held targets until ctx ends.
func (r *Recovery) run(ctx context.Context) {
	backoff := r.backoff
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
			backoff.Reset()
		case <-again.C:
		}
		if held := r.recoverAll(ctx); ctx.Err() == nil && r.flushAdopted() || held {
			again.Reset(backoff.Next())
		}
	}
}

// recoverAll requests the state of each held target, and resumes those that have received it. It reports whether any are still held.
func (r *Recovery) recoverAll(ctx context.Context) bool {
	type holder struct {
		l     *heldTarget
		nodes []ids.NodeID
		loses bool
	}
	r.reg.mu.Lock()
	var list []holder
	for _, l := range r.held {
		if l.damage != nil {
			continue
		}
		h := holder{l: l, loses: r.reg.restartLoses(l.plan.View) || r.all.Load().irreplaceable[l.plan.View.ID]}
		for _, id := range r.reg.state.Partitions[l.p].Replicas {
			if id != string(r.reg.self) || r.ship.HasFallback(shipping.KeyOf(l.plan, l.p)) {
				h.nodes = append(h.nodes, ids.NodeID(id))
			}
		}
		list = append(list, h)
	}
	r.reg.mu.Unlock()
	slices.SortFunc(list, func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.l.plan.View.ID, b.l.plan.View.ID), cmp.Compare(a.l.p, b.l.p), cmp.Compare(a.l.plan.Index, b.l.plan.Index))
	})
	silent := map[ids.NodeID]bool{} // asked once in a round
	found := map[*heldTarget]bool{}
	for _, h := range list {
		if ctx.Err() != nil {
			return false
		}
		if r.recoverOne(h.l, h.nodes, h.loses, silent) {
			found[h.l] = true
		}
	}
	r.reg.mu.Lock()
	defer r.reg.mu.Unlock()
	if r.reg.stopped {
		return false
	}
	for l := range found {
		l.resume = r.held[l.key()] == l
	}
	if len(found) > 0 {
		r.loader.reloadTargets()
	}
	return len(r.held) > 0
}

// recoverOne adopts the newest usable state that any replica has of a target, and reports whether the target is to be loaded again. loses
// means that a recomputation could lose rows, so the target waits for replicas that do not respond.
func (r *Recovery) recoverOne(l *heldTarget, nodes []ids.NodeID, loses bool, silent map[ids.NodeID]bool) bool {
	var best ids.NodeID
	var newest shipping.Mark
	var waits []string
	var lacking, holders []ids.NodeID
	if l.recomputed { // theirs was computed from the same logs
		nodes = nil
	}
	// All are asked before one is chosen: the first to answer may have older state, of which the logs lack more.
	for _, node := range nodes {
		m, err := shipping.Mark{}, error(nil)
		if !silent[node] {
			m, err = r.ship.Probe(l.request(r.store), node)
		}
		if m.Tick > 0 {
			holders = append(holders, node)
		}
		switch {
		case silent[node] || err != nil:
			silent[node] = silent[node] || fault.KindOf(err) != fault.Conflict && fault.KindOf(err) != fault.Corrupted
			waits = append(waits, r.reg.nameOf(node))
		case m.Tick == 0:
			lacking = append(lacking, node)
		case best == "" || m.Live() && (!newest.Live() || m.Tick > newest.Tick):
			best, newest = node, m
		}
	}
	l.mu.Lock()
	l.lacking, l.holders = lacking, holders
	l.mu.Unlock()
	if best != "" {
		err := r.ship.Fetch(l.request(r.store), best)
		if err == nil {
			r.log.Info("a view partition resumed from another replica's state", "view", l.plan.View.Name, "partition", l.p, "node", best, "tick", newest.Tick)
			return true
		}
		l.say(false, "the state on %s cannot be fetched now: %v", r.reg.nameOf(best), err)
		r.log.Info("could not fetch view state from another replica; retrying", "view", l.plan.View.Name, "partition", l.p, "node", best, "error", err)
		return l.optional() && !l.takeover && time.Now().After(l.replayAt)
	}
	if l.optional() && (len(waits) == 0 || !l.paused && time.Now().After(l.replayAt)) {
		return true
	}
	// No replica that responded has the state. Recomputing is safe only if it gives the same result. Otherwise the target waits, because a
	// silent node may have the only copy.
	again := !l.lastResort && slices.ContainsFunc(l.lost, func(x lostInput) bool { return x.Recomputable })
	if len(waits) > 0 && (loses || !again) {
		l.say(false, "waiting for %s, which may have the state", strings.Join(waits, " and "))
		return false
	}
	if again {
		l.lastResort = true
		return true
	}
	if l.say(true, "no other replica has the state; run ALTER MATERIALIZED VIEW name REBUILD, or drop the view and create it again, to recompute it from the retained records") {
		r.log.Error("a view can no longer be computed", "view", l.plan.View.Name, "partition", l.p, "reason", l.why)
	}
	return false
}
