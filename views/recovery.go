package views

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// recovery tracks the targets that cannot resume from their local state.
type recovery struct {
	wake       wakeup                        // of recoverLoop
	published  atomic.Pointer[[]*heldTarget] // a snapshot of held, for readers
	recomputed atomic.Int64                  // see Metrics.Redone

	needs   atomic.Pointer[internalv1.ReplicaNeeds] // see Runtime.ReplicaNeeds
	onNeeds func()                                  // see Deps.OnReplicaNeeds

	// guarded by Runtime.mu
	held        map[targetKey]*heldTarget // none of them is in Runtime.targets
	recomputing map[targetKey]bool        // deleted, to be computed again from their inputs
	unflushed   map[ids.PartitionID]int   // counts the calls of noteUnflushed that no flush has followed
	unproven    map[targetKey]bool        // taken over without their state, and not yet known to have all their input
}

// ReasonLogTruncated is the reason of errors of a view that can't be computed any more from what retention has left.
const ReasonLogTruncated = "LOG_TRUNCATED"

// lostInput is what a target needs of one of its sources, and isn't retained.
type lostInput struct {
	src    int // of the target's sources
	reason string
	source.Truncation
}

// hits tells whether a target that stands at a position needs what is gone.
func (l *lostInput) hits(pos progress.Position, created ids.Tick, derived bool) bool {
	if derived {
		return pos.Through < created || pos.Through < ids.Tick(l.Start)
	}
	return pos.Through < created && pos.Offset == 0 || pos.Low() < l.Start
}

// heldTarget is a target that isn't run, as what it needs to go on from its state is gone. What other replicas have may do: the newest
// such state is taken over, and as long as a replica doesn't answer it may be the one that has it.
type heldTarget struct {
	plan       *graph.Target
	p          ids.PartitionID
	lost       []lostInput
	lastResort bool // all have been asked; what can be computed again was
	recomputed bool // what was here was deleted to be computed again: another replica's is no better
	resume     bool // it is to be loaded again; guarded by the runtime's mu

	damage *damagedRange // if set, its stored state is damaged, and it waits for repairLoop instead of recoverLoop

	replayAt time.Time // set if the input may still be retained: from then on, the target no longer waits for replicas that do not respond
	takeover bool      // the input may also be gone, so the target never gives up on state that a replica is known to have
	paused   bool      // of a takeover: the view cannot try to replay, so it waits beyond replayAt

	mu    sync.Mutex // held while state is stored
	ended bool       // nothing is stored any more
	final bool       // no replica has what is needed
	why   string

	lacking []ids.NodeID // the replicas that last answered that they have no usable state; guarded by mu
	holders []ids.NodeID // those that have it; guarded by mu
}

func (l *heldTarget) key() targetKey { return targetKey{l.plan.View.ID, l.plan.Index, l.p} }

// optional reports whether the target may be able to do without another replica's state, by replaying its input.
func (l *heldTarget) optional() bool { return !l.replayAt.IsZero() }

// end gives the shard up: when it returns, nothing more is stored.
func (l *heldTarget) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
}

// say notes how it stands, and tells whether that is news.
func (l *heldTarget) say(final bool, format string, args ...any) bool {
	lead := ReasonLogTruncated + ": the state of partition %d is missing or was damaged, and %s; "
	if l.optional() {
		lead = "the state of partition %d is missing, and %s; "
	}
	why := fmt.Sprintf(lead, l.p, l.lost[len(l.lost)-1].reason) + fmt.Sprintf(format, args...)
	l.mu.Lock()
	defer l.mu.Unlock()
	news := why != l.why
	l.final, l.why = final, why
	return news
}

