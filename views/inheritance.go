package views

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/shipping"
)

// A pending replacement can inherit the state of the view that it replaces, as of its own created_tick. The old view's groups stop at that tick
// until their targets have been flushed and a snapshot has been taken. DESIGN.md has the rules.

const (
	snapshotPoll   = 5 * time.Millisecond   // interval between checks while an old view waits at a replacement's tick
	swapPoll       = 100 * time.Millisecond // the same while replacements only wait for their swap, and between requests for a later tick
	requestTimeout = 5 * time.Second
)

// inheritance owns the snapshots from which replacements start, and decides when their targets may be loaded.
type inheritance struct {
	reg    *registry
	loader inheritanceLoader
	cfg    *Config
	store  Store
	ship   *shipping.Shipper
	log    *slog.Logger
	retry  func(ctx context.Context, view ids.StreamID, created ids.Tick) error // Deps.RetryInheritance
	wake   wakeup

	fetches   chan []stateFetch // for runFetches; unbuffered
	transfers runningTransfers

	// guarded by registry.mu
	heirs, patches catalog.Subset[*internalv1.ViewDef]

	replacements []*view
	patched      []*view                           // those whose patch exists
	states       map[viewPartition]*inheritedState // by the replacement's ID
}

// inheritanceLoader is the runtime. reloadTargets is called with registry.mu held.
type inheritanceLoader interface {
	targetLoader
	failView(v *view, err error)
	deleteRange(lo, hi []byte)
}

// configure applies a state whose views have been compiled. Called with registry.mu held, before any group can pass the tick of a new replacement.
func (s *inheritance) configure(st *internalv1.ClusterState, here map[ids.PartitionID]ids.Epoch) {
	before, stops := s.replacements, map[ids.StreamID]ids.Tick{}
	s.replacements = nil
	for _, def := range s.heirs.Of(st.Views, catalog.IsHeir) {
		v := s.reg.views[ids.StreamID(def.Id)]
		s.replacements, stops[v.Predecessor] = append(s.replacements, v), v.Created
	}
	for _, v := range slices.Concat(before, s.replacements) {
		v.inheriting.Store(catalog.IsHeir(catalog.ViewByID(st, uint64(v.ID))))
		if old := s.reg.views[v.Predecessor]; old != nil {
			old.stopAt.Store(uint64(stops[old.ID]))
		}
	}
	for k, state := range s.states {
		_, primary := here[k.p]
		if v := s.reg.views[k.view]; !primary || v == nil || !v.inheriting.Load() || v.Created != state.tick {
			s.forget(k)
		}
	}
	if s.configurePatches(st); len(s.replacements)+len(s.patched) > 0 {
		s.wake.notify()
	}
}

func (s *inheritance) forget(k viewPartition) {
	if state := s.states[k]; state != nil {
		state.release()
		delete(s.states, k)
	}
}

// run serves the replacements until ctx ends.
func (s *inheritance) run(ctx context.Context) {
	var again <-chan time.Time
	var requested time.Time
	for {
		select {
		case <-ctx.Done():
			s.reg.mu.Lock()
			defer s.reg.mu.Unlock()
			for k := range s.states {
				s.forget(k)
			}
			return
		case <-s.wake:
		case <-again:
		}
		// Snapshots need a flush, which must not run under registry.mu. finish therefore checks again that they are still wanted.
		r := s.survey()
		s.takeSnapshots(r)
		s.finish(r)
		s.deliverPatches(r)
		if len(r.fetches) > 0 {
			select {
			case s.fetches <- r.fetches:
			default: // a later survey finds what is still missing
			}
		}
		if len(r.missed) > 0 && time.Since(requested) > swapPoll {
			s.requestLaterTick(ctx, r.missed)
			requested = time.Now()
		}
		switch again = nil; {
		case len(r.waiting)+len(r.unpatched) > 0:
			again = time.After(snapshotPoll)
		case r.replacements > 0:
			again = time.After(swapPoll)
		}
	}
}

// inheritanceRound is one pass over the replacements.
type inheritanceRound struct {
	replacements int
	wanted       []wantedShard
	stopped      map[*group]ids.Tick // of old views, with their replacement's tick
	waiting      map[*group]bool     // those of them that must not pass it yet
	missed       []*view             // replacements whose tick an old target has passed

	completed bool // the state of some partition has become complete
	fetches   []stateFetch
	patches   []wantedPatch
	unpatched []*group
}

// wantedShard is a target of an old view whose state a replacement needs.
type wantedShard struct {
	replacement *view
	old         *target
	shard       *shardSnapshot // nil until it has been taken
}

// survey finds the old targets whose state is still needed, and frees the snapshots that are not.
func (s *inheritance) survey() *inheritanceRound {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	r := &inheritanceRound{replacements: len(s.replacements), stopped: map[*group]ids.Tick{}, waiting: map[*group]bool{}}
	if s.reg.stopped || len(s.replacements)+len(s.patched) == 0 {
		return r
	}
	s.surveyPatches(r)
	here := s.reg.primaryEpochs(s.reg.state)
	for _, v := range s.replacements {
		for p := range here {
			if v.Occupies(p) {
				s.surveyPartition(r, v, p)
			}
		}
		for _, g := range v.rt.all.Load().parts[v.Predecessor].groups {
			if stop := g.snapshotTick(); stop != maxTick {
				r.stopped[g] = stop
			}
		}
	}
	return r
}

