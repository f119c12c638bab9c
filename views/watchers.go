package views

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/scheduler"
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

// prioritizer gives priority to the views that clients wait for. It maintains each view's watchers, and needs no lock.
type prioritizer struct {
	*published
	sched    *scheduler.Scheduler
	exchange *exchange.Exchange
	output   wakeup // loopEvents.output
}

// prefer gives the work of a view and of its inputs priority until done is called.
func (p *prioritizer) prefer(v *view) (done func()) {
	all := p.all.Load().withInputs(v)
	for _, v := range all {
		p.sched.Prioritize(&v.tasks)
	}
	return func() {
		for _, v := range all {
			p.sched.Deprioritize(&v.tasks)
		}
	}
}

// watch is prefer for a caller that wants each tick at once. It notifies the other nodes, because a partition receives rows from all of them.
func (p *prioritizer) watch(v *view) (done func()) {
	if p.exchange.Connected() && !within(&v.watchers.told, watchedFor/2) {
		v.watchers.told.Store(new(time.Now()))
		p.exchange.AnnounceWatch(v.ID)
	}
	return p.watchHere(v)
}

// watchHere is watch without the notification of other nodes.
func (p *prioritizer) watchHere(v *view) (done func()) {
	all, preferred, now := p.all.Load().withInputs(v), p.prefer(v), time.Now()
	for _, v := range all {
		was := v.watchers.any()
		v.watchers.now.Add(1)
		v.watchers.came.Store(&now)
		v.inputs.WakeDeferred()
		if !was {
			p.exchange.BecameWatched()
			p.output.notify() // the exchange then reports the progress that it has withheld
		}
	}
	return func() {
		preferred()
		for _, v := range all {
			v.watchers.now.Add(-1)
		}
	}
}
