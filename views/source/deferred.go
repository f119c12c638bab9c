package source

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
)

// Ticks hurry for all views when somebody waits for one. A tick with few rows costs a view mostly what it takes to get its operators and state into the
// processor's caches, so views that nobody looks at read many such ticks at a time. Each is still a tick of its own.
const (
	deferFor   = ids.Tick(100_000) // at most, while ticks come
	deferGap   = deferFor / 10     // ticks that are further apart are read as they come
	deferBytes = 16 << 10          // and so are those with more of a log: what other views have decoded of them wouldn't be there later
	deferSlots = 16                // views take their turns at so many times, or they would all want the processors at once

	// deferPatience is how long no tick may come before all are woken without one.
	deferPatience = 250 * time.Millisecond
)

// deferredSources are the sources that have closed ticks to read, and weren't woken for them. They wait in a timing wheel that ticks turn, so
// that a view has its turn on all nodes at once. Each is in it once at most.
type deferredSources struct {
	mu    sync.Mutex // before the scheduler's
	slots [deferSlots][]*Source
	turn  ids.Tick // the last one, in slots since the first tick

	patience time.Duration
	watched  bool // watch is about to look
}

// add takes a source whose log has closed a tick after before, unless it is to be woken now.
func (d *deferredSources) add(s *Source, before, closed ids.Tick) bool {
	if closed-before >= deferGap || !s.light.Load() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	v := s.view
	if s.Watched() { // with mu: who begins to wait finds the source here
		return false
	}
	s.set.deferredTo = max(s.set.deferredTo, closed)
	if !s.deferred {
		s.deferred = true
		d.slots[v.ID%deferSlots] = append(d.slots[v.ID%deferSlots], s)
	}
	d.watch()
	return true
}

// advance wakes the sources whose turn has come with a tick.
func (d *deferredSources) advance(closed ids.Tick) {
	turn := closed / (deferFor / deferSlots)
	d.mu.Lock()
	defer d.mu.Unlock()
	for n := 0; d.turn < turn && n < deferSlots; n++ {
		d.turn++
		d.wake(int(d.turn % deferSlots))
	}
	d.turn = max(d.turn, turn)
}

// wakeView wakes the sources of a view, with those that have the same turn.
func (d *deferredSources) wakeView(v *graph.View) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slot := int(v.ID % deferSlots); slices.ContainsFunc(d.slots[slot], func(s *Source) bool { return s.view == v }) {
		d.wake(slot)
	}
}

// watch wakes all sources if ticks stop turning the wheel. Called with mu held.
func (d *deferredSources) watch() {
	if d.watched {
		return
	}
	d.watched = true
	turn := d.turn
	time.AfterFunc(d.patience, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.watched = false
		for slot := range d.slots {
			if d.turn == turn {
				d.wake(slot)
			} else if len(d.slots[slot]) > 0 {
				d.watch()
			}
		}
	})
}

func (d *deferredSources) wake(slot int) {
	for _, s := range d.slots[slot] {
		s.deferred = false
		s.host.deps.Scheduler.Wake(s)
	}
	clear(d.slots[slot])
	d.slots[slot] = d.slots[slot][:0]
}
