package views

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// This file takes damaged state out of service. repair.go decides what becomes of it.

// damagedRange is a range of the state store that no target loads, no follower applies and no replica receives.
type damagedRange struct {
	storage.DamagedRange
	irreparable atomic.Bool
}

// damageAt returns the damaged range that covers a view's partition, or nil.
func (rp *Repairer) damageAt(view ids.StreamID, p ids.PartitionID) *damagedRange {
	for _, r := range *rp.ranges.Load() {
		if r.Covers(view, p) {
			return r
		}
	}
	return nil
}

// state returns what SHOW VIEWS reports for a partition in the range.
func (r *damagedRange) state(p ids.PartitionID) (state, why string) {
	why = fmt.Sprintf("the stored state of partition %d is damaged (%v); ", p, r.Cause)
	if r.irreparable.Load() {
		return StateFailed, why + `it cannot be repaired, and "millrace cluster salvage" gives it up`
	}
	return StateHeld, why + "it is repaired when another replica or the logs can provide it"
}

// err returns the error for the readers of such a partition.
func (r *damagedRange) err(v *graph.View, p ids.PartitionID) error {
	state, why := r.state(p)
	if state == StateHeld {
		return unreadable(v, why)
	}
	return fault.New(fault.Corrupted, "%q cannot be read: %s", v.Name, why).WithReason(storage.ReasonCorrupted)
}

func unreadable(v *graph.View, why string) error {
	return fault.New(fault.Unavailable, "%q cannot be read now: %s", v.Name, why).WithReason(storage.ReasonCorrupted).WithRetryAfter(retry.Soon)
}

// metDamage reports whether the view has stopped on a failed read from the state store. It is loaded again once the damage has been located.
func (v *view) metDamage() bool {
	f := v.failed.Load()
	return f != nil && storage.IsStateDamage(f.err)
}

// isolateDamage publishes the damaged ranges, and reloads the views that are affected by a change, so that their targets in these ranges are held.
func (rp *Repairer) isolateDamage(found []storage.DamagedRange) []*damagedRange {
	rp.reg.mu.Lock()
	defer rp.reg.mu.Unlock()
	var ranges []*damagedRange
	changed := slices.Clone(*rp.ranges.Load())
	for _, f := range found {
		if at := slices.IndexFunc(changed, func(r *damagedRange) bool { return bytes.Equal(r.Lo, f.Lo) && bytes.Equal(r.Hi, f.Hi) }); at >= 0 {
			ranges = append(ranges, changed[at])
			changed = slices.Delete(changed, at, at+1)
			continue
		}
		r := &damagedRange{DamagedRange: f}
		ranges, changed = append(ranges, r), append(changed, r)
	}
	if rp.ranges.Store(&ranges); len(changed) > 0 {
		rp.ship.Follower().DropDamaged()
	}
	var reload []*view
	for _, v := range rp.reg.views {
		covered := func(r *damagedRange) bool {
			return slices.ContainsFunc(v.Slots.Among(rp.all.Load().primaries), func(p ids.PartitionID) bool { return r.Covers(v.ID, p) })
		}
		if v.metDamage() || slices.ContainsFunc(changed, covered) {
			reload = append(reload, v)
		}
	}
	if len(changed) > 0 && len(ranges) == 0 && rp.reg.state != nil {
		rp.loader.dropOrphans() // the damage may have interrupted it at the start
	}
	if len(reload) > 0 && !rp.reg.stopped {
		rp.loader.reloadViews(reload)
	}
	return ranges
}
