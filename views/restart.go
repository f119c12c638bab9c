package views

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// restartQueue holds the views whose restart has yet to be requested from the cluster.
type restartQueue struct {
	request func(ctx context.Context, view ids.StreamID, created ids.Tick) error // Deps.Restart

	mu    sync.Mutex // after all other locks
	views []*view
}

func (q *restartQueue) add(v *view) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.views = append(q.views, v)
}

func (q *restartQueue) take() (views []*view) {
	q.mu.Lock()
	defer q.mu.Unlock()
	views, q.views = q.views, nil
	return views
}

// BeginAnew has tables and views computed again from the logs, since an operator has chosen which copy of a partition's log counts: their state may have been made of the other
// one. It returns the names of those that go on with what they have, as they, or others over them, would lose what they have counted of records that retention has removed.
func (rt *Runtime) BeginAnew() (kept []string) {
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	anew := map[ids.StreamID]bool{}
	for _, v := range slices.SortedFunc(maps.Values(rt.reg.views), compareViews) {
		switch {
		case slices.ContainsFunc(v.Uses, func(id ids.StreamID) bool { return anew[id] }): // it follows by itself: see addViews
		case rt.reg.restartLoses(v.View):
			kept = append(kept, v.Name)
			continue
		default:
			rt.wantRestart(v)
		}
		anew[v.ID] = true
	}
	return kept
}

// wantRestart says that a view must begin anew. It is called with all kinds of locks held.
func (rt *Runtime) wantRestart(v *view) {
	if v.restarting.Swap(true) {
		return
	}
	rt.reg.unsettled.add(v)
	if rt.restarts.request == nil || v.StartNow || v.Irreproducible && !v.inheriting.Load() || v.endsAt.Load() != 0 {
		rt.failView(v, fault.New(fault.Conflict, "view %q needs changes of an input view that are no longer retained; drop it and create it again", v.Name))
		return
	}
	rt.restarts.add(v)
	rt.events.requestRepair()
}

// restartViews requests a restart of the views that must be rebuilt. Called with registry.mu held.
func (rt *Runtime) restartViews() {
	views := rt.restarts.take()
	if rt.reg.stopped {
		return
	}
	for _, v := range views {
		if v.resumed && rt.reg.restartLoses(v.View) {
			rt.failView(v, fault.New(fault.Conflict, "view %q needs changes of an input view that were discarded while it was paused; "+
				"ALTER MATERIALIZED VIEW name REBUILD computes it again from the records that are retained", v.Name))
			continue
		}
		rt.log.Warn("recomputing a view from the beginning", "view", v.Name)
		rt.tasks.Go(func() {
			backoff := rt.backoff()
			for rt.restarts.request(rt.ctx, v.ID, v.Created) != nil {
				if backoff.Wait(rt.ctx) != nil {
					return
				}
			}
		})
	}
}
