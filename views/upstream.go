package views

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/source"
	"github.com/millrace/millrace/views/store"
)

// Retained waits for the tick that is being worked on. What a reader needs that was attached before it asks stays.
func (t *target) Retained() source.Retained {
	t.mu.Lock()
	defer t.mu.Unlock()
	whole := !t.output.partial || t.view.inheriting.Load()
	return source.Retained{
		Backfilling: t.backfilling(), Floor: t.data.ChangesFloor(), Oldest: t.data.Floor(), Last: t.plan.Last,
		HasBackfill: t.output.base && whole, Partial: t.output.partial,
	}
}

// LastOutput implements source.Upstream.
func (t *target) LastOutput() ids.Tick { return ids.Tick(t.output.last.Load()) }

// Rows implements source.Upstream.
func (t *target) Rows(tick ids.Tick) (*store.Scan, int64, error) {
	s, err := t.open(context.Background(), tick, store.Keys{}, nil)
	if err != nil {
		return nil, 0, err
	}
	return s, int64(t.figures(0).Rows), nil
}

// Recompute implements source.Upstream.
func (t *target) Recompute() { t.requestReload(reloadEmpty) }

// Changes returns some of the deltas in (after, upto], and whether that is all.
func (t *target) Changes(after, upto ids.Tick, maxBytes int) ([]store.TickDelta, bool, error) {
	return t.changes(context.Background(), after, upto, maxBytes)
}
