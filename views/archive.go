package views

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
)

// HoldBack keeps what views have read, of logs and of other views and stages, although they won't ask for it again: until release is called, nothing is dropped
// that is there now. A backup takes the state of all nodes meanwhile, one after the other, and what one stage has must go on from where the next one stood.
func (rt *Runtime) HoldBack() (release func()) {
	rt.durability.backups.Add(1)
	return func() {
		rt.durability.backups.Add(-1)
		rt.durability.release.notify()
	}
}

// SnapshotState returns a snapshot of the state store for a backup. It returns an Unavailable error while a primary on this node may still have to
// fetch irreplaceable state, because a cluster that is restored from the snapshot could not.
func (rt *Runtime) SnapshotState() (*storage.Snapshot, error) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	inv := rt.all.Load()
	for _, cfg := range rt.latest.Load().GetPartitions() {
		if cfg.Primary == string(rt.cfg.NodeID) && !slices.Contains(inv.primaries, ids.PartitionID(cfg.Id)) {
			return nil, fault.New(fault.Unavailable, "the views of partition %d are being loaded; retry", cfg.Id)
		}
	}
	for _, l := range rt.recovery.held {
		if state, why := l.state(); state == StateHeld && inv.irreplaceable[l.plan.View.ID] {
			return nil, fault.New(fault.Unavailable, "a backup would lack the state of %q, which cannot be recomputed: %s", l.plan.View.Name, why)
		}
	}
	for p, targets := range rt.unprovenTargets() {
		for _, t := range targets {
			if !t.view.halted() && !t.mayBegin() {
				return nil, fault.New(fault.Unavailable, "partition %d may lack the state of %q; retry", p, t.view.Name)
			}
		}
	}
	return rt.store.Snapshot(), nil
}

// StateChunks calls fn with all that a snapshot of the state store has of a view in a partition, in chunks of storage.Export.
func StateChunks(snap *storage.Snapshot, view ids.StreamID, p ids.PartitionID, maxChunkBytes int, fn func(chunk []byte) error) error {
	lo, hi := storage.StatePartitionRange(view, p)
	return storage.Export(snap, lo, hi, maxChunkBytes, fn)
}

// LowWaters is LowWater for all logs that views read in a partition. It accounts for the views whose ID is below next, which is 0 before the first
// configuration.
func (rt *Runtime) LowWaters(p ids.PartitionID) (lows map[ids.StreamID]ids.Offset, next ids.StreamID) {
	inv := rt.all.Load()
	if inv.byStream == nil {
		return nil, 0
	}
	lows = map[ids.StreamID]ids.Offset{}
	for id, v := range inv.views {
		for _, plan := range v.Sources {
			if plan.Log == nil || v.pause.def.GetReleased() {
				continue
			}
			low := ids.Offset(0)
			if s := inv.source(sourceKey{id, plan.Index, p}); s != nil {
				low = s.LowWater()
			}
			if other, ok := lows[plan.Log.StoredIn()]; !ok || low < other {
				lows[plan.Log.StoredIn()] = low
			}
		}
	}
	return lows, inv.next
}
