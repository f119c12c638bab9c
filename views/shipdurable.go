package views

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/progress"
)

// A log may be truncated below what no view will ask for again: not this node, should it crash, and not another replica
// that becomes the primary with what was shipped to it. So a target's stored positions count once this node and all
// replicas that make progress have made them durable.

// heldCut is positions that a target has stored, as of the flush whose mark has the tick.
type heldCut struct {
	target *target
	tick   ids.Tick
	cut    progress.Cut
	since  time.Time
}

// heldCuts bounds what a lane keeps of them: with several, a replica that makes its state durable in between frees the newest that it has.
const heldCuts = 4

// hold keeps what a target has stored, and this node has made durable, until the replicas have too.
func (l *lane) hold(h heldCut) {
	switch n := len(l.held); {
	case n > 0 && l.held[n-1].tick == h.tick: // nothing has changed since
	case n == heldCuts:
		l.held[n-1] = h
	default:
		l.held = append(l.held, h)
	}
}

// released returns what a group's targets have stored and all replicas have made durable; false while there is nothing yet.
func (s *shipper) released(targets []*target, sources int) (progress.Cut, bool) {
	cuts := make([]progress.Cut, 0, len(targets))
	for _, t := range targets {
		l := s.laneOf(t)
		if l == nil {
			return progress.Cut{}, false // it is moving away
		}
		for i := len(l.held) - 1; i >= 0; i-- {
			if s.replicasHave(&l.held[i]) {
				l.freed, l.free, l.held = l.held[i].cut, true, l.held[i+1:]
				break
			}
		}
		if !l.free {
			return progress.Cut{}, false
		}
		cuts = append(cuts, l.freed)
	}
	return progress.Lowest(cuts, sources), len(cuts) > 0
}

// laneOf returns a target's lane; nil when it has none any more.
func (s *shipper) laneOf(t *target) *lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lanes[laneOf(t)]; l != nil && l.target == t {
		return l
	}
	return nil
}

// replicasHave tells whether all other replicas have made durable what a target had stored, leaving out those that make
// no progress: a dead one doesn't hold logs for ever.
func (s *shipper) replicasHave(h *heldCut) bool {
	all := true
	for _, l := range s.allLinks() {
		l.note(laneOf(h.target), func(r *shipped) {
			switch {
			case r.hopeless:
			case r.durable >= h.tick && h.tick > r.base: // a replica skips batches up to its base, and later ones may have no positions
			case time.Since(h.since) >= s.cfg.Patience && time.Since(r.advanced) >= s.cfg.Patience:
				r.hopeless = true // until it makes progress
			default:
				all = false
			}
		})
	}
	return all
}

// followed tells whether a partition has other replicas than this node's.
func (rt *Runtime) followed(p ids.PartitionID) bool { return len(rt.state.Partitions[p].Replicas) > 1 }

// retains tells whether something is kept of what a view reads until the view's state is durable: a log that is truncated,
// or the output of a stage.
func (rt *Runtime) retains(v *view) bool {
	for _, s := range v.Sources {
		if s.Log == nil || rt.truncated(s.Log) {
			return true
		}
	}
	return false
}

// heldBack tells whether primaries may wait for this node to make durable what it was shipped.
func (in *intake) heldBack(views map[ids.StreamID]*view) bool {
	in.mu.RLock()
	defer in.mu.RUnlock()
	for _, part := range in.parts {
		part.mu.Lock()
		for k, l := range part.lanes {
			if v := views[k.view]; v != nil && !l.mark.copying && l.mark.tick > l.durable && in.rt.retains(v) {
				part.mu.Unlock()
				return true
			}
		}
		part.mu.Unlock()
	}
	return false
}