// state returns what SHOW VIEWS says.
func (l *heldTarget) state() (state, why string) {
	if l.damage != nil {
		return l.damage.state(l.p)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.final {
		return StateFailed, l.why
	}
	return StateHeld, l.why
}

// err is what a read of the view gets.
func (l *heldTarget) err() error {
	if l.damage != nil {
		return l.damage.err(l.plan.View, l.p)
	}
	state, why := l.state()
	if state == StateHeld {
		return fault.New(fault.Unavailable, "view %q is suspended: %s", l.plan.View.Name, why).WithReason(ReasonLogTruncated)
	}
	return fault.New(fault.Conflict, "view %q has failed: %s", l.plan.View.Name, why).WithReason(ReasonLogTruncated)
}

// Truncated implements exchange.Consumer. The runtime then takes the group down.
func (g *group) Truncated(f *exchange.Feed, reason string, t source.Truncation) {
	g.mu.Lock()
	if g.feeds[f.Index].feed == f {
		g.feeds[f.Index].feed = nil
		g.missing = append(g.missing, lostInput{f.Index, reason, t})
	}
	g.mu.Unlock()
	g.rt.events.requestRepair()
}

// heldFor returns what a target of the group lacks; nil: nothing. Called with mu held.
func (g *group) heldFor(t *target) *heldTarget {
	var out *heldTarget
	for _, l := range g.missing {
		pos := t.loaded.Positions[l.src]
		if at := g.state.Received(l.src); pos.Before(at) {
			pos = at
		}
		if !l.hits(pos, g.view.Created, g.derived(l.src)) {
			continue
		}
		if out == nil {
			out = &heldTarget{plan: t.plan, p: t.p, lost: slices.Clone(t.lost), lastResort: t.lastResort,
				recomputed: t.recomputed && g.doneOf(t) < g.view.Created}
		}
		out.lost = append(out.lost, l)
	}
	return out
}

// hold keeps a target from running until there is state that it can go on from. Called with mu held.
func (rt *Runtime) hold(l *heldTarget) {
	if l.say(false, "requesting the state from other replicas") && !l.optional() {
		rt.log.Warn("a view partition is suspended because its input is no longer retained", "view", l.plan.View.Name, "partition", l.p, "reason", l.why)
	}
	rt.recovery.held[l.key()] = l
	rt.recovery.wake.notify()
}

// dropHeld forgets the targets that lack state of partitions that have moved, and of views that are gone or begin anew. Called with mu
// held, before anyone else stores or deletes anything of them.
func (rt *Runtime) dropHeld(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch) {
	views := graph.CreatedTicks(st)
	for k, l := range rt.recovery.held {
		if _, ok := here[k.p]; !ok || views[k.view] != l.plan.View.Created {
			l.end()
			delete(rt.recovery.held, k)
		}
	}
}

// recoverLoop looks for the state of targets that lack it.
func (rt *Runtime) recoverLoop() {
	backoff := rt.backoff()
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-rt.ctx.Done():
			return
		case <-rt.recovery.wake:
			backoff.Reset()
		case <-again.C:
		}
		if held := rt.recoverAll(); rt.ctx.Err() == nil && rt.flushAdopted() || held {
			again.Reset(backoff.Next())
		}
	}
}

// recoverAll asks for the state of each target that lacks it, resumes those that got it, and tells whether others are left.
func (rt *Runtime) recoverAll() bool {
	type holder struct {
		l     *heldTarget
		nodes []ids.NodeID
		loses bool
	}
	rt.mu.Lock()
	var list []holder
	for _, l := range rt.recovery.held {
		if l.damage != nil {
			continue
		}
		h := holder{l: l, loses: rt.restartLoses(l.plan.View) || rt.all.Load().irreplaceable[l.plan.View.ID]}
		for _, id := range rt.state.Partitions[l.p].Replicas {
			if id != string(rt.cfg.NodeID) || rt.ship.HasFallback(shipping.KeyOf(l.plan, l.p)) {
				h.nodes = append(h.nodes, ids.NodeID(id))
			}
		}
		list = append(list, h)
	}
	rt.mu.Unlock()
	slices.SortFunc(list, func(a, b holder) int {
		return cmp.Or(cmp.Compare(a.l.plan.View.ID, b.l.plan.View.ID), cmp.Compare(a.l.p, b.l.p), cmp.Compare(a.l.plan.Index, b.l.plan.Index))
	})
	silent := map[ids.NodeID]bool{} // asked once in a round
	found := map[*heldTarget]bool{}
	for _, h := range list {
		if rt.ctx.Err() != nil {
			return false
		}
		if rt.recoverOne(h.l, h.nodes, h.loses, silent) {
			found[h.l] = true
		}
	}
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.stopped {
		return false
	}
	for l := range found {
		l.resume = rt.recovery.held[l.key()] == l
	}
	if len(found) > 0 {
		here := rt.primaryEpochs(rt.state)
		rt.configureTargets(rt.state, here, false)
		rt.connect(rt.state, here)
		rt.events.closed.notify()
	}
	return len(rt.recovery.held) > 0
}

