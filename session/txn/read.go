package txn

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
)

// CatchUp advances the session's minimum read tick past all writes that have been acknowledged so far.
func (rd *Reader) CatchUp(ctx context.Context) error {
	tick, err := reading.CurrentTick(ctx, rd.engine.leader)
	rd.Seen = max(rd.Seen, tick)
	return err
}

// Acknowledge records the tick of a write that the session has committed.
func (rd *Reader) Acknowledge(t ids.Tick) {
	rd.Seen = max(rd.Seen, t)
	rd.engine.written.Raise(t)
}

// CatchUpCatalog waits briefly for a catalog that is as new as the ticks that the session has seen, and as its min_tick.
func (rd *Reader) CatchUpCatalog(ctx context.Context) error {
	return rd.catalog.CatchUp(ctx, max(rd.Seen, rd.MinTick))
}

// RequireCatalog is CatchUpCatalog, but fails instead of continuing with an older catalog.
func (rd *Reader) RequireCatalog(ctx context.Context) error {
	if err := rd.catalog.CheckSeenTick(max(rd.Seen, rd.MinTick)); err != nil {
		return err
	}
	return rd.catalog.RequireTick(ctx, max(rd.Seen, rd.MinTick))
}

// RequireMinTick waits until the catalog is as new as min_tick. It is for statements that return definitions without reading at a tick.
func (rd *Reader) RequireMinTick(ctx context.Context) error {
	wait, cancel := retry.WithinDeadline(ctx, rd.engine.limits.StatementTimeout)
	defer cancel()
	if _, err := rd.catalog.Covering(wait, rd.MinTick); err != nil {
		return fault.Wrap(fault.Unavailable, err, "this node has not received min_tick %d from the cluster's leader", rd.MinTick)
	}
	return nil
}

// PlanRead plans a statement and chooses its snapshot. It plans again if a view was replaced meanwhile.
func (rd *Reader) PlanRead(ctx context.Context, f func(sql.Catalog) (*plan.Plan, error)) (*plan.Plan, *reading.Snapshot, error) {
	return rd.planRead(ctx, forStatement, false, f)
}

// planRead is PlanRead for any purpose. With confirmable, a read by key can fail with reading.ErrRowChanged before it returns a row.
func (rd *Reader) planRead(ctx context.Context, purpose readPurpose, confirmable bool, f func(sql.Catalog) (*plan.Plan, error)) (*plan.Plan, *reading.Snapshot, error) {
	for try := 0; ; try++ {
		planned := rd.catalog.Snapshot()
		p, err := resolve.Plan(ctx, rd.names, f)
		if err == nil {
			err = rd.tc.commitBeforeView(ctx, p)
		}
		if err == nil {
			err = rd.names.AwaitJobs(ctx, p)
		}
		if err == nil && rd.tc.tx.tick == 0 && locksRows(p) { // an older snapshot could lack the last commit of a lock's previous holder
			err = rd.CatchUp(ctx)
		}
		if err != nil {
			return nil, nil, err
		}
		snap, err := rd.chooseSnapshot(ctx, snapshotRequest{plan: p, purpose: purpose, key: rd.queryAccess(p, confirmable)})
		// The primaries may be ahead of this node's catalog. Names and privileges must be those of the tick that is read. Once is enough,
		// because any later change is concurrent with the statement.
		if err == nil && try == 0 && !snap.Alone && rd.catalog.Predates(planned, snap.Tick) && len(reading.InputsOf(p)) > 0 {
			if err = rd.catalog.RequireTick(ctx, snap.Tick); err == nil && rd.catalog.Snapshot() != planned {
				continue
			}
		}
		if err == nil {
			rd.tc.tx.noteRead(p, snap)
		}
		if !reading.IsReplaced(err) || try == 3 {
			return p, snap, err
		}
		if err := rd.catalog.Sync(ctx); err != nil {
			return nil, nil, err
		}
	}
}

// Unchanged is reading.Gateway.Unchanged.
func (rd *Reader) Unchanged(ctx context.Context, snap *reading.Snapshot, in reading.Input, since ids.Tick) bool {
	return rd.engine.gateway.Unchanged(ctx, snap, in, since)
}

// Run executes a plan at a snapshot from Snapshot or PlanRead.
func (rd *Reader) Run(ctx context.Context, p *plan.Plan, snap *reading.Snapshot, emit func(*record.Delta) error) error {
	return rd.engine.gateway.Query(ctx, p, snap, emit)
}

// ClosedTick returns a tick that all partitions have closed, and that is above all ticks issued before the call.
func (rd *Reader) ClosedTick(ctx context.Context) (ids.Tick, error) {
	if err := rd.CatchUp(ctx); err != nil {
		return 0, err
	}
	snap, err := rd.engine.gateway.Readable(ctx, []reading.Input{{}}, rd.Seen, 0, rd.MaxStaleness)
	if err != nil {
		return 0, err
	}
	return snap.Tick, nil
}

// CallContext returns the context for a function that a query over pg_catalog calls.
func (rd *Reader) CallContext() context.Context { return cmp.Or(rd.calling, context.Background()) }

// InQuery reports whether querySystem is running a query.
func (rd *Reader) InQuery() bool { return rd.calling != nil }
