package views

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// watchedFor is how long a view counts as watched after somebody has begun to read it: whoever finds it behind has to ask twice.
const watchedFor = 200 * time.Millisecond

// watchers are those who want a view's ticks as they come. Without any its sources may be deferred, and other nodes hear less often how far it is.
type watchers struct {
	now  atomic.Int32
	came atomic.Pointer[time.Time] // the last one
	told atomic.Pointer[time.Time] // when the other nodes heard of one
}

func (w *watchers) any() bool { return w.now.Load() > 0 || within(&w.came, watchedFor) }

func within(at *atomic.Pointer[time.Time], d time.Duration) bool {
	t := at.Load()
	return t != nil && time.Since(*t) < d
}

// watch is prefer for who wants each tick as it comes. The other nodes hear of it: one partition's rows come from all of them.
func (rt *Runtime) watch(v *view) (done func()) {
	if rt.exchange.Connected() && !within(&v.watchers.told, watchedFor/2) {
		v.watchers.told.Store(new(time.Now()))
		rt.exchange.AnnounceWatch(v.ID)
	}
	return rt.watchHere(v)
}

func (rt *Runtime) watchHere(v *view) (done func()) {
	all, preferred, now := rt.withInputs(v), rt.prefer(v), time.Now()
	for _, v := range all {
		was := v.watchers.any()
		v.watchers.now.Add(1)
		v.watchers.came.Store(&now)
		v.inputs.WakeDeferred()
		if !was {
			rt.exchange.BecameWatched()
			rt.events.output.notify() // the exchange then reports the progress that it has withheld
		}
	}
	return func() {
		preferred()
		for _, v := range all {
			v.watchers.now.Add(-1)
		}
	}
}

// Deferred returns the last tick that this node didn't hurry to read for a view, or for one that it reads, since nobody looked; 0: there was none.
// Whoever finds the view below it gets a newer answer after a moment.
func (rt *Runtime) Deferred(id ids.StreamID) (last ids.Tick) {
	v := rt.all.Load().views[id]
	if v == nil {
		return 0
	}
	for _, v := range rt.withInputs(v) {
		last = max(last, v.inputs.LastDeferred())
	}
	return last
}
