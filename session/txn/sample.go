package txn

import (
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Sample runs a query for the planner. It reads committed rows at a current tick, and neither uses nor fixes the snapshot of a transaction.
func (rd *Reader) Sample(ctx context.Context, p *plan.Plan, emit func(*record.Delta) error) error {
	snap, err := rd.engine.gateway.Readable(ctx, reading.InputsOf(p), rd.Seen, rd.engine.written.Newest(), rd.MaxStaleness)
	if err != nil {
		return err
	}
	if reading.DropsLate(p) {
		snap.Late = new(atomic.Int64)
	}
	return rd.Run(ctx, p, snap, emit)
}
