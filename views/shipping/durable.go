package shipping

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/progress"
)

// A log may be truncated below what no view will ask for again: not this node, should it crash, and not another replica
// that becomes the primary with what was shipped to it. So a target's stored positions count once this node and all
// replicas that make progress have made them durable.

// Positions are the source positions that one flush has stored.
type Positions struct {
	Tick ids.Tick // Writer.Tick after that flush
	Cut  progress.Cut
}

// heldCut is positions that are durable on this node, and wait for the replicas.
type heldCut struct {
	Positions
	since time.Time
}

// heldCuts bounds what a shard keeps of them: with several, a replica that makes its state durable in between frees the newest that it has.
const heldCuts = 4

// Synced records that positions are durable on this node. Config.Patience counts from since.
func (w *Writer) Synced(p Positions, since time.Time) {
	l, h := w.shard(), heldCut{p, since}
	if l == nil {
		return
	}
	switch n := len(l.held); {
	case n > 0 && l.held[n-1].Tick == h.Tick: // nothing has changed since
	case n == heldCuts:
		l.held[n-1] = h
	default:
		l.held = append(l.held, h)
	}
}

// Replicated returns the newest positions passed to Synced that are also durable on all replicas that make progress, or false if there
// are none. It must not run concurrently with itself or with Synced.
func (w *Writer) Replicated() (progress.Cut, bool) {
	l := w.shard()
	if l == nil {
		return progress.Cut{}, false // it is moving away
	}
	for i := len(l.held) - 1; i >= 0; i-- {
		if w.shipper.replicasHave(l, &l.held[i]) {
			l.released.Store(uint64(l.held[i].Tick))
			l.freed, l.free, l.held = l.held[i].Cut, true, l.held[i+1:]
			break
		}
	}
	return l.freed, l.free
}

// OnQuorum reports whether the state as of a tick, or a later one, is durable on this node and on a quorum of the replicas. Unlike Replicated, it
// does not wait for the others. It must not run concurrently with Replicated or Synced.
func (w *Writer) OnQuorum(tick ids.Tick) bool {
	of := w.shard()
	if of == nil || ids.Tick(of.released.Load()) < tick && (len(of.held) == 0 || of.held[len(of.held)-1].Tick < tick) {
		return false
	}
	copies := int32(1)
	for _, l := range w.shipper.allLinks() {
		l.note(of.key, func(r *shipped) {
			if max(r.durable, r.synced) >= tick {
				copies++
			}
		})
	}
	return copies >= of.quorum.Load()
}

// replicasHave tells whether all other replicas have made durable what a target had stored, leaving out those that make
// no progress: a dead one doesn't hold logs for ever. Truncation makes the state of those useless, so an irreplaceable view also needs a quorum.
func (s *Shipper) replicasHave(of *shard, h *heldCut) bool {
	k, all, copies := of.key, true, int32(1)
	for _, l := range s.allLinks() {
		l.note(k, func(r *shipped) {
			if max(r.durable, r.synced) >= h.Tick {
				copies++
			}
			switch {
			case r.hopeless:
			case r.durable >= h.Tick && h.Tick > r.base: // a replica skips batches up to its base, and later ones may have no positions
			case time.Since(h.since) >= s.cfg.Patience && time.Since(r.advanced) >= s.cfg.Patience:
				r.hopeless = true // until it makes progress
			default:
				all = false
			}
		})
	}
	return all && (copies >= of.quorum.Load() || !s.deps.Node.Irreplaceable(k.View))
}

// HasUnsynced reports whether a matching view has applied state that is not known to be durable.
func (in *Follower) HasUnsynced(matches func(view ids.StreamID) bool) bool {
	in.mu.RLock()
	defer in.mu.RUnlock()
	for _, part := range in.parts {
		part.mu.Lock()
		for k, l := range part.shards {
			if !l.mark.Copying && l.mark.Tick > l.durable && matches(k.View) {
				part.mu.Unlock()
				return true
			}
		}
		part.mu.Unlock()
	}
	return false
}
