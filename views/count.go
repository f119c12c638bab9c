package views

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
)

// Count returns how many rows a view has in a partition as of a tick, which it waits for. ok is false where that is only known to who reads them: where another node
// serves the partition, or the tick was before the view. Errors: as those of Read.
func (rt *Runtime) Count(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick) (rows int64, ok bool, err error) {
	t, err := rt.find(view, p)
	if err != nil || tick < t.view.Created {
		return 0, false, nil
	}
	if _, err := t.await(ctx, tick); err != nil {
		return 0, false, err
	}
	if err := t.lockToRead(ctx); err != nil {
		return 0, false, err
	}
	defer t.mu.Unlock()
	if err := t.gone(); err != nil {
		return 0, false, err
	}
	return t.data.CountAsOf(tick)
}

// RowsNow returns about how many rows a view has in a partition, without waiting. It returns 0 if that is unknown.
func (rt *Runtime) RowsNow(view ids.StreamID, p ids.PartitionID) int64 {
	t, err := rt.find(view, p)
	if err != nil {
		return 0
	}
	return int64(t.figures(0).Rows)
}
