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
func (gw *Gateway) readableHere(inputs []Input, minTick ids.Tick, maxStaleness time.Duration) (*Layout, error) {
	l := &Layout{Alone: true, nodes: map[ids.NodeID][]ids.PartitionID{}}
	for i, in := range inputs {
		tick, err := gw.views.LocalTick(ids.StreamID(in.Object), in.View)
		if err != nil {
			return nil, err
		}
		if i == 0 || tick < l.Tick {
			l.Tick = tick
		}
	}
	l.Tick -= l.Tick % progress.TickStep
	if age := gw.applied.TickAge(l.Tick); age > maxStaleness {
		return nil, fault.New(fault.Unavailable, "the newest tick that this node can read locally, %d, is %v old",
			l.Tick, age.Round(100*time.Millisecond)).WithReason(catalogcache.ReasonTooStale)
	}
	if l.Tick < minTick {
		return nil, fault.New(fault.Unavailable, "the newest tick that this node can read locally is %d, but the statement requires %d",
			l.Tick, minTick).WithReason(catalogcache.ReasonTooStale)
	}
	for _, p := range gw.catalog().State.Partitions {
		l.nodes[gw.self] = append(l.nodes[gw.self], ids.PartitionID(p.Id))
	}
	return l, nil
}
