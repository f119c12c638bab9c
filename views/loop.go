package views

import (
	"context"
	"sync/atomic"
	"time"
)

// wakeup wakes a goroutine. Calls of notify never block, and coalesce until the goroutine receives.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

func (w wakeup) notify() {
	select {
	case w <- struct{}{}:
	default:
	}
}

// loopEvents are the pending events of Runtime.loop. They may be raised with any lock held.
type loopEvents struct {
	closed wakeup      // a partition has closed a tick
	output wakeup      // a stage that others read has advanced
	repair atomic.Bool // reap has work
	reopen atomic.Bool // interrupted local feeds are to be reopened
}

// requestRepair makes the loop stop whatever has failed, and restart whatever must be recomputed.
func (e *loopEvents) requestRepair() {
	e.repair.Store(true)
	e.closed.notify()
}

// loop advances the groups when ticks are closed or stages have advanced. It waits for no tick that is being worked on.
func (rt *Runtime) loop(ctx context.Context) {
	var roused time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-rt.events.closed:
			if rt.events.repair.Swap(false) {
				rt.reap()
			}
			inv, closed := rt.all.Load(), rt.closed.Highest()
			for _, v := range rt.active.list() {
				for _, g := range inv.parts[v.ID].groups {
					if !g.plan.Derived && !g.rests(closed) {
						g.refresh()
					}
				}
			}
			rouse := time.Since(roused) >= derivedRest
			if rouse {
				roused = time.Now()
			}
			rt.followOutputs(inv, rouse)
		case <-rt.events.output:
			rt.followOutputs(rt.all.Load(), false)
		}
	}
}

// derivedRest is for how long a group that reads outputs rests at a time. It stays where it was while an earlier stage works on a tick, and would
// seem to be behind for all of its rest.
const derivedRest = time.Second

// followOutputs lets the groups that read outputs of stages see how far those are, each after those that it reads; with rouse those too that rest.
func (rt *Runtime) followOutputs(inv *inventory, rouse bool) {
	if len(inv.derived)+len(inv.outputs) == 0 {
		return
	}
	closed := rt.closed.Highest()
	for _, g := range inv.derived {
		if rouse || !g.rests(closed) {
			g.refresh()
		}
	}
	if rt.inputs.TakeWaiting() || rouse { // else it is enough that targets tell their readers
		for _, s := range inv.outputs {
			s.PollUpstream()
		}
	}
	rt.exchange.ReportOutputs()
}

// reap takes down what failed views still have running.
func (rt *Runtime) reap() {
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	for k, s := range rt.reg.sources {
		if rt.reg.views[k.view].failed.Load() != nil {
			s.Stop("the view has failed")
		}
	}
	for _, g := range rt.reg.groups {
		if g.view.failed.Load() != nil {
			closeFeeds(g.stop())
		}
	}
	rt.redo()
	rt.restartViews()
}
