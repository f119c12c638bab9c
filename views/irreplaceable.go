package views

import (
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shipping"
	"github.com/millrace/millrace/views/source"
)

// classify updates the set of irreplaceable views after some views have been added, removed or changed, and reports whether it has changed. The
// state of such a view counts as data, because computing it again may not give the same result. A view that restarts makes the views over it restart
// too, so the inputs of such a view are included. Called with mu held.
func (r *registry) classify(changed []*view) bool {
	stale := map[ids.StreamID]bool{}
	for todo := slices.Clone(changed); len(todo) > 0; todo = todo[1:] {
		stale[todo[0].ID] = true
		for _, id := range todo[0].Uses {
			if input := r.views[id]; input != nil && !stale[id] {
				stale[id], todo = true, append(todo, input)
			}
		}
	}
	now := map[ids.StreamID]bool{}
	var is func(v *view) bool
	is = func(v *view) bool {
		if !stale[v.ID] {
			return r.irreplaceable[v.ID]
		}
		if _, known := now[v.ID]; !known {
			now[v.ID] = retains(r.inputs, v) && (losesByRestart(r.inputs, v.View) || needsInputHistory(v) || slices.ContainsFunc(r.readers[v.ID], is))
		}
		return now[v.ID]
	}
	maps.DeleteFunc(stale, func(id ids.StreamID, _ bool) bool {
		return (r.views[id] != nil && is(r.views[id])) == r.irreplaceable[id]
	})
	if len(stale) == 0 {
		return false
	}
	r.irreplaceable = maps.Clone(r.irreplaceable)
	for id := range stale {
		if now[id] {
			r.irreplaceable[id] = true
		} else {
			delete(r.irreplaceable, id)
		}
	}
	return true
}

// needsInputHistory reports whether a view's result depends on earlier rows of a table or view, which a restart would not see.
func needsInputHistory(v *view) bool {
	changes := func(s *graph.Source) bool { return s.InputView != 0 || s.Log != nil && s.Log.Compacted() }
	return v.Def.Table == 0 && v.Def.Alert == nil && slices.ContainsFunc(v.Sources, changes) && v.Plan.DependsOnHistory()
}

// wantsFallback reports whether the state that a full copy has overwritten is still kept. Its snapshot holds disk space, and delays a purge.
func (rt *Runtime) wantsFallback(k shipping.Key, created ids.Tick) bool {
	inv := rt.all.Load()
	v := inv.views[k.View]
	return inv.views == nil || v != nil && v.Created == created && slices.Contains(inv.state.Partitions[k.Partition].Replicas, string(rt.cfg.NodeID)) && !rt.store.Tight() && !erasing(rt.latest.Load())
}

// idleWriters returns writers for the shards that a failed view has not loaded. They commit nothing, but new replicas get the stored state.
// Called with registry.mu held.
func (rt *Runtime) idleWriters(v *view) (out []*shipping.Writer) {
	before := v.idle
	v.idle = map[shipping.Key]*shipping.Writer{}
	for p := range rt.reg.primaryEpochs(rt.reg.state) {
		for _, plan := range v.Targets {
			if k := (targetKey{v.ID, plan.Index, p}); rt.reg.targets[k] != nil || rt.recovery.held[k] != nil || rt.repair.damageAt(v.ID, p) != nil {
				continue
			}
			k := shipping.KeyOf(plan, p)
			w := before[k]
			if w == nil {
				m, err := shipping.ReadMark(rt.store, k)
				if err != nil || m.Copying || m.Created != v.Created { // there is no complete state to ship
					continue
				}
				w = rt.ship.NewWriter(k, v.View, m, idleShard{})
			}
			v.idle[k], out = w, append(out, w)
		}
	}
	return out
}

// idleShard implements shipping.Target for a shard without a target.
type idleShard struct{}

func (idleShard) StoredBytes() int64                      { return 0 }
func (idleShard) Background() bool                        { return true }
func (idleShard) BackgroundPart() float64                 { return 1 }
func (idleShard) TryPause() (ids.Tick, bool, sync.Locker) { return 0, false, nil }
func (idleShard) Fail(error)                              {}

// retains reports whether some input of a view is retained until the view's state is durable: a log that may be truncated, or a stage's
// output. The input of a view that cannot be computed from it counts too.
func retains(inputs *source.Host, v *view) bool {
	for _, s := range v.Sources {
		if s.Log == nil || v.Irreproducible || inputs.MayTruncate(s.Log) {
			return true
		}
	}
	return false
}

// losesByRestart reports whether a view may lose rows if it is recomputed, because retention trims its logs or because it ignores input from
// before its creation.
func losesByRestart(inputs *source.Host, v *graph.View) bool {
	return startsLate(v) || slices.ContainsFunc(v.Sources, func(s *graph.Source) bool {
		return s.Log != nil && !s.Log.TimesOnly && !s.Log.Compacted() && inputs.MayTruncate(s.Log)
	})
}

// restartLoses is losesByRestart for a view and the views over it, which restart with it. Called with mu held.
func (r *registry) restartLoses(v *graph.View) bool {
	if losesByRestart(r.inputs, v) {
		return true
	}
	return slices.ContainsFunc(r.readers[v.ID], func(reader *view) bool { return r.restartLoses(reader.View) })
}

// historyMatters reports whether the result of a view, or of a view over it, depends on the order in which rows arrived. The caller holds mu.
func (r *registry) historyMatters(v *view) bool {
	if v.Plan.DependsOnHistory() && v.Def.Alert == nil {
		return true
	}
	return slices.ContainsFunc(r.readers[v.ID], r.historyMatters)
}

func (r *registry) mayRecompute(v *view) bool {
	return !r.restartLoses(v.View) && !r.historyMatters(v)
}
