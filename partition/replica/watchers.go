package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
)

// Watcher is a registration made by Watch.
type Watcher struct {
	fn  func()
	due bool // fn is to be called for the event under way
}

// synced is who waits for a write to be on disk.
type synced struct {
	op uint64
	w  *Watcher
}

// OnDurable schedules fn for when all writes so far are durable; see Effects.TakeCallbacks.
func (r *Replica) OnDurable(fn func()) { r.syncing = append(r.syncing, synced{r.op, &Watcher{fn: fn}}) }

// wakeSynced calls those whose writes are on disk.
func (r *Replica) wakeSynced() {
	r.syncing = slices.DeleteFunc(r.syncing, func(s synced) bool {
		if s.op <= r.opDone {
			r.wake([]*Watcher{s.w})
		}
		return s.op <= r.opDone
	})
}

// Watch schedules fn after each commit in a stream, and when the replica stops being the primary; see Effects.TakeCallbacks. It returns nil if
// the replica is not in sync.
func (r *Replica) Watch(stream ids.StreamID, fn func()) *Watcher {
	if r.role != RolePrimary && r.role != RoleFollower {
		return nil
	}
	w := &Watcher{fn: fn}
	if r.watchers == nil {
		r.watchers = map[ids.StreamID][]*Watcher{}
	}
	r.watchers[stream] = append(r.watchers[stream], w)
	// Entries that were acknowledged before the reader came would otherwise wait for the next batch or tick.
	if r.role == RoleFollower && r.commit < r.end && !r.readersReported {
		r.fx.Ack = true
	}
	return w
}

// announceCommit sends the commit LSN to a follower that does not have it yet.
func (r *Replica) announceCommit(p *Peer) {
	if p.mode == modeStreaming && p.commitSent < r.commit {
		r.fx.Send = append(r.fx.Send, p)
	}
}

// wake notes that they are to be called.
func (r *Replica) wake(watchers []*Watcher) {
	for _, w := range watchers {
		if !w.due {
			w.due = true
			r.fx.watched = append(r.fx.watched, w)
		}
	}
}

// Unwatch ends a Watch.
func (r *Replica) Unwatch(stream ids.StreamID, w *Watcher) {
	rest := slices.DeleteFunc(r.watchers[stream], func(o *Watcher) bool { return o == w })
	if r.watchers[stream] = rest; len(rest) == 0 {
		delete(r.watchers, stream)
	}
}

// OfferReader reports whether a node is a connected in-sync follower of this primary. If so, it sends that node the commit LSN.
func (r *Replica) OfferReader(node ids.NodeID) (ok bool) {
	if peer := r.peer(node); peer != nil && peer.inSync && peer.confirmed && peer.mode == modeStreaming {
		ok = true
		r.announceCommit(peer)
	}
	return ok
}
