package shipping

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
)

// LogTick returns the newest tick up to which the local log of a partition is complete, or 0 and the reason.
func (in *Follower) LogTick(p ids.PartitionID) (tick ids.Tick, reason string) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part := in.parts[p]
	if part == nil || in.s.deps.Committed == nil {
		return 0, "it holds no replica"
	}
	at, err := in.s.deps.Committed(p)
	if err != nil {
		return 0, "it has no in-sync replica"
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	for i := len(part.closed) - 1; i >= 0; i-- {
		if part.closed[i].end <= at {
			return part.closed[i].tick, ""
		}
	}
	return 0, "it has lost contact with the primary"
}

// ViewTick returns the newest tick at which a view's partition can be read here, or 0 and the reason.
func (in *Follower) ViewTick(v *graph.View, p ids.PartitionID) (tick ids.Tick, reason string) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	part := in.parts[p]
	if part == nil {
		return 0, "it holds no replica"
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	if l := part.shards[Key{View: v.ID, Partition: p}]; l != nil && l.readable(v) {
		return max(l.mark.Tick, l.covered), ""
	}
	return 0, "it does not have the view's state"
}

// readable tells whether the shard is whole, and of this view.
func (l *inShard) readable(v *graph.View) bool {
	return l.mark.Live() && !l.mark.Copying && l.mark.Created == v.Created
}

// Snapshot returns a snapshot whose state of the view is at least that of tick, and the floor of its retained changes. The caller closes
// it. The error is NotPrimary if there is no such state.
func (in *Follower) Snapshot(v *graph.View, p ids.PartitionID, tick ids.Tick) (*storage.Snapshot, ids.Tick, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	none := fault.New(fault.NotPrimary, "partition %d of view %q is served by another node; retry", p, v.Name)
	part := in.parts[p]
	if part == nil {
		return nil, 0, none
	}
	part.mu.Lock()
	defer part.mu.Unlock()
	l := part.shards[Key{View: v.ID, Partition: p}]
	if l == nil || !l.readable(v) || tick > max(l.mark.Tick, l.covered) {
		return nil, 0, none
	}
	return in.s.deps.Store.Snapshot(), l.mark.Floor, nil
}
