package views

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Row is the result of a read by key.
type Row struct {
	Values  *record.Delta // nil if there is no such row; the caller owns it
	Current bool          // no later tick that the partition has processed has changed it
}

// ReadRow returns the row with a key as of a tick. It waits for the tick.
//
// It fails in the cases that only Read handles: the partition's primary is on another node, or the values are not the whole key of a keyed view.
// Its other errors are those of Read.
func (r *Reader) ReadRow(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value) (Row, error) {
	t, key, err := r.findRow(view, p, tick, values)
	if err != nil {
		return Row{}, err
	}
	if _, err := r.await(ctx, t, tick); err != nil {
		return Row{}, err
	}
	if err := t.lockToRead(ctx); err != nil {
		return Row{}, err
	}
	return t.rowAndUnlock(tick, key, nil)
}

// PeekRow is ReadRow without the wait. ok is false if ReadRow would wait or fail. buffer is memory for the row, which is empty or has been used with
// the same view. It may be nil.
func (r *Reader) PeekRow(view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value, buffer *record.Delta) (row Row, ok bool) {
	t, key, err := r.findRow(view, p, tick, values)
	if err != nil || !t.reached(tick) || t.view.failure() != nil || !t.mu.TryLock() {
		return Row{}, false
	}
	row, err = t.rowAndUnlock(tick, key, buffer)
	return row, err == nil
}

// findRow returns the target that has a row, and the row's encoded key.
func (r *Reader) findRow(view ids.StreamID, p ids.PartitionID, tick ids.Tick, values []record.Value) (*target, []byte, error) {
	t, err := r.find(view, p)
	if err != nil {
		return nil, nil, err
	}
	if !t.view.HasKey(len(values)) || tick < t.view.Created {
		return nil, nil, fault.New(fault.Unsupported, "view %q cannot be read by %d key columns at tick %d", t.view.Name, len(values), tick)
	}
	key, err := t.plan.Codec.Key(values)
	return t, key, err
}
