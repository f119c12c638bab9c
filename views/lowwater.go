package views

import (
	"math"
	"time"

	"github.com/millrace/millrace/internal/ids"
)

// This file reports from which offset the views still need each log.

// LowWater returns the offset below which no view needs a stream's log in a partition, or the maximum if no view reads it. The result does not
// account for objects whose ID is next or higher. It is 0 for a log that views read if another node is the partition's primary.
func (d *Durability) LowWater(stream ids.StreamID, p ids.PartitionID) (low ids.Offset, next ids.StreamID) {
	inv := d.all.Load()
	if inv.byStream == nil {
		return 0, 0 // not configured yet
	}
	low = math.MaxUint64
	for _, v := range inv.views {
		needed, _ := inv.lowWater(v, stream, p)
		low = min(low, needed)
	}
	return low, inv.next
}

// lowWater is LowWater for one view, and also reports whether the view holds the log at all.
func (inv *inventory) lowWater(v *view, stream ids.StreamID, p ids.PartitionID) (low ids.Offset, holds bool) {
	low = math.MaxUint64
	for _, plan := range v.Sources {
		if plan.Log == nil || plan.Log.StoredIn() != stream || v.pause.def.GetReleased() {
			continue
		}
		s := inv.source(sourceKey{v.ID, plan.Index, p})
		if s == nil {
			return 0, true
		}
		low, holds = min(low, s.LowWater()), true
	}
	return low, holds
}

// LowWaters is LowWater for all logs that views read in a partition. It accounts for the views whose ID is below next, which is 0 before the first
// configuration.
func (d *Durability) LowWaters(p ids.PartitionID) (lows map[ids.StreamID]ids.Offset, next ids.StreamID) {
	inv := d.all.Load()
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

// LiveLowWater is LowWater for only those views that keep up with the log. A stalled view continues from the archive, and does not fill the disks.
func (d *Durability) LiveLowWater(stream ids.StreamID, p ids.PartitionID) ids.Offset {
	inv := d.all.Load()
	if inv.byStream == nil {
		return 0 // not configured yet
	}
	low, now := ids.Offset(math.MaxUint64), time.Now()
	for id, v := range inv.views {
		for _, plan := range v.Sources {
			if plan.Log == nil || plan.Log.StoredIn() != stream {
				continue
			}
			switch s := inv.source(sourceKey{id, plan.Index, p}); {
			case v.halted():
			case s == nil:
				return 0 // this node has just become the primary
			case s.KeepsUp(now):
				low = min(low, s.LowWater())
			}
		}
	}
	return low
}

// SlowestReader returns the view that needs the oldest records of a log in a partition whose primary is here, or 0.
func (d *Durability) SlowestReader(stream ids.StreamID, p ids.PartitionID) (id ids.StreamID) {
	inv, lowest := d.all.Load(), ids.Offset(0)
	for _, v := range inv.views {
		if low, reads := inv.lowWater(v, stream, p); reads && (id == 0 || low < lowest) {
			id, lowest = v.ID, low
		}
	}
	return id
}
