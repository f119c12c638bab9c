package views

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
)

// standing sets the state, last error, tick and partitions of a view, without waiting for its work. It reports whether the view has partitions here.
func (inv *inventory) standing(v *view, st *internalv1.ViewStats) (here bool) {
	st.View, st.State, st.LastError, st.Paused, st.Tick, st.Partitions = uint64(v.ID), StateLive, "", false, uint64(maxTick), 0
	halted := v.halted()
	if halted {
		here, st.Tick, st.Partitions = len(inv.primaries) > 0, 0, uint32(len(v.Slots.Among(inv.primaries)))
		v.describeHalt(st)
	}
	for _, g := range inv.parts[v.ID].groups {
		if halted || !g.plan.Last {
			continue
		}
		g.mu.Lock()
		g.observe()
		for _, t := range g.targets {
			here, st.Partitions, st.Tick = true, st.Partitions+1, min(st.Tick, uint64(g.state.DoneOf(t.at)))
		}
		g.mu.Unlock()
	}
	if !halted && ids.Tick(st.Tick) < v.Created {
		st.State = StateBackfilling
	}
	if d := v.activity.dormant.Load(); d != nil && here && !halted {
		d.done.Store(st.Tick)
	}
	if held := inv.heldOf(v.ID); len(held) > 0 {
		addHeld(st, held)
		here, st.Tick = true, 0 // none that could be read
	}
	return here
}

// Troubled returns the views that make no progress in some partition here, or that have not reached a tick, with their state, last error, tick
// and partitions. It is cheap while all views are healthy.
func (s *Status) Troubled(tick ids.Tick) []*internalv1.ViewStats {
	var out []*internalv1.ViewStats
	inv, st := s.all.Load(), &internalv1.ViewStats{}
	for _, v := range inv.byAge {
		if reached, ok := v.activity.dormant.Load().tick(s.closed); ok && reached >= tick {
			continue
		}
		if inv.standing(v, st) && (st.State == StateHeld || st.State == StateFailed || st.State == StatePaused || ids.Tick(st.Tick) < tick) {
			out, st = append(out, st), &internalv1.ViewStats{}
		}
	}
	slices.SortFunc(out, func(a, b *internalv1.ViewStats) int { return cmp.Compare(a.View, b.View) })
	return out
}

// Brief summarizes a view's partitions on this node, as far as that is possible without waiting for its work.
type Brief struct {
	View  ids.StreamID
	State string
	Tick  ids.Tick // the least of theirs
	targetCounts

	// Since the view runs in this process, all partitions that it had here.
	Errors, Late uint64
	Busy         time.Duration // that workers had it
}

// targetCounts are sums over the targets of a view.
type targetCounts struct {
	Rows       uint64
	StateBytes uint64
	Queued     int64 // bytes of rows that wait to be worked on, in all stages
	RowsIn     uint64
}

func (p viewParts) counts() (sum targetCounts) {
	for _, t := range p.targets {
		if t.group == nil { // the view has failed
			continue
		}
		f := t.figures(0)
		sum.StateBytes += f.State + f.Kept
		for _, n := range f.rowsIn {
			sum.RowsIn += uint64(n)
		}
		if t.plan.Last {
			sum.Rows += f.Rows
		}
		t.group.mu.Lock()
		sum.Queued += max(0, t.at.Queued())
		t.group.mu.Unlock()
	}
	return sum
}

// Usage is what a view uses on this node.
type Usage struct {
	View ids.StreamID
	resource.Usage
	DiskBytes int64 // of the partitions whose primary is here
}

// Usages returns the usage of all views, without waiting for their work. The memory includes the state that is cached or not yet stored.
func (s *Status) Usages() []Usage { return s.usages(s.all.Load().byAge) }

// ActiveUsages is Usages without the dormant views, whose usage has not changed for some seconds.
func (s *Status) ActiveUsages() []Usage { return s.usages(s.active.list()) }

func (s *Status) usages(views []*view) []Usage {
	inv, out := s.all.Load(), make([]Usage, 0, len(views))
	for _, v := range views {
		if inv.views[v.ID] != v {
			continue
		}
		u := Usage{View: v.ID, Usage: v.usage.Usage()}
		u.Memory += v.stateMemory.Load()
		for _, t := range inv.parts[v.ID].targets {
			u.DiskBytes += t.usage.diskBytes.Load()
		}
		out = append(out, u)
	}
	return out
}

// Briefs returns a summary of each view that has partitions here, ordered by view ID.
func (s *Status) Briefs() []Brief {
	inv, st := s.all.Load(), &internalv1.ViewStats{}
	out := make([]Brief, 0, len(inv.byAge))
	for _, v := range inv.byAge {
		b, d := Brief{View: v.ID, State: StateLive}, v.activity.dormant.Load()
		if tick, ok := d.tick(s.closed); ok {
			b.Tick = tick
		} else if inv.standing(v, st) {
			b.State, b.Tick = st.State, ids.Tick(st.Tick)
		} else {
			continue
		}
		if d != nil {
			b.targetCounts = d.counts
		} else {
			parts := inv.parts[v.ID]
			for _, src := range parts.sources {
				src.UpdateBusy()
			}
			for _, t := range parts.targets {
				t.UpdateBusy()
			}
			b.targetCounts = parts.counts()
		}
		b.Errors, b.Late, b.Busy = uint64(v.errors.Load()), uint64(v.late.Load()), v.tasks.Busy()
		out = append(out, b)
	}
	slices.SortFunc(out, func(a, b Brief) int { return cmp.Compare(a.View, b.View) })
	return out
}
