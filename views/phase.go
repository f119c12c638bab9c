package views

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
)

// phase is the kind of work that a target does. A target passes through the phases in this order, skips those that do not apply to it, and never
// returns to one: a target that must start again is closed, and a new one is loaded. A closed target keeps the phase that it has reached.
type phase int32

const (
	// phaseInheriting copies the state of the view that the target's view replaces. The target takes no input from its group meanwhile.
	phaseInheriting phase = iota
	// phaseBackfilling applies the input up to the view's created_tick. The output is not visible yet.
	phaseBackfilling
	// phaseBeforePatch applies input tick by tick. It ends with the view's patched_tick, in which the target merges the state of the patch.
	phaseBeforePatch
	// phaseLive applies input tick by tick, and does not end.
	phaseLive
)

func (p phase) String() string {
	return [...]string{"inheriting", "backfilling", "before the patch", "live"}[p]
}

// phaseTracker has a target's phase. The phase changes only under target.mu, and may be read without it.
type phaseTracker struct {
	current atomic.Int32
	patches bool // phaseBeforePatch applies; immutable after start
}

// start enters the first phase that applies. It is called once, before another goroutine knows the target. A target that inherits also backfills.
func (t *phaseTracker) start(inherits, backfills, patches bool) {
	t.patches = patches
	switch {
	case inherits:
		t.enter(phaseInheriting)
	case backfills:
		t.enter(phaseBackfilling)
	default:
		t.enter(phaseBeforePatch)
	}
}

// finish ends a phase, and enters the next one that applies. It returns an Internal error unless that is the current phase, and can end.
func (t *phaseTracker) finish(p phase) error {
	if now := t.get(); now != p || p == phaseLive {
		return fault.New(fault.Internal, "a view partition cannot finish the phase %q in the phase %q", p, now)
	}
	t.enter(p + 1)
	return nil
}

func (t *phaseTracker) enter(p phase) {
	if p == phaseBeforePatch && !t.patches {
		p = phaseLive
	}
	t.current.Store(int32(p))
}

func (t *phaseTracker) get() phase { return phase(t.current.Load()) }

// backfilling reports whether the target has yet to finish its backfill.
func (t *target) backfilling() bool { return t.phase.get() <= phaseBackfilling }

// needsPatch reports whether the target has yet to merge a patch. That is known from the start, so that its group never passes the patch's tick.
func (t *target) needsPatch() bool { return t.phase.patches && t.phase.get() <= phaseBeforePatch }
