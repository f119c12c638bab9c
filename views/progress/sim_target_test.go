package progress

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/ids"
)

// simTarget is a target partition: what it has of its rows, and what of that is stored.
type simTarget struct {
	sim     *sim
	p       ids.PartitionID
	at      *Target[delivery]
	woken   bool
	given   *Work[delivery] // nil: nobody works for it
	rows    map[int]bool
	early   []int // of a tick that isn't complete
	partial ids.Tick
	applied ids.Tick
	cut     Cut
	due     int64    // the watermark at which rows come out that are held back
	told    ids.Tick // to have been done, since it was loaded
	stored  simStored
}

// simStored is what a crash leaves.
type simStored struct {
	rows    map[int]bool
	applied ids.Tick
	cut     Cut
	due     int64
}

// load begins with what is stored.
func (t *simTarget) load() *Target[delivery] {
	s := t.sim
	if s.shape.Derived && t.stored.applied < s.shape.Created { // which pieces of its history it has can't be told
		t.stored = simStored{cut: Cut{Positions: make([]Position, len(s.shape.Sources))}}
	}
	t.rows, t.applied, t.cut = maps.Clone(t.stored.rows), t.stored.applied, t.stored.cut
	if t.rows == nil {
		t.rows = map[int]bool{}
	}
	t.early, t.partial, t.given, t.woken, t.due, t.told = nil, 0, nil, false, t.stored.due, 0
	next := int64(DueUnknown)
	if s.shape.Clock == nil {
		next = DueNever
	}
	loaded := t.cut
	loaded.Positions = slices.Clone(t.cut.Positions)
	t.at = NewTarget[delivery](ids.Slot(t.p), Standing{Done: t.applied, NextDue: next, NextTick: MaxTick}, loaded)
	return t.at
}

// store stores rows and positions together, but for those of a tick that isn't complete.
func (t *simTarget) store() {
	s := t.sim
	if t.applied < s.shape.Created && !s.group.MayBegin() {
		return
	}
	if applied, cut, ok := s.group.Rest(t.at, t.applied); ok {
		t.applied, t.cut = applied, cut
	}
	t.stored = simStored{maps.Clone(t.rows), t.applied, t.cut, t.due}
}

func (t *simTarget) unblock() {
	if t.sim.group.Unblock(t.at, true) {
		t.woken = true
	}
}

// take begins with what there is to do, if the target was woken.
func (t *simTarget) take() bool {
	if !t.woken || t.given != nil {
		return false
	}
	t.woken = false
	w, ok := t.sim.group.Take(t.at, t.sim.rng.IntN(2) == 0)
	if ok {
		t.given = &w
	}
	return ok
}

// work does what was taken.
func (t *simTarget) work() bool {
	if t.given == nil {
		return false
	}
	s, w := t.sim, t.given
	t.given = nil
	if w.History {
		t.history(w)
	} else {
		t.live(w)
	}
	for _, it := range w.Items {
		it.Data.feed.release(it.Bytes)
	}
	blocked := !s.ending && s.rng.IntN(30) == 0
	more := s.group.Finished(t.at, Standing{Blocked: blocked, Done: t.applied, Building: t.partial, NextDue: t.due, NextTick: MaxTick})
	t.woken = t.woken || more
	return true
}

// add takes rows, none of which may have come before.
func (t *simTarget) add(rows []int) {
	for _, r := range rows {
		if t.rows[r] {
			t.sim.fail("twice", "target %d gets row %d again", t.p, r)
		}
		t.rows[r] = true
	}
}

// ends checks that all rows up to a tick have come.
func (t *simTarget) ends(tick ids.Tick) {
	if want := t.sim.count(t.p, tick); len(t.rows) != want {
		t.sim.fail("whole", "target %d ends tick %d with %d rows instead of %d", t.p, tick, len(t.rows), want)
	}
}

func (t *simTarget) history(w *Work[delivery]) {
	s := t.sim
	for _, it := range w.Items {
		t.checkLevel(it.Source)
		t.add(it.Data.rows)
	}
	if w.Cut != nil {
		t.cut = *w.Cut
	}
	if w.Finish {
		t.ends(s.shape.Created)
		t.applied = s.shape.Created
		marks := int64(operator.NoWatermark)
		for _, step := range w.Steps {
			if step.Tick <= t.applied {
				marks = step.Marks.Watermark
			}
		}
		t.see(marks)
	}
}

// checkLevel checks that the history of all inputs of lower levels is complete.
func (t *simTarget) checkLevel(source int) {
	s := t.sim
	for i, in := range s.inputs[:len(s.shape.Sources)] {
		if s.shape.Sources[i].Level >= s.shape.Sources[source].Level {
			continue
		}
		for _, b := range in.log {
			if b.tick > s.shape.Created {
				break
			}
			for _, r := range b.rows[t.p] {
				if !t.rows[r] {
					s.fail("levels", "target %d gets rows of source %d before all of source %d", t.p, source, i)
					return
				}
			}
		}
	}
}

// see checks the watermark at the tick that is done, and lets go of what it has passed.
func (t *simTarget) see(watermark int64) {
	s := t.sim
	if s.shape.Clock == nil {
		return
	}
	if want := s.watermark(t.applied); watermark != want {
		s.fail("marks", "target %d sees watermark %d at tick %d instead of %d", t.p, watermark, t.applied, want)
	}
	if watermark >= t.due {
		t.due = watermark + int64(1+s.rng.IntN(5))
	}
}

func (t *simTarget) live(w *Work[delivery]) {
	s := t.sim
	marks, steps := int64(operator.NoWatermark), w.Steps
	end := func(tick ids.Tick) {
		for len(steps) > 0 && steps[0].Tick <= tick {
			marks, steps = steps[0].Marks.Watermark, steps[1:]
		}
		t.ends(tick)
		t.applied = tick
		t.see(marks)
	}
	items := w.Items
	for len(items) > 0 && items[0].Tick <= w.Through {
		tick := items[0].Tick
		if tick <= t.applied {
			s.fail("twice", "target %d gets rows of tick %d, and has done %d", t.p, tick, t.applied)
		}
		if t.partial != 0 && t.partial <= tick {
			t.add(t.early)
			t.early, t.partial = nil, 0
		}
		for len(items) > 0 && items[0].Tick == tick {
			t.add(items[0].Data.rows)
			items = items[1:]
		}
		end(tick)
	}
	if t.partial != 0 && t.partial <= w.Through {
		t.add(t.early)
		t.early, t.partial = nil, 0
	}
	if w.Through > t.applied {
		end(w.Through)
	}
	if w.Cut != nil && w.Cut.Tick <= t.applied {
		t.cut = *w.Cut
	}
	if len(items) == 0 {
		return
	}
	if !w.Early {
		s.fail("whole", "target %d gets rows of tick %d, which isn't complete", t.p, items[0].Tick)
	}
	t.partial = items[0].Tick
	for _, it := range items {
		t.early = append(t.early, it.Data.rows...)
	}
}
