package ddl

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/widener"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
)

const (
	// drainAttempts is how often a statement pauses a table's writes before it gives up.
	drainAttempts = 4
	// drainPause is how long writers can catch up between two attempts.
	drainPause = time.Second
)

// widenTable changes the width of a table to a multiple of the current one, and waits until its rows are rebuilt. A repeated statement only waits.
func (ex *Executor) widenTable(ctx context.Context, o *sql.Object, width int, _ result.Output) error {
	for attempt := 1; ; attempt++ {
		rows, err := ex.awaitUnchangingTable(ctx, o)
		if err != nil {
			return err
		}
		if catalog.ViewWidth(ex.catalog.State(), rows) >= width {
			return ex.tx.AwaitEffect(ctx, rows.SwapIndex)
		}
		switchWidth, err := ex.cluster.DrainTable(ctx, o.Stream.Id, width)
		if err == nil {
			switchWidth.GetWidenTable().Automatic = systable.IsCluster(ctx)
			_, err = ex.tx.Propose(ctx, switchWidth)
		}
		switch busy := fault.HasReason(err, widener.ReasonNotDrained); {
		case err == nil:
		case busy && attempt >= drainAttempts:
			return fault.SQL(fault.Conflict, "55006", "cannot widen table %q now: %v; retry later", o.Name, err).WithReason(widener.ReasonNotDrained)
		case !busy && !fault.HasReason(err, catalog.ReasonBeingReplaced):
			return err
		case retry.Pause(ctx, drainPause) != nil:
			return fault.Wrap(fault.KindOfContext(ctx), err, "table %q was not widened", o.Name)
		}
	}
}

// awaitUnchangingTable returns a table's rows once the table is neither being widened nor rebuilt.
func (ex *Executor) awaitUnchangingTable(ctx context.Context, o *sql.Object) (rows *internalv1.ViewDef, err error) {
	err = ex.catalog.Await(ctx, func(c *catalogcache.Snapshot) (bool, error) {
		if rows = catalog.RowsOf(c.State, o.Stream.Id); rows == nil {
			return false, fault.SQL(fault.NotFound, "42P01", "table %q was dropped concurrently", o.Name)
		}
		return !catalog.IsWidening(c.Streams[ids.StreamID(o.Stream.Id)]) && catalog.Pending(c.State, rows.Id) == nil, nil
	})
	if err != nil && ctx.Err() != nil {
		return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "table %q is still being rebuilt in the background; repeat the statement to wait for it", o.Name)
	}
	return rows, err
}
