package views

import (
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