func (s *inheritance) surveyPartition(r *inheritanceRound, v *view, p ids.PartitionID) {
	k, unloaded, unfinished := viewPartition{v.ID, p}, false, false
	for _, plan := range v.Targets {
		t := s.reg.targets[targetKey{v.ID, plan.Index, p}]
		if t != nil && t.phase.get() == phaseInheriting {
			t.rt.sched.Wake(t) // it may have waited for its sources, a worker or disk space
		}
		// A target that has not finished its backfill may have to be loaded again.
		unloaded, unfinished = unloaded || t == nil, unfinished || t == nil || t.backfilling()
	}
	old := s.reg.views[v.Predecessor]
	// The new partitions of a wider copy may need this partition's state until the swap.
	shares := old != nil && v.Partitions > old.Partitions && old.Occupies(p)
	if !unfinished && !shares || !v.runs() {
		s.forget(k)
	}
	state := s.states[k]
	switch {
	case !unloaded || !v.runs() || old == nil || state != nil && state.complete():
		return
	case old.halted():
		s.loader.failView(v, fault.New(fault.Conflict, "view %q has failed or was paused before its replacement could take over its state; replace it again", v.Name))
		return
	case old.Created > v.Created:
		r.missed = append(r.missed, v)
		return
	case !old.Occupies(p):
		s.surveyNewPartition(r, v, old, p)
		return
	case state == nil:
		state = newInheritedState(old.View, v.Created, p)
		s.states[k] = state
	}
	for _, plan := range old.Targets {
		if t := s.reg.targets[targetKey{old.ID, plan.Index, p}]; t != nil && t.group != nil && state.shards[plan.Index] == nil {
			r.wanted = append(r.wanted, wantedShard{replacement: v, old: t})
		}
	}
}

// takeSnapshots flushes the old targets that have reached their replacement's tick. It holds no lock of the runtime meanwhile.
func (s *inheritance) takeSnapshots(r *inheritanceRound) {
	for i := range r.wanted {
		w := &r.wanted[i]
		var err error
		switch w.shard, err = w.old.snapshotAt(w.replacement.Created); {
		case errors.Is(err, errTickPassed):
			r.missed = append(r.missed, w.replacement)
		case err != nil && !errors.Is(err, fault.Of(fault.Exhausted)):
			s.loader.failView(w.old.view, err)
		case w.shard == nil:
			r.waiting[w.old.group] = true
		}
	}
}

// finish records the snapshots, lets the old groups continue, and loads the targets whose inherited state is complete.
func (s *inheritance) finish(r *inheritanceRound) {
	s.reg.mu.Lock()
	defer s.reg.mu.Unlock()
	completed := r.completed
	for _, w := range r.wanted {
		switch state := s.states[viewPartition{w.replacement.ID, w.old.p}]; {
		case w.shard == nil:
		case state == nil || state.tick != w.replacement.Created: // the catalog has changed meanwhile
			w.shard.close()
		default:
			state.shards[w.old.plan.Index] = w.shard
			completed = completed || state.complete()
		}
	}
	if s.reg.stopped {
		return
	}
	// A group continues only when none of its targets has yet to reach the tick.
	for g, stop := range r.stopped {
		if !r.waiting[g] {
			g.passed.Store(uint64(stop))
			g.refresh()
		}
	}
	if completed {
		s.loader.reloadTargets()
	}
}

// requestLaterTick asks the cluster to let replacements start again. That is needed after a crash or a failover has destroyed their snapshots.
func (s *inheritance) requestLaterTick(ctx context.Context, replacements []*view) {
	for _, v := range slices.Compact(replacements) {
		if s.retry == nil {
			s.loader.failView(v, fault.New(fault.Conflict, "the replacement of view %q was interrupted; replace it again", v.Name))
			continue
		}
		wait, cancel := context.WithTimeout(ctx, requestTimeout)
		err := s.retry(wait, v.ID, v.Created)
		if cancel(); err != nil && ctx.Err() == nil {
			s.log.Info("could not restart the replacement of a view; retrying", "view", v.Name, "error", err)
		}
	}
}

// limit returns the tick that the group must not pass yet, or maxTick.
func (g *group) limit() ids.Tick {
	limit := g.snapshotTick()
	if end := g.view.endsAt.Load(); end != 0 {
		limit = min(limit, ids.Tick(end))
	}
	if g.awaitsPatch.Load() {
		limit = min(limit, g.view.Patched-1)
	}
	return limit
}

// snapshotTick returns the tick at which the group must wait for a snapshot of its targets, or maxTick.
func (g *group) snapshotTick() ids.Tick {
	if stop := g.view.stopAt.Load(); stop != 0 && stop != g.passed.Load() {
		return ids.Tick(stop)
	}
	return maxTick
}

// swapsWhenSecured reports whether a pending replacement could not get its state again after the swap. That state must survive a crash first.
func (v *view) swapsWhenSecured() bool {
	if v.Patch { // the rows of a view are not retained for it, unlike the records of a log
		return len(v.Uses) > 0 && v.endsAt.Load() == 0
	}
	return v.inheriting.Load() && (v.Irreproducible || v.Selection != nil)
}

// addInheritance reports a pending replacement as backfilling while some of its targets wait for the state of the old view, or while its swap
// waits for its state to be secured.
func (v *view) addInheritance(st *internalv1.ViewStats, targets []*target, primaries []ids.PartitionID) {
	switch {
	case st.State != StateLive:
	case v.inheriting.Load() && len(targets) < len(v.Targets)*len(v.Slots.Among(primaries)):
		st.State, st.Progress = StateBackfilling, 0
	case v.swapsWhenSecured() && slices.ContainsFunc(targets, func(t *target) bool { return t.group == nil || !t.group.secured.Load() }):
		st.State = StateBackfilling
	}
}
