package txn

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
)

// readsZone reports whether a query may read followers. A transaction may not, because it could write what it has read. A strict read may not,
// because followers lag.
func (rd *Reader) readsZone() bool { return rd.FromZone && !rd.Strict && rd.tc.tx.status == txIdle }

// QueryLayout is Layout for a statement that only returns rows to the client. It obeys the setting read_from.
func (rd *Reader) QueryLayout(ctx context.Context, p *plan.Plan) (*reading.Layout, error) {
	// Only primaries report how far back a view can be read.
	inputs := reading.InputsOf(p)
	if !rd.readsZone() || len(inputs) == 0 || slices.ContainsFunc(inputs, func(in reading.Input) bool { return in.AsOf > 0 }) {
		return rd.Layout(ctx, p)
	}
	return rd.layoutFrom(ctx, p, rd.engine.written.Newest(),
		func(ctx context.Context, _ []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Layout, error) {
			return rd.engine.gateway.ReadableInZone(ctx, p, minTick, wanted, maxStaleness)
		})
}
