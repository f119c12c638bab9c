package views

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// What a stage puts out is stored for the stages that read it: after a crash they go on where they had stored their own state. Where all of them are in one store, and
// in no other, that can be spared mostly. The store falls back to a prefix of its batches. So once a reader's state is in one of them, no later batch needs the output
// that the state was made of: it is never there without the reader's. flushReaders has the readers stored first, and needed tells what is left.
//
// With other replicas, or readers on other nodes, each store falls back by itself: then only what all have made durable goes (Source.LowWater).

// flushReaders stores the targets that read t's output, if they have much that isn't. One that is being worked on is left out. Called with mu held, which comes before
// a reader's; nobody waits for it with that one held.
func (t *target) flushReaders() error {
	inv := t.rt.all.Load()
	if !t.handsOver(inv) {
		return nil
	}
	var err error
	t.eachReader(inv, func(r *target, _ int) {
		if err != nil || r == nil || !r.mu.TryLock() {
			return
		}
		defer r.mu.Unlock()
		if !r.closed && r.applied >= r.view.Created && !r.dirtyFrom.IsZero() && time.Since(r.dirtyFrom) > r.flushAge()/2 {
			err = r.flush()
		}
	})
	return err
}

// needed returns the tick up to which nobody will ask for t's output again.
func (t *target) needed() ids.Tick {
	low := maxTick
	for _, s := range *t.outs.Load() {
		low = min(low, ids.Tick(s.LowWater()))
	}
	inv := t.rt.all.Load()
	if !t.handsOver(inv) || t.rt.durability.backups.Load() > 0 {
		return low
	}
	stored := maxTick
	t.eachReader(inv, func(r *target, src int) {
		if r == nil {
			stored = 0
			return
		}
		saved := r.saved.Load()
		if saved.Tick < r.view.Created {
			stored = 0
			return
		}
		stored = min(stored, ids.Tick(saved.Cut.Positions[src].Low()))
	})
	return max(low, stored)
}

// handsOver tells whether t's output is only for stages whose state is in the same store, and in no other.
func (t *target) handsOver(inv *inventory) bool {
	return inv.alone && !t.plan.Last && t.applied >= t.view.Created && len(*t.outs.Load()) > 0
}

// eachReader calls fn for each target that reads t's output, with the place of it among the target's sources; with nil for one that isn't there.
func (t *target) eachReader(inv *inventory, fn func(r *target, src int)) {
	for _, s := range *t.outs.Load() {
		for _, plan := range s.Plan().View.Targets {
			for i, in := range plan.Inputs {
				if in.Source != s.Plan() {
					continue
				}
				first, end := 0, s.Plan().View.Partitions
				if in.Local { // a stage of the same view, so it reads only this partition
					first, end = int(t.p), int(t.p)+1
				}
				for p := ids.PartitionID(first); int(p) < end; p++ {
					at := 0
					for _, before := range plan.Inputs[:i] {
						at += before.InflowCount(p)
					}
					if !in.Local {
						at += int(t.p)
					}
					fn(inv.target(targetKey{s.Plan().View.ID, plan.Index, p}), at)
				}
			}
		}
	}
}
