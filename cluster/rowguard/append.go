package rowguard

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// Guard appends the batches of clients that lack UPDATE.
type Guard struct {
	// FindKey looks primary keys up at a closed tick, and returns that tick and one key that exists, or nil. With current, the tick includes every write
	// that was acknowledged before the call.
	FindKey func(ctx context.Context, table *streamv1.Stream, keys *record.Delta, current bool) (ids.Tick, []byte, error)
	Timeout time.Duration // bounds Append
}

// beforeAnyRow is a condition that fails for every key that has ever been written.
const beforeAnyRow ids.Tick = 1

// Append appends batches of insert-only Writers unless one of them overwrites a row. No two batches may have a key in common. send must append each
// batch with its Since and Keys, wait for the result, and store it in Err; it is called again for the batches whose condition failed.
//
// idempotent says that there is one batch and that it has a sequence number. Such a batch may be a retry whose rows exist because the first attempt
// succeeded. The partition recognizes a retry before it checks the condition, so the batch is sent with a condition that cannot hold.
func (g Guard) Append(ctx context.Context, batches []*Batch, idempotent bool, send func([]*Batch)) error {
	ctx, cancel := retry.WithinDeadline(ctx, g.Timeout)
	defer cancel()
	pending, current := slices.Clone(batches), false
	for attempt := 1; len(pending) > 0; attempt++ {
		denied, err := g.lookUp(ctx, pending, current)
		switch {
		case err != nil:
			return err
		case denied != nil && !current: // the row may have been deleted since that tick
			current = true
			continue
		case denied != nil && idempotent:
			pending[0].Since = beforeAnyRow
			if send(pending); !conflicts(pending[0]) && !fault.HasReason(pending[0].Err, replica.ReasonOwnKey) {
				return pending[0].Err
			}
			return denied
		case denied != nil:
			return denied
		}
		send(pending)
		for _, b := range pending {
			if fault.HasReason(b.Err, replica.ReasonOwnKey) {
				return b.writer.refusal(b.writer.noUpdate, "the transaction writes a key twice")
			}
			if !conflicts(b) {
				err = cmp.Or(err, b.Err)
			}
		}
		if pending = slices.DeleteFunc(pending, func(b *Batch) bool { return !conflicts(b) }); err != nil || len(pending) == 0 {
			return err
		}
		current = true
		if err := retry.Pause(ctx, retry.AfterConflict(attempt)); err != nil {
			return fault.Wrap(fault.Unavailable, err, "table %q: other clients keep changing the same rows; retry", pending[0].writer.table.Name).WithReason("TABLE_BUSY")
		}
	}
	return nil
}

func conflicts(b *Batch) bool { return fault.HasReason(b.Err, replica.ReasonChanged) }

// lookUp reads each table once and sets the batches' conditions. denied is the refusal of a key that exists.
func (g Guard) lookUp(ctx context.Context, batches []*Batch, current bool) (denied, err error) {
	byWriter := map[*Writer][]*Batch{}
	for _, b := range batches {
		byWriter[b.writer] = append(byWriter[b.writer], b)
	}
	for w, own := range byWriter {
		var schema record.Schema
		for _, c := range own[0].fresh.Cols {
			schema = append(schema, record.Field{Type: c.Type})
		}
		keys := record.NewDelta(schema, 0)
		for _, b := range own {
			for i := range b.fresh.N {
				keys.AppendRow(b.fresh, i, 1)
			}
		}
		tick, found, err := g.FindKey(ctx, w.table, keys, current)
		if err != nil {
			return nil, err
		}
		if found != nil {
			return w.overwrite(found), nil
		}
		for _, b := range own {
			b.Since = max(tick, beforeAnyRow) // 0 would mean no condition
		}
	}
	return nil, nil
}
