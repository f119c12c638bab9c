package views

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
)

// A view that has nothing to do becomes dormant: neither the loop that follows closed ticks nor the periodic work visits it. Whatever gives it work
// calls activate afterwards. See "Dormant views" in DESIGN.md.

// dormantAfter is how long a view stays active after its last work. Its scratch memory is freed in that time, and those who sample only the active
// views see its final counters.
const dormantAfter = 2 * memory.ScratchIdle

// activity decides whether a view is in published.active.
type activity struct {
	recent atomic.Bool // activate has been called since the last turn of keepHouse; implies that the view is in the set
	lastAt time.Time   // of the last turn that found recent set; only keepHouse uses it

	dormant atomic.Pointer[dormancy] // nil unless the view is dormant
}

// dormancy has what reports need of a dormant view, so that they do not visit its groups and targets.
type dormancy struct {
	counts targetCounts
	logs   []ids.StreamID // that it reads; nil if it also reads the output of a stage, or has no partition here
	done   atomic.Uint64  // a tick that its targets have reached
}

func newDormancy(v *view, parts viewParts) *dormancy {
	d := &dormancy{counts: parts.counts()}
	if len(parts.groups) > 0 && !slices.ContainsFunc(v.Sources, func(s *graph.Source) bool { return s.Log == nil }) {
		for _, s := range v.Sources {
			d.logs = append(d.logs, s.Log.StoredIn())
		}
	}
	return d
}

// closedSpread is how far the partitions' closed ticks may differ while the lowest one stands for the tick of every dormant view.
const closedSpread = ids.Tick(100_000)

// tick returns a recent tick that the view has reached. ok is false if only its groups can tell, because a partition lags, or because an input has
// records that may not have arrived.
func (d *dormancy) tick(closed *closedticks.Tracker) (tick ids.Tick, ok bool) {
	if d == nil || d.logs == nil {
		return 0, false
	}
	tick, done := closed.Lowest(), ids.Tick(d.done.Load()) // before LastData, which then covers the tick
	return max(tick, done), done > 0 && tick+closedSpread >= closed.Highest() && closed.LastData(d.logs) <= done
}

// activate ends the view's dormancy, or postpones it. It may be called with any lock held.
func (v *view) activate() {
	if v.activity.recent.Load() {
		return
	}
	set := &v.rt.active
	set.mu.Lock()
	defer set.mu.Unlock()
	set.insert(v)
	v.activity.dormant.Store(nil)
	v.activity.recent.Store(true)
}

// house does the periodic work of an active view, and makes it dormant if none is left. refresh also visits the idle targets.
func (v *view) house(now time.Time, refresh, freeScratch bool) {
	a := &v.activity
	if a.recent.Swap(false) {
		a.lastAt = now
	}
	inv := v.rt.all.Load()
	if inv.views[v.ID] != v { // it was removed, or connect will publish and activate it
		v.rt.active.removeIf(v, func() bool { return !a.recent.Load() })
		return
	}
	parts, all := inv.parts[v.ID], refresh || v.switching.Load() || v.Failed()
	for _, t := range parts.targets {
		if t.group == nil || !all && t.timer.idle.Load() {
			continue
		}
		if err := t.house(now, refresh); err != nil {
			v.rt.failView(v, err)
		}
	}
	sleeps := now.Sub(a.lastAt) >= dormantAfter && len(inv.heldOf(v.ID)) == 0 && v.hasNoWork(parts)
	if freeScratch || sleeps {
		v.restScratch(parts, now)
	}
	if !sleeps {
		return
	}
	d := newDormancy(v, parts)
	v.rt.active.removeIf(v, func() bool {
		if a.recent.Load() {
			return false
		}
		a.dormant.Store(d)
		return true
	})
}

// hasNoWork reports whether neither closed ticks nor the passing of time can give the view's groups and targets anything to do.
func (v *view) hasNoWork(parts viewParts) bool {
	if v.halted() || v.switching.Load() || slices.ContainsFunc(parts.groups, func(g *group) bool { return !g.restsIndefinitely() }) {
		return false
	}
	for _, t := range parts.targets {
		if !t.timer.idle.Load() || !t.hasStoredPositions() {
			return false
		}
	}
	return true
}

// hasStoredPositions reports whether no input has arrived since the last flush. It returns false for a busy target.
func (t *target) hasStoredPositions() bool {
	if !t.mu.TryLock() {
		return false
	}
	defer t.mu.Unlock()
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return t.group.state.Arrivals() == t.positions.arrivals
}