// recoverOne takes over the newest state of a target that any replica has and that can be gone on from, and tells whether the target is
// to be loaded again. loses: computed again the view could come out with less, so whoever doesn't answer is waited for.
func (rt *Runtime) recoverOne(l *heldTarget, nodes []ids.NodeID, loses bool, silent map[ids.NodeID]bool) bool {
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
			m, err = rt.ship.Probe(l.request(rt.store), node)
		}
		if m.Tick > 0 {
			holders = append(holders, node)
		}
		switch {
		case silent[node] || err != nil:
			silent[node] = silent[node] || fault.KindOf(err) != fault.Conflict && fault.KindOf(err) != fault.Corrupted
			waits = append(waits, rt.nameOf(node))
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
		err := rt.ship.Fetch(l.request(rt.store), best)
		if err == nil {
			rt.log.Info("a view partition resumed from another replica's state", "view", l.plan.View.Name, "partition", l.p, "node", best, "tick", newest.Tick)
			return true
		}
		l.say(false, "the state on %s cannot be fetched now: %v", rt.nameOf(best), err)
		rt.log.Info("could not fetch view state from another replica; retrying", "view", l.plan.View.Name, "partition", l.p, "node", best, "error", err)
		return l.optional() && !l.takeover && time.Now().After(l.replayAt)
	}
	if l.optional() && (len(waits) == 0 || !l.paused && time.Now().After(l.replayAt)) {
		return true
	}
	// Nobody who answered has it. To compute it again deletes nothing only where the view comes out the same; else a silent node may still
	// have the one copy, and has to be waited for.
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
		rt.log.Error("a view can no longer be computed", "view", l.plan.View.Name, "partition", l.p, "reason", l.why)
	}
	return false
}

// nameOf returns the name of a node, as people know it.
func (rt *Runtime) nameOf(node ids.NodeID) string {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, m := range rt.state.Members {
		if m.Id == string(node) && m.Name != "" {
			return m.Name
		}
	}
	return string(node)
}

// heldOf returns a view's held targets.
func (r *recovery) heldOf(id ids.StreamID) []*heldTarget {
	var out []*heldTarget
	for _, l := range *r.published.Load() {
		if l.plan.View.ID == id {
			out = append(out, l)
		}
	}
	return out
}

// publish makes the held targets visible to readers. Called with Runtime.mu held.
func (r *recovery) publish() {
	list := slices.Collect(maps.Values(r.held))
	r.published.Store(&list)
}

// usable tells whether a target that lacks state can go on from what another replica has.
func (l *heldTarget) usable(m shipping.Mark, has *internalv1.TargetProgress) bool {
	created := l.plan.View.Created
	positions, fits := l.plan.RestorePositions(l.p, has)
	if m.Tick == 0 || m.Copying || m.Created != created || !m.Live() && (l.plan.Derived || l.optional()) ||
		has.Version < progressVersion || has.Version > newestVersion || !fits {
		return false
	}
	for _, x := range l.lost {
		derived := l.plan.Inputs[l.plan.Inflows(l.p)[x.src].Input].Source.Log == nil
		if x.hits(positions[x.src], created, derived) {
			return false
		}
	}
	return true
}

// request describes the missing state to the shipper.
func (l *heldTarget) request(to Store) *shipping.Recovery {
	return &shipping.Recovery{Key: shipping.KeyOf(l.plan, l.p), View: l.plan.View, Usable: l.usable, Commit: func(b *storage.Batch) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.ended {
			return fault.New(fault.Canceled, "partition %d of view %q has moved", l.p, l.plan.View.Name)
		}
		return to.Commit(b, false)
	}}
}
