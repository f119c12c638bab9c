package txn

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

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

// PlanRead plans a statement and chooses its tick. It plans again if a view was replaced meanwhile. now is as in openQuery.
func (rd *Reader) PlanRead(ctx context.Context, now bool, f func(sql.Catalog) (*plan.Plan, error)) (*plan.Plan, *reading.Layout, error) {
	return rd.planRead(ctx, now, false, f)
}

// planRead is PlanRead. With zone, the statement only reads, and obeys the setting read_from.
func (rd *Reader) planRead(ctx context.Context, now, zone bool, f func(sql.Catalog) (*plan.Plan, error)) (*plan.Plan, *reading.Layout, error) {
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
		var l *reading.Layout
		if zone && rd.readsZone() {
			l, err = rd.QueryLayout(ctx, p)
		} else if l = rd.singleRowLayout(ctx, p, now); l == nil && rd.tc.tx.status == txIdle {
			l, err = rd.engine.gateway.ShareViewLayout(p, func() (*reading.Layout, error) { return rd.Layout(ctx, p) })
		} else if l == nil {
			l, err = rd.Layout(ctx, p)
		}
		// The primaries may be ahead of this node's catalog. Names and privileges must be those of the tick that is read. Once is enough,
		// because any later change is concurrent with the statement.
		if err == nil && try == 0 && !l.Alone && rd.catalog.Predates(planned, l.Tick) && len(reading.InputsOf(p)) > 0 {
			if err = rd.catalog.RequireTick(ctx, l.Tick); err == nil && rd.catalog.Snapshot() != planned {
				continue
			}
		}
		if err == nil {
			rd.tc.tx.noteRead(p, l)
		}
		if !reading.IsReplaced(err) || try == 3 {
			return p, l, err
		}
		if err := rd.catalog.Sync(ctx); err != nil {
			return nil, nil, err
		}
	}
}

// Layout chooses the tick for a plan. If all inputs have AS OF, it is the newest of those ticks. In a transaction, the layout includes the
// uncommitted changes.
func (rd *Reader) Layout(ctx context.Context, p *plan.Plan) (*reading.Layout, error) {
	l, err := rd.layoutSince(ctx, p, rd.engine.written.Newest())
	if own := rd.tc.tx.visible(); err == nil && own != nil {
		l.Own = own
	}
	return l, err
}

// layoutSince is Layout with a further lower bound, which is ignored for a pinned tick and by a node that is cut off.
func (rd *Reader) layoutSince(ctx context.Context, p *plan.Plan, wanted ids.Tick) (*reading.Layout, error) {
	if rd.changed.found && !rd.changed.hot() {
		return rd.layoutFrom(ctx, p, wanted, rd.engine.gateway.ReadableAfterChange)
	}
	return rd.layoutFrom(ctx, p, wanted, rd.engine.gateway.Readable)
}

// findTick is reading.Gateway.Readable, or a variant of it.
type findTick func(ctx context.Context, inputs []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Layout, error)

func (rd *Reader) layoutFrom(ctx context.Context, p *plan.Plan, wanted ids.Tick, find findTick) (*reading.Layout, error) {
	l, err := rd.chooseTick(ctx, reading.InputsOf(p), func() bool { return readsTick(p) }, wanted, find)
	if err != nil {
		return l, err
	}
	if r := rd.tc.trackedReads(); r != nil {
		l.Reads = r
	}
	if p.ReadsSystem() {
		l.System = rd.names.SystemCatalog(p)
	}
	if reading.DropsLate(p) {
		l.Late = new(atomic.Int64)
	}
	if mayWarn(p, l) {
		rd.warning = l
	}
	return l, nil
}

// LayoutOf chooses one tick for several queries outside a transaction, from all of their inputs. Concurrent calls are safe.
func (rd *Reader) LayoutOf(ctx context.Context, inputs []reading.Input) (*reading.Layout, error) {
	return rd.chooseTick(ctx, inputs, func() bool { return true }, rd.engine.written.Newest(), rd.engine.gateway.Readable)
}

// Unchanged is reading.Gateway.Unchanged.
func (rd *Reader) Unchanged(ctx context.Context, l *reading.Layout, in reading.Input, since ids.Tick) bool {
	return rd.engine.gateway.Unchanged(ctx, l, in, since)
}

