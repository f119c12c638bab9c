package views

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
)

// standings returns the state, last error, tick and partitions of all views that have partitions here, without waiting for their work.
func (inv *inventory) standings() map[ids.StreamID]*internalv1.ViewStats {
	found := make(map[ids.StreamID]*internalv1.ViewStats, len(inv.views))
	of := func(v *graph.View) *internalv1.ViewStats {
		st := found[v.ID]
		if st == nil {
			st = &internalv1.ViewStats{View: uint64(v.ID), State: StateLive, Tick: uint64(maxTick)}
			found[v.ID] = st
		}
		return st
	}
	for _, v := range inv.views {
		if v.halted() && len(inv.primaries) > 0 {
			st := of(v.View)
			st.Tick, st.Partitions = 0, uint32(len(v.Slots.Among(inv.primaries)))
			v.describeHalt(st)
		}
	}
	for _, t := range inv.targets {
		if !t.plan.Last || t.view.halted() {
			continue
		}
		done := t.done()
		st := of(t.view.View)
		st.Partitions++
		if st.Tick = min(st.Tick, uint64(done)); done < t.view.Created {
			st.State = StateBackfilling
		}
	}
	for _, l := range inv.held {
		st := of(l.plan.View)
		addHeld(st, []*heldTarget{l})
		st.Tick = 0 // none that could be read
	}
	return found
}

// Troubled returns the views that make no progress in some partition here, or that have not reached a tick, with their state, last error, tick
// and partitions. It is cheap while all views are healthy.
func (s *Status) Troubled(tick ids.Tick) []*internalv1.ViewStats {
	var out []*internalv1.ViewStats
	for _, st := range s.all.Load().standings() {
		if st.State == StateHeld || st.State == StateFailed || st.State == StatePaused || ids.Tick(st.Tick) < tick {
			out = append(out, st)
		}
	}
	slices.SortFunc(out, func(a, b *internalv1.ViewStats) int { return cmp.Compare(a.View, b.View) })
	return out
}

// Brief summarizes a view's partitions on this node, as far as that is possible without waiting for its work.
type Brief struct {
	View       ids.StreamID
	State      string
	Tick       ids.Tick // the least of theirs
	Rows       uint64
	StateBytes uint64
	Queued     int64 // bytes of rows that wait to be worked on, in all stages
	RowsIn     uint64

	// Since the view runs in this process, all partitions that it had here.
	Errors, Late uint64
	Busy         time.Duration // that workers had it
}

// Usage is what a view uses on this node.
type Usage struct {
	View ids.StreamID
	resource.Usage
	DiskBytes int64 // of the partitions whose primary is here
}

// Usages returns the usage of all views, without waiting for their work. The memory includes the state that is cached or not yet stored.
func (s *Status) Usages() []Usage {
	inv := s.all.Load()
	disk := map[*view]int64{}
	for _, t := range inv.targets {
		disk[t.view] += t.usage.diskBytes.Load()
	}
	out := make([]Usage, 0, len(inv.views))
	for _, v := range inv.views {
		u := Usage{View: v.ID, Usage: v.usage.Usage(), DiskBytes: disk[v]}
		u.Memory += v.stateMemory.Load()
		out = append(out, u)
	}
	return out
}

// Briefs returns a summary of each view that has partitions here, ordered by view ID.
func (s *Status) Briefs() []Brief {
	inv := s.all.Load()
	for _, src := range inv.sources() {
		src.UpdateBusy()
	}
	for _, t := range inv.targets {
		t.UpdateBusy()
	}
	at := map[ids.StreamID]int{}
	var out []Brief
	for id, st := range inv.standings() {
		b := Brief{View: id, State: st.State, Tick: ids.Tick(st.Tick)}
		if v := inv.views[id]; v != nil {
			b.Errors, b.Late, b.Busy = uint64(v.errors.Load()), uint64(v.late.Load()), v.tasks.Busy()
		}
		at[id] = len(out)
		out = append(out, b)
	}
	for _, t := range inv.targets {
		i, ok := at[t.view.ID]
		if !ok {
			continue
		}
		f, b := t.figures(0), &out[i]
		b.StateBytes += f.State + f.Kept
		for _, n := range f.rowsIn {
			b.RowsIn += uint64(n)
		}
		if t.plan.Last {
			b.Rows += f.Rows
		}
		t.group.mu.Lock()
		b.Queued += max(0, t.at.Queued())
		t.group.mu.Unlock()
	}
	slices.SortFunc(out, func(a, b Brief) int { return cmp.Compare(a.View, b.View) })
	return out
}
