package views

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shipping"
)

// This file connects the runtime and its targets to package shipping.

// shippingNode implements shipping.Node.
type shippingNode struct{ rt *Runtime }

func (n shippingNode) ClusterID() string { return n.rt.all.Load().clusterID }

func (n shippingNode) Lookup(k shipping.Key) (v *graph.View, primary, ready bool) {
	inv := n.rt.all.Load()
	if found := inv.views[k.View]; found != nil {
		v = found.View
	}
	primary = slices.ContainsFunc(inv.targets, func(t *target) bool { return shipping.KeyOf(t.plan, t.p) == k })
	return v, primary, inv.clusterID != "" && inv.views != nil
}

func (n shippingNode) Progress(r storage.Reader, k shipping.Key) (*internalv1.TargetProgress, error) {
	return storedProgress(r, k)
}

func (n shippingNode) ReplicaDurable() { n.rt.durability.releaseDue.notify() }

func (n shippingNode) Irreplaceable(view ids.StreamID) bool {
	inv := n.rt.all.Load()
	return inv.irreplaceable[view] || inv.views == nil // a starting node admits shipped data before it has published its views
}

func (n shippingNode) Damage(k shipping.Key) error {
	if d := n.rt.repair.damageAt(k.View, k.Partition); d != nil {
		return fault.Wrap(fault.Corrupted, d.Cause, "the state of view %d in partition %d is damaged on this node", k.View, k.Partition)
	}
	return nil
}

// StoredBytes implements shipping.Target.
func (t *target) StoredBytes() int64 { return t.data.StoredBytes() }

// Fail implements shipping.Target.
func (t *target) Fail(err error) { t.rt.failView(t.view, err) }

// TryPause implements shipping.Target.
func (t *target) TryPause() (done ids.Tick, flushed bool, held sync.Locker) {
	if !t.mu.TryLock() {
		return 0, false, nil
	}
	done, flushed = t.quiet()
	return done, flushed, &t.mu
}

// replicatedCut returns the lowest positions of some targets that are durable on all replicas, or false if a target has none yet.
func replicatedCut(targets []*target, sources int) (progress.Cut, bool) {
	cuts := make([]progress.Cut, 0, len(targets))
	for _, t := range targets {
		cut, ok := t.writer.Replicated()
		if !ok {
			return progress.Cut{}, false
		}
		cuts = append(cuts, cut)
	}
	return progress.Lowest(cuts, sources), len(cuts) > 0
}

// quiet tells whether all that the target has done is stored, and up to which tick it is done. Called with mu held.
func (t *target) quiet() (ids.Tick, bool) {
	if t.closed || t.group == nil || !t.timer.clean() || t.partial != 0 || t.backfilling() {
		return 0, false
	}
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	t.group.observe()
	return max(t.applied, t.group.state.DoneOf(t.at)), true
}

// BackgroundPart implements shipping.Target.
func (t *target) BackgroundPart() float64 { return t.view.usage.BackgroundPart() }
