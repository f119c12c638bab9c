package views

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/store"
)

// ReasonNotHeld is the reason of an error when this node doesn't have what is needed to answer without the others.
const ReasonNotHeld = "NOT_HELD"

// LocalTick returns the newest tick at which this node can read a view or a stream in all partitions without other nodes. For object 0, it
// returns a tick that all partitions have closed. Read, and the logs up to that tick, then return exactly the object's rows at that tick.
//
// Errors: Unavailable with reason NOT_HELD if the node has no replica of some partition, or if that replica has not caught up.
func (r *Reader) LocalTick(object ids.StreamID, isView bool) (ids.Tick, error) {
	parts := make([]ids.PartitionID, r.closed.Partitions())
	for p := range parts {
		parts[p] = ids.PartitionID(p)
	}
	return r.ReplicaTick(object, isView, parts)
}

// ReplicaTick is LocalTick for some of the partitions. A view must occupy at least one of them.
func (r *Reader) ReplicaTick(object ids.StreamID, isView bool, parts []ids.PartitionID) (ids.Tick, error) {
	inv := r.all.Load()
	v := inv.views[object]
	if isView && v == nil {
		return 0, fault.New(fault.Unavailable, "view %d is not known on this node", object).WithReason(ReasonNotHeld)
	}
	if isView {
		if err := v.failure(); err != nil {
			return 0, err
		}
	}
	least := maxTick
	for _, p := range parts {
		if isView && !v.Occupies(p) {
			continue
		}
		var tick ids.Tick
		var why string
		if isView {
			tick, why = r.localView(inv, v, p)
		} else {
			tick, why = r.localLog(inv, p)
		}
		if tick == 0 {
			return 0, fault.New(fault.Unavailable, "this node cannot answer from local data: %s of partition %d", why, p).WithReason(ReasonNotHeld)
		}
		if isView && tick%progress.TickStep != 0 && v.hasSubTicks() {
			return 0, fault.New(fault.Unavailable, "this node cannot answer from local data: partition %d is between two ticks", p).WithReason(ReasonNotHeld)
		}
		least = min(least, tick)
	}
	if least == maxTick {
		return 0, fault.New(fault.Unavailable, "this node has not received the cluster state yet").WithReason(ReasonNotHeld)
	}
	return least, nil
}

// localLog returns the newest tick up to which this node's log of a partition is complete, or 0 and the reason.
func (r *Reader) localLog(inv *inventory, p ids.PartitionID) (ids.Tick, string) {
	if slices.Contains(inv.primaries, p) {
		return r.closed.LastLocal(p), "no tick has been closed on this node"
	}
	return r.follower.LogTick(p)
}

// localView returns the newest tick at which this node can read a view in a partition, or 0 and the reason.
func (r *Reader) localView(inv *inventory, v *view, p ids.PartitionID) (ids.Tick, string) {
	if len(v.Targets) == 0 {
		return 0, "the view has failed"
	}
	if t := inv.target(targetKey{v.ID, v.Last().Index, p}); t != nil && t.group != nil {
		t.group.mu.Lock()
		defer t.group.mu.Unlock()
		if done := t.group.doneOf(t); done >= v.Created {
			return done, ""
		}
		return 0, "the view is still backfilling"
	}
	return r.follower.ViewTick(v.View, p)
}

// readShipped is Read for a partition whose primary is on another node. It returns notHere if the shipped state does not cover the tick.
func (r *Reader) readShipped(ctx context.Context, id ids.StreamID, p ids.PartitionID, tick ids.Tick, rows keyRange,
	fn func(*record.Delta) error, notHere error) error {
	v := r.all.Load().views[id]
	if v == nil || len(v.Targets) == 0 || tick < v.Created {
		return notHere
	}
	ranges, err := rows.in(v, p)
	if err != nil {
		return err
	}
	snap, floor, err := r.follower.Snapshot(v.View, p, tick)
	if err != nil {
		return notHere
	}
	defer snap.Close()
	at, err := store.ShippedAsOf(shardOptions(r.cfg, r.store, v.Last(), p), snap, floor, tick)
	if err != nil {
		return err
	}
	for _, keys := range ranges {
		found, err := at.Scan(keys)
		if err == nil {
			err = drain(ctx, found, fn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// in returns the disjoint ranges of keys that a read needs in a partition: one for each row that it names, or else its whole range.
func (r keyRange) in(v *view, p ids.PartitionID) ([]store.Keys, error) {
	if len(r.points) == 0 || !v.Keyed() {
		keys, err := v.Codec.Keys(r.prefix, r.low, r.high)
		keys.Backwards = r.backwards
		return []store.Keys{keys}, err
	}
	var out []store.Keys
	seen := map[string]bool{}
	for _, k := range r.points {
		if ids.PartitionID(k.Partition) != p || !v.HasKey(len(k.Key)) {
			continue
		}
		keys, err := v.Codec.Keys(k.Key, nil, nil)
		if err != nil {
			return nil, err
		}
		if !seen[string(keys.Prefix)] {
			seen[string(keys.Prefix)] = true
			out = append(out, keys)
		}
	}
	return out, nil
}