// chooseTick returns a layout at which the inputs can be read. needsTick reports whether a statement without inputs needs a current tick.
func (rd *Reader) chooseTick(ctx context.Context, inputs []reading.Input, needsTick func() bool, wanted ids.Tick, find findTick) (*reading.Layout, error) {
	minTick := max(rd.Seen, rd.MinTick)
	if rd.tc.tx.tick > 0 {
		minTick = rd.MinTick
	}
	if len(inputs) == 0 && !needsTick() {
		return &reading.Layout{Tick: minTick}, nil
	}
	past, newest := len(inputs) > 0, ids.Tick(0)
	for _, in := range inputs {
		past, newest = past && in.AsOf > 0, max(newest, in.AsOf)
		if err := rd.catalog.CheckNotLost(in.AsOf); err != nil {
			return nil, err
		}
	}
	if err := rd.catalog.CheckSeenTick(newest); err != nil {
		return nil, err
	}
	pinned, from := rd.tc.tx.tick, ids.Tick(0) // all statements of a transaction read the tick of the first
	if minTick = max(minTick, newest); past {
		minTick, pinned = newest, 0
	} else if pinned > 0 && rd.tc.tx.mustSee > 0 {
		from, pinned, wanted = pinned, 0, 0
		minTick = max(minTick, from, rd.tc.tx.mustSee)
	}
	wait, cancel := retry.WithinDeadline(ctx, rd.engine.limits.StatementTimeout)
	defer cancel()
	c := rd.catalog.Snapshot()
	for _, in := range inputs {
		if v := c.Views[ids.StreamID(in.Object)]; v != nil {
			first, err := rd.catalog.SwapTick(wait, in.Object)
			if err != nil {
				return nil, err
			}
			if in.AsOf > 0 && in.AsOf < first {
				return nil, reading.NotRetained(in, first)
			}
			if pinned > 0 && first > pinned {
				return nil, reading.ReplacedInTransaction(in.Name)
			}
			if err := rd.tc.tx.changes.checkSameRows(v); err != nil && in.AsOf == 0 {
				return nil, err
			}
			if minTick = max(minTick, ids.Tick(v.CreatedTick), first); pinned == 0 && !past {
				minTick = max(minTick, ids.Tick(v.PatchedTick)) // a RECOMPUTE of another session may have returned before that tick was issued
			}
		}
	}
	if pinned > 0 && minTick > pinned {
		return nil, fault.SQL(fault.Conflict, "25001", "the transaction reads tick %d, but the statement needs the later tick %d; begin a new transaction", pinned, minTick)
	}
	if past || pinned > 0 {
		wanted = 0
	} else if rd.MaxStaleness <= rd.engine.limits.MaxStaleness {
		// After a crash, tables and views replay their logs from a checkpoint. Reading them meanwhile would lose acknowledged writes from sight.
		minTick = max(minTick, rd.engine.written.Started())
	}
	var strict ids.Tick
	if !past && pinned == 0 {
		strict = rd.awaiting(rd.strictTickOf(inputs...))
	}
	if len(inputs) == 0 {
		inputs = []reading.Input{{}} // selects the tick that all partitions have closed
	}
	rd.engine.groups.Excuse(&rd.writer.pace) // the tick may be waiting for the outcome of the session's last group
	l, err := find(wait, inputs, max(minTick, pinned, strict), wanted, rd.MaxStaleness)
	if err != nil {
		return nil, rd.explainLag(ctx, inputs, strict, err)
	}
	switch {
	case past:
		l.Tick = newest
		return l, nil
	case pinned > 0:
		l.Tick = pinned
	case rd.tc.tx.status == txOpen:
		if from > 0 {
			if err := rd.writer.checkAdvance(wait, l, from); err != nil {
				return nil, err
			}
		}
		rd.tc.tx.tick, rd.tc.tx.mustSee = l.Tick, 0
	}
	if l.Alone {
		return l, nil
	}
	return l, rd.catalog.Fresh(rd.MaxStaleness)
}

// readsTick reports whether a plan uses the tick or now() in an expression.
func readsTick(p *plan.Plan) bool {
	var in func(e *plan.Expr) bool
	in = func(e *plan.Expr) bool {
		if e.Kind == plan.ExprTick || e.Kind == plan.ExprNow {
			return true
		}
		for i := range e.Args {
			if in(&e.Args[i]) {
				return true
			}
		}
		return false
	}
	for i := range p.Stages {
		for j := range p.Stages[i].Ops {
			op := &p.Stages[i].Ops[j]
			var all []plan.Expr
			switch op.Kind {
			case plan.OpFilter:
				all = []plan.Expr{op.Filter.Pred}
			case plan.OpProject:
				all = op.Project.Exprs
			case plan.OpValues:
				all = slices.Concat(op.Values.Rows...)
			}
			for k := range all {
				if in(&all[k]) {
					return true
				}
			}
		}
	}
	return false
}

// Run executes a plan at a layout from Layout or PlanRead.
func (rd *Reader) Run(ctx context.Context, p *plan.Plan, l *reading.Layout, emit func(*record.Delta) error) error {
	return rd.engine.gateway.Query(ctx, p, l, emit)
}

// ClosedTick returns a tick that all partitions have closed, and that is above all ticks issued before the call.
func (rd *Reader) ClosedTick(ctx context.Context) (ids.Tick, error) {
	if err := rd.CatchUp(ctx); err != nil {
		return 0, err
	}
	l, err := rd.engine.gateway.Readable(ctx, []reading.Input{{}}, rd.Seen, 0, rd.MaxStaleness)
	if err != nil {
		return 0, err
	}
	return l.Tick, nil
}

// CallContext returns the context for a function that a query over pg_catalog calls.
func (rd *Reader) CallContext() context.Context { return cmp.Or(rd.calling, context.Background()) }

// InQuery reports whether querySystem is running a query.
func (rd *Reader) InQuery() bool { return rd.calling != nil }
