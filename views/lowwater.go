package views

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// This file reports from which offset the views still need each log.

// LowWater returns the offset below which no view needs a stream's log in a partition, or the maximum if no view reads it. It accounts for the
// objects whose ID is below next, and for the views of the announced state. It is 0 for a log that views read if another node is the partition's
// primary.
func (d *Durability) LowWater(stream ids.StreamID, p ids.PartitionID) (low ids.Offset, next ids.StreamID) {
	inv := d.all.Load()
	if inv.byStream == nil {
		return 0, 0 // not configured yet
	}
	announced := d.announced.Load()
	if inv.lacksReader(announced, stream) {
		return 0, inv.next
	}
	low = math.MaxUint64
	for _, v := range inv.views {
		if needed, _ := inv.lowWater(v, stream, p); needed < low && !inv.dropped(announced, v) {
			low = needed
		}
	}
	return low, inv.next
}

// dropped reports whether a newer state lacks a listed view. Its DROP may have returned already, and it must not hold a log after that.
func (inv *inventory) dropped(st *internalv1.ClusterState, v *view) bool {
	return st.GetIndex() > inv.state.GetIndex() && catalog.ViewByID(st, uint64(v.ID)) == nil
}

// lacksReader reports whether a newer state has a view over a log that is not listed yet. Its CREATE may have returned already, and it must
// then see all records that the log has had since.
func (inv *inventory) lacksReader(st *internalv1.ClusterState, log ids.StreamID) bool {
	if st == nil || st == inv.state {
		return false
	}
	inLog := func(input uint64) bool {
		return ids.StreamID(cmp.Or(catalog.StreamByID(st, input).GetStream().GetLog(), input)) == log
	}
	return slices.ContainsFunc(catalog.Changes(inv.state.GetViews(), st.Views), func(c catalog.Change[*internalv1.ViewDef]) bool {
		return c.Old == nil && slices.ContainsFunc(depgraph.InputsOf(c.New), inLog)
	})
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
