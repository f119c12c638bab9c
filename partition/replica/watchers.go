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

// watcherSet has the callbacks that wait for commits and for the disk.
type watcherSet struct {
	byStream map[ids.StreamID][]*Watcher
	durable  []durableWatcher
}

// durableWatcher waits until write number op is durable.
type durableWatcher struct {
	op uint64
	w  *Watcher
}

func (ws *watcherSet) add(stream ids.StreamID, fn func()) *Watcher {
	w := &Watcher{fn: fn}
	if ws.byStream == nil {
		ws.byStream = map[ids.StreamID][]*Watcher{}
	}
	ws.byStream[stream] = append(ws.byStream[stream], w)
	return w
}

func (ws *watcherSet) remove(stream ids.StreamID, w *Watcher) {
	rest := slices.DeleteFunc(ws.byStream[stream], func(o *Watcher) bool { return o == w })
	if ws.byStream[stream] = rest; len(rest) == 0 {
		delete(ws.byStream, stream)
	}
}

// hasReaders reports whether any stream is watched.
func (ws *watcherSet) hasReaders() bool { return len(ws.byStream) > 0 }

// wake schedules the watchers of a stream.
func (ws *watcherSet) wake(fx *Effects, stream ids.StreamID) {
	if ws.hasReaders() {
		fx.wake(ws.byStream[stream])
	}
}

// wakeAll schedules the watchers of all streams.
func (ws *watcherSet) wakeAll(fx *Effects) {
	for _, all := range ws.byStream {
		fx.wake(all)
	}
}

func (ws *watcherSet) addDurable(op uint64, fn func()) {
	ws.durable = append(ws.durable, durableWatcher{op, &Watcher{fn: fn}})
}

// wakeDurable schedules and removes the watchers of the writes through number done.
func (ws *watcherSet) wakeDurable(fx *Effects, done uint64) {
	if len(ws.durable) == 0 {
		return
	}
	ws.durable = slices.DeleteFunc(ws.durable, func(d durableWatcher) bool {
		if d.op <= done {
			fx.wake([]*Watcher{d.w})
		}
		return d.op <= done
	})
}

// OnDurable schedules fn for when all writes so far are durable; see Effects.TakeCallbacks.
func (r *Replica) OnDurable(fn func()) { r.watchers.addDurable(r.log.writes.last, fn) }

// Watch schedules fn after each commit in a stream, and when the replica stops being the primary; see Effects.TakeCallbacks. It returns nil if
// the replica is not in sync.
func (r *Replica) Watch(stream ids.StreamID, fn func()) *Watcher {
	if r.member.role != RolePrimary && r.member.role != RoleFollower {
		return nil
	}
	w := r.watchers.add(stream, fn)
	// Entries that were acknowledged before the reader came would otherwise wait for the next batch or tick.
	if r.member.role == RoleFollower && r.log.commit < r.log.end && !r.follower.readersReported {
		r.fx.Ack = true
	}
	return w
}

// Unwatch ends a Watch.
func (r *Replica) Unwatch(stream ids.StreamID, w *Watcher) { r.watchers.remove(stream, w) }
