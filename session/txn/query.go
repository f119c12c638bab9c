package txn

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// locksRows reports whether a plan calls advisory lock functions and reads relations.
func locksRows(p *plan.Plan) bool {
	return p.ReadsSystem() && len(reading.InputsOf(p)) > 0 && p.HasExpr(func(e plan.Expr) bool { return e.Kind == plan.ExprSystem && plan.IsLockFunction(e.Func) })
}

// queryLocking runs a query for which locksRows is true, as querySystem does.
func (rd *Reader) queryLocking(ctx context.Context, p *plan.Plan, snap *reading.Snapshot) (func(context.Context, result.Output) (string, error), error) {
	run, err := rd.querySystem(ctx, p, snap, MaxBufferedBytes)
	rd.Advance(rd.Seen) // later statements must see what the previous holders have committed
	return func(ctx context.Context, out result.Output) (string, error) {
		if err := new(IncompleteWarning).check(rd.catalog.Snapshot(), p, out); err != nil {
			return "", err
		}
		return run(ctx, out)
	}, err
}

// querySystem runs a query that reads only pg_catalog. It runs immediately, because it may change settings; run sends the buffered rows. limit is
// result.Buffer.Limit.
func (rd *Reader) querySystem(ctx context.Context, p *plan.Plan, snap *reading.Snapshot, limit int64) (run func(context.Context, result.Output) (string, error), err error) {
	rd.calling = ctx
	defer func() { rd.calling = nil }()
	kept := &result.Buffer{Fields: p.Output, Limit: limit}
	rows := int64(0)
	err = rd.engine.gateway.Query(rd.LimitMemory(ctx), p, snap, func(d *record.Delta) error {
		for i := range d.N {
			rows += d.Weight(i)
		}
		return kept.Rows(reading.Scaled(p.Output, d))
	})
	replay := kept.Replay(selectTag(rows))
	return func(ctx context.Context, out result.Output) (string, error) {
		tag, err := replay(ctx, out)
		if err == nil {
			err = result.Warn(out, snap.Warnings())
		}
		return tag, err
	}, err
}

// Query runs a SELECT, and returns its command tag.
func (rd *Reader) Query(ctx context.Context, st *syntax.Select, out result.Output) (string, error) {
	if st.Lock != nil && rd.tc.tx.status == txOpen {
		return rd.writer.LockingQuery(ctx, st, out)
	}
	confirmable := rd.tc.tx.status == txIdle // in a transaction, the read would have to be validated when the tick advances
	if confirmable && st.Lock == nil {
		tag, err := rd.queryCompiled(ctx, st, out)
		if tag != "" {
			return tag, err
		}
		confirmable = !needsOrdinarySnapshot(err)
	}
	watched := &result.Tracker{Output: out}
	// This loop retries only unconfirmed rows and expired ticks. Gateway.Query handles moved partitions, and planRead handles replaced views.
	for try := 1; ; try++ {
		run, err := rd.openQuery(ctx, st, false, confirmable, try == 1) // after an expired tick, the primaries have a newer one
		if err != nil {
			return "", err
		}
		tag, err := run(ctx, watched)
		if confirmable && !watched.Started && needsOrdinarySnapshot(err) {
			confirmable = false
			continue
		}
		if !reading.TickExpired(err) || watched.Started || rd.tc.tx.tick > 0 || try == reading.MaxExpiredRetries || retry.Pause(ctx, retry.Soon) != nil {
			return tag, err
		}
	}
}

// OpenQuery plans a query and chooses its tick; run sends its rows. With later, run may be called while the session executes other statements.
func (rd *Reader) OpenQuery(ctx context.Context, st *syntax.Select, later bool) (run func(context.Context, result.Output) (string, error), err error) {
	return rd.openQuery(ctx, st, later, false, true)
}

// openQuery is OpenQuery. confirmable is as in planRead. With zone, the query obeys the setting read_from.
func (rd *Reader) openQuery(ctx context.Context, st *syntax.Select, later, confirmable, zone bool) (run func(context.Context, result.Output) (string, error), err error) {
	purpose := forStatement
	if zone && st.Lock == nil {
		purpose = forClient
	}
	p, snap, err := rd.planRead(ctx, purpose, confirmable, func(c sql.Catalog) (*plan.Plan, error) { return rd.engine.statements.PlanSelect(st, c) })
	if err != nil {
		return nil, err
	}
	rd.Seen, rd.warning = max(rd.Seen, snap.Tick), nil // run reports the warnings, because it may outlive the statement
	if later {
		if err := readBy(snap).Note(rd.catalog.Snapshot(), p, snap.Own); err != nil {
			return nil, err
		}
		snap.Own, snap.Reads = writtenBy(snap).copied(), nil
	}
	if snap.System != nil && len(reading.InputsOf(p)) == 0 && pgcatalog.QueuesOf(p) == nil {
		return rd.querySystem(ctx, p, snap, 0)
	}
	if snap.System != nil && locksRows(p) {
		return rd.queryLocking(ctx, p, snap)
	}
	return func(ctx context.Context, out result.Output) (string, error) {
		rows, told, warning := int64(0), false, IncompleteWarning{}
		tell := func() error { // wait for the first row, so that an early error is not preceded by a header
			if told {
				return nil
			}
			told = true
			result.SendOrigins(out, p.Origins)
			return out.Schema(p.Output)
		}
		err := rd.engine.gateway.Query(rd.LimitMemory(ctx), p, snap, func(d *record.Delta) error {
			if err := tell(); err != nil {
				return err
			}
			if err := warning.check(rd.catalog.Snapshot(), p, out); err != nil { // before the rows, because a cursor may not be read to its end
				return err
			}
			for i := range d.N {
				rows += d.Weight(i)
			}
			return out.Rows(reading.Scaled(p.Output, d))
		})
		if err == nil {
			err = tell()
		}
		if err == nil {
			err = warning.check(rd.catalog.Snapshot(), p, out)
		}
		if err == nil {
			err = result.Warn(out, snap.Warnings())
		}
		return selectTag(rows), err
	}, nil
}

// IncompleteWarning tells a client, once, that it reads a view that sets keys aside.
type IncompleteWarning struct{ sent bool }

// CheckRelation sends the warning if it is due for a relation.
func (w *IncompleteWarning) CheckRelation(c *catalogcache.Snapshot, id uint64, out result.Output) error {
	text := c.IncompleteWarning(id)
	if text == "" || w.sent {
		return nil
	}
	w.sent = true
	return out.Notice("01000", text)
}

func (w *IncompleteWarning) check(c *catalogcache.Snapshot, p *plan.Plan, out result.Output) error {
	if len(c.Incomplete) == 0 {
		return nil
	}
	for _, in := range reading.InputsOf(p) {
		if err := w.CheckRelation(c, in.Object, out); err != nil {
			return err
		}
	}
	return nil
}

func selectTag(rows int64) string { return "SELECT " + strconv.FormatInt(rows, 10) }
