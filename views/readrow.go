package views

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// ReadRow returns the row with a key as of a tick, or nil if there is none. It waits for the tick. The caller owns the row.
//
// It fails in the cases that only Read handles: the partition's primary is on another node, or the values are not the whole key of a keyed view.
// Its other errors are those of Read.
func (rt *Runtime) ReadRow(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value) (*record.Delta, error) {
	t, key, err := rt.findRow(view, p, tick, values)
	if err != nil {
		return nil, err
	}
	if _, err := t.await(ctx, tick); err != nil {
		return nil, err
	}
	return onlyRow(t.points(ctx, tick, [][]byte{key}))
}

// peekPatience is how long PeekRow waits for a later tick that is being processed.
const peekPatience = 10 * time.Millisecond

// PeekRow is ReadRow without the wait. ok is false if ReadRow would wait or fail.
func (rt *Runtime) PeekRow(view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value) (row *record.Delta, ok bool) {
	t, key, err := rt.findRow(view, p, tick, values)
	if err != nil || !t.reached(tick) || t.view.failure() != nil {
		return nil, false
	}
	if !t.mu.TryLock() {
		ctx, cancel := context.WithTimeout(context.Background(), peekPatience)
		defer cancel()
		if t.lockToRead(ctx) != nil {
			return nil, false
		}
	}
	row, err = onlyRow(t.pointsAndUnlock(tick, [][]byte{key}))
	return row, err == nil
}

// findRow returns the target that has a row, and the row's encoded key.
func (rt *Runtime) findRow(view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value) (*target, []byte, error) {
	t, err := rt.find(view, p)
	if err != nil {
		return nil, nil, err
	}
	if !t.view.HasKey(len(values)) || tick < t.view.Created {
		return nil, nil, fault.New(fault.Unsupported, "view %q cannot be read by %d key columns at tick %d", t.view.Name, len(values), tick)
	}
	key, err := t.plan.Codec.Key(values)
	return t, key, err
}

// reached reports whether the target is still running and has finished a tick.
func (t *target) reached(tick ids.Tick) bool {
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return !t.group.ended(t) && t.group.doneOf(t) >= tick
}

// onlyRow turns an empty result of points into nil.
func onlyRow(row *record.Delta, err error) (*record.Delta, error) {
	if err != nil || row.N == 0 {
		return nil, err
	}
	return row, nil
}
