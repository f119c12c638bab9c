package reading

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
)

// movedPartitions are those that weren't where they were looked for, and of which nothing was read. A statement that takes long, or whose client does, meets some that were handed over
// since it began, and can't begin anew once rows have gone out.
type movedPartitions struct {
	mu    sync.Mutex
	parts []ids.PartitionID
	err   error // what one of them said
}

// take notes partitions if err says that another node may have them. A nil movedPartitions takes none.
func (m *movedPartitions) take(err error, parts ...ids.PartitionID) bool {
	if m == nil || !Elsewhere(err) {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.parts, m.err = append(m.parts, parts...), err
	return true
}

// searched is why partitions weren't found for as long as a statement may look for them. Nobody looks once more.
type searched struct{ error }

func (s searched) Unwrap() error { return s.error }

// whereverTheyAre has scan read partitions at the snapshot's tick: those of a node there, and those that have moved meanwhile where they are by then.
func (gw *Gateway) whereverTheyAre(ctx context.Context, p *plan.Plan, snap *Snapshot, node ids.NodeID, parts []ids.PartitionID, scan func(ids.NodeID, []ids.PartitionID, *Snapshot) error) error {
	if snap.Alone || snap.overlaid() { // what a transaction has changed is left out where it was said to be
		return scan(node, parts, snap)
	}
	todo := map[ids.NodeID][]ids.PartitionID{node: parts}
	var until time.Time
	for left := len(parts) + 1; ; {
		moved := &movedPartitions{}
		for node, parts := range todo {
			there := *snap
			there.moved = moved
			if err := scan(node, parts, &there); err != nil {
				return err
			}
		}
		switch n := len(moved.parts); {
		case n == 0:
			return nil
		case n < left: // the others were read, which may have taken long
			left, until = n, time.Now().Add(gw.cfg.StatementTimeout)
		}
		var err error
		if todo, err = gw.whereMoved(ctx, until, p, snap, moved); err != nil {
			return searched{err}
		}
	}
}

// whereMoved finds the nodes of partitions that have moved, once those can read them at the snapshot's tick.
func (gw *Gateway) whereMoved(ctx context.Context, until time.Time, p *plan.Plan, snap *Snapshot, moved *movedPartitions) (map[ids.NodeID][]ids.PartitionID, error) {
	wait, cancel := retry.WithinDeadline(ctx, time.Until(until))
	defer cancel()
	if retry.Pause(wait, retry.Soon) != nil {
		if ctx.Err() != nil {
			return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "a read ended")
		}
		return nil, moved.err
	}
	now, err := gw.Readable(wait, InputsOf(p), snap.Tick, 0, snap.maxStaleness)
	if err != nil {
		return nil, err
	}
	if now.Alone {
		return nil, moved.err
	}
	out := map[ids.NodeID][]ids.PartitionID{}
	for node, parts := range now.nodes {
		for _, id := range parts {
			if slices.Contains(moved.parts, id) {
				out[node] = append(out[node], id)
			}
		}
	}
	return out, nil
}
