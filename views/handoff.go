package views

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
)

// A stage stores its output for the stages that read it, which resume from their own stored state after a crash. Most of that is unnecessary
// if all of them are in one store, and in no other. The store recovers to a prefix of its batches, so once a batch has a reader's state, no
// later batch needs the output that this state includes. flushReaders stores the readers first, and needed returns what remains.
//
// With other replicas, or readers on other nodes, each store recovers independently. Output is then dropped only when all of them have made
// it durable (Source.LowWater).

// flushReaders flushes the targets that read t's output, if their changes are old enough. It skips those that are busy. Called with mu held,
// which is locked before a reader's.
func (t *target) flushReaders() error {
	inv := t.rt.all.Load()
	if !t.output.handsOver(inv, t.applied) {
		return nil
	}
	var err error
	t.output.eachReader(inv, func(r *target, _ int) {
		if err != nil || r == nil || !r.mu.TryLock() {
			return
		}
		defer r.mu.Unlock()
		if !r.closed && !r.backfilling() && !r.timer.clean() && time.Since(r.timer.dirtyFrom) > r.timer.maxAge(r.backfilling())/2 {
			err = r.flush()
		}
	})
	return err
}

// needed returns the tick up to which no view or stage will request the output again.
func (o *output) needed(applied ids.Tick) ids.Tick {
	low := maxTick
	for _, s := range *o.readers.Load() {
		low = min(low, ids.Tick(s.LowWater()))
	}
	inv := o.all.Load()
	if !o.handsOver(inv, applied) || o.durability.backups.Load() > 0 {
		return low
	}
	stored := maxTick
	o.eachReader(inv, func(r *target, src int) {
		if r == nil {
			stored = 0
			return
		}
		saved := r.positions.saved.Load()
		if saved.Tick < r.view.Created {
			stored = 0
			return
		}
		stored = min(stored, ids.Tick(saved.Cut.Positions[src].Low()))
	})
	return max(low, stored)
}

// handsOver reports whether the output is read only by stages whose state is in this node's store, and in no other.
func (o *output) handsOver(inv *inventory, applied ids.Tick) bool {
	return inv.alone && !o.plan.Last && applied >= o.view.Created && len(*o.readers.Load()) > 0
}

// eachReader calls fn for each target that reads the output, with the index of the output among that target's sources. The target is nil if it
// does not run here.
func (o *output) eachReader(inv *inventory, fn func(r *target, src int)) {
	for _, s := range *o.readers.Load() {
		for _, plan := range s.Plan().View.Targets {
			for i, in := range plan.Inputs {
				if in.Source != s.Plan() {
					continue
				}
				readers := plan.View.Slots
				if in.Local { // a stage of the same view, so it reads only this partition
					readers = graph.Slots{o.p}
				}
				for _, p := range readers {
					at := 0
					for _, before := range plan.Inputs[:i] {
						at += before.InflowCount(p)
					}
					if !in.Local {
						at += int(in.Source.Slots.Of(o.p))
					}
					fn(inv.target(targetKey{s.Plan().View.ID, plan.Index, p}), at)
				}
			}
		}
	}
}
