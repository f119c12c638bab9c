package views

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/store"
)

// inheritedState is the state of a view in one partition at one tick, for another view to take over. A replacement needs all stages of the old
// view, and a patched view one stage of its patch. It implements inherit.Predecessor, and is immutable once it is complete.
type inheritedState struct {
	old    *graph.View
	tick   ids.Tick
	p      ids.PartitionID
	shards map[int]*shardSnapshot // by stage
	users  atomic.Int32
}

// shardSnapshot is the stored state of one target.
type shardSnapshot struct {
	plan    *graph.Target
	snap    *storage.Snapshot
	options store.Options
	cut     progress.Cut
}

func (s *shardSnapshot) close() {
	_ = s.snap.Close() // fails only if the store is closed, which has released it
}

// newInheritedState returns a state without shards, which the caller must release.
func newInheritedState(old *graph.View, tick ids.Tick, p ids.PartitionID) *inheritedState {
	state := &inheritedState{old: old, tick: tick, p: p, shards: map[int]*shardSnapshot{}}
	state.users.Store(1)
	return state
}

func (state *inheritedState) complete() bool { return len(state.shards) == len(state.old.Targets) }

// release closes the snapshots after their last user.
func (state *inheritedState) release() {
	if state.users.Add(-1) == 0 {
		for _, s := range state.shards {
			s.close()
		}
	}
}

// errTickPassed means that a target no longer has its state as of a tick.
var errTickPassed = errors.New("the view has passed the tick")

// snapshotAt returns the target's state as of a tick, or nil if the target has yet to reach it.
func (t *target) snapshotAt(tick ids.Tick) (*shardSnapshot, error) {
	switch done := t.done(); {
	case done > tick:
		return nil, errTickPassed
	case done < tick || !t.mu.TryLock():
		return nil, nil
	}
	defer t.mu.Unlock()
	if t.closed {
		return nil, nil
	}
	t.rt.durability.requests.Add(1) // so that the flush stores the positions, which another node may need
	if err := t.flush(); err != nil {
		return nil, err
	}
	// The flush advances an idle target to its group's frontier.
	if t.applied > tick || t.positions.cut.Tick > tick {
		return nil, errTickPassed
	}
	options := shardOptions(&t.rt.cfg, t.rt.store, t.plan, t.p)
	return &shardSnapshot{plan: t.plan, snap: t.rt.store.Snapshot(), options: options, cut: t.positions.cut}, nil
}

// ScanState implements inherit.Predecessor.
func (state *inheritedState) ScanState(stage int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	s := state.shards[stage]
	prefix := len(s.options.Prefix(storage.SpaceState))
	_, end := storage.PrefixRange(s.options.Prefix(storage.SpaceState))
	if hi != nil {
		end = append(s.options.Prefix(storage.SpaceState), hi...)
	}
	it, err := s.snap.Iter(append(s.options.Prefix(storage.SpaceState), lo...), end)
	if err != nil {
		return err
	}
	for more := it.First(); more; more = more && it.Next() {
		value := it.Value()
		if it.Error() != nil { // an unreadable value looks empty
			break
		}
		if more, err = fn(it.Key()[prefix:], value); err != nil {
			break
		}
	}
	return errors.Join(err, it.Error(), it.Close())
}

// OpenRows implements inherit.Predecessor.
func (state *inheritedState) OpenRows() (inherit.Rows, error) {
	scan, err := state.scanRows()
	if err != nil {
		return nil, err
	}
	return oldRows{scan}, nil
}

func (state *inheritedState) scanRows() (*store.Scan, error) {
	s := state.shards[state.old.Last().Index]
	at, err := store.ShippedAsOf(s.options, s.snap, state.tick, state.tick)
	if err != nil {
		return nil, err
	}
	scan, err := at.Scan(store.Keys{})
	if err != nil {
		return nil, err
	}
	scan.Stamped = s.plan.Codec.Appended()
	return scan, nil
}

// transferRows is about how many rows of the old view one step of a transfer reads.
const transferRows = 512

type oldRows struct{ *store.Scan }

func (r oldRows) Next() (*record.Delta, []int64, error) {
	rows, err := r.Scan.Next(transferRows)
	return rows, r.Ticks, err
}

// cutFor returns the positions from which a target of the replacement begins its backfill. The inputs whose rows it does not need begin where
// the old view has stopped, so that their logs are not read, and need not be retained.
func (state *inheritedState) cutFor(replacement *graph.Target, p ids.PartitionID, skips func(*graph.Input) bool) progress.Cut {
	type place struct {
		stream ids.StreamID
		p      ids.PartitionID
	}
	positions, watermarks := map[place]progress.Position{}, map[uint64]progress.WatermarkValue{}
	for _, s := range state.shards {
		inflows := s.plan.Inflows(state.p)
		for i, in := range inflows {
			if l := s.plan.Inputs[in.Input].Source.Log; l != nil {
				k, at := place{l.ID, in.Partition}, s.cut.Positions[i]
				if at.Through = 0; positions[k].Offset <= at.Offset {
					positions[k] = at
				}
			}
		}
		if clock := s.plan.Clock(inflows); clock != nil {
			for i, w := range s.cut.Watermarks {
				if have := watermarks[clock.WatermarkID(i)]; !have.Set || w.Set && w.Value > have.Value {
					watermarks[clock.WatermarkID(i)] = w
				}
			}
		}
	}
	inflows := replacement.Inflows(p)
	cut := progress.Cut{Positions: make([]progress.Position, len(inflows))}
	for i, f := range inflows {
		switch in := replacement.Inputs[f.Input]; {
		case !skips(in) && in.Source.Log != nil && replacement.View.Selection != nil:
			// Later records must stay late for the windows that the kept state has forgotten, even if those that closed them are gone.
			at := positions[place{in.Source.Log.ID, f.Partition}]
			cut.Positions[i] = progress.Position{HasEvent: at.HasEvent, MaxEvent: at.MaxEvent}
		case !skips(in):
		case in.Source.Log == nil:
			cut.Positions[i] = progress.DeltaPosition(state.tick, state.tick)
		default:
			cut.Positions[i] = positions[place{in.Source.Log.ID, f.Partition}]
		}
	}
	if clock := replacement.Clock(inflows); clock != nil {
		for i := range len(clock.Streams) + 1 {
			cut.Watermarks = append(cut.Watermarks, watermarks[clock.WatermarkID(i)])
		}
	}
	return cut
}
