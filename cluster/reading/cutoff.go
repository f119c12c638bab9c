package reading

import (
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/progress"
)

// readableHere finds the newest tick at which this node alone can read all inputs: from the logs of its replicas, and
// from what was shipped to it of the views' state. That tick is the same for all inputs and partitions, and so is as
// consistent as any other, only older.
//
// Errors: Unavailable, when there is none (reason NOT_HELD), or it lies below minTick or further back than maxStaleness
// (reason TOO_STALE).
func (gw *Gateway) readableHere(inputs []Input, minTick ids.Tick, maxStaleness time.Duration) (*Snapshot, error) {
	snap := &Snapshot{Alone: true, nodes: map[ids.NodeID][]ids.PartitionID{}}
	for i, in := range inputs {
		tick, err := gw.views.LocalTick(ids.StreamID(in.Object), in.View)
		if err != nil {
			return nil, err
		}
		if i == 0 || tick < snap.Tick {
			snap.Tick = tick
		}
	}
	snap.Tick -= snap.Tick % progress.TickStep
	if age := gw.applied.TickAge(snap.Tick); age > maxStaleness {
		return nil, fault.New(fault.Unavailable, "the newest tick that this node can read locally, %d, is %v old",
			snap.Tick, age.Round(100*time.Millisecond)).WithReason(catalogcache.ReasonTooStale)
	}
	if snap.Tick < minTick {
		return nil, fault.New(fault.Unavailable, "the newest tick that this node can read locally is %d, but the statement requires %d",
			snap.Tick, minTick).WithReason(catalogcache.ReasonTooStale)
	}
	for _, p := range gw.catalog().State.Partitions {
		snap.nodes[gw.self] = append(snap.nodes[gw.self], ids.PartitionID(p.Id))
	}
	return snap, nil
}
