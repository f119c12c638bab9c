package subscribe

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// A reader of a replaced view receives the difference between the old and the new rows. A row that has expired in either view is not part of it. See
// "Expired rows and readers" in views/DESIGN.md.

// SharedExpiryColumn returns a column in whose order the rows of both a view and its replacement become final, and the longer of their delays. See
// plan.Plan.ExpiryColumn. Stamps are exact, so it returns false if those date the rows.
func SharedExpiryColumn(from, to *sql.Object) (column int, delay int64, ok bool) {
	if from.Plan.Stamped() || to.Plan.Stamped() {
		return 0, 0, false
	}
	column, delay, ok = from.Plan.ExpiryColumn()
	if !ok || column >= len(to.Columns) || from.Columns[column].Name != to.Columns[column].Name {
		return 0, 0, false
	}
	// The replacement may prefer a column that it has added, such as the window's end after its start.
	same := *to.Plan
	same.Times = slices.DeleteFunc(slices.Clone(same.Times), func(t plan.EventTime) bool { return t.Col != column })
	_, other, ok := same.ExpiryColumn()
	return column, max(delay, other), ok
}

// ExpiryIsKnown reports whether the readers of a view receive an exact difference at its replacement, whatever has expired.
func ExpiryIsKnown(from, to *sql.Object) bool {
	_, _, shared := SharedExpiryColumn(from, to)
	was, is := from.Plan, to.Plan
	return shared || was.Stamped() && is.Stamped() || was.Retention == is.Retention && (is.Retention == 0 || was.RetainsByTick() && is.RetainsByTick())
}

// swapDifference returns the change from the rows that a reader has of a view at tick done to those of its replacement at a later tick.
func (fo *Follower) swapDifference(ctx context.Context, from, to *sql.Object, done, tick ids.Tick) (*record.Delta, error) {
	c, base := fo.catalog(), tick
	old, def := c.Views[ids.StreamID(from.ID)], c.Views[ids.StreamID(to.ID)]
	expired, later := def.GetExpired(), record.NewDelta(to.Columns, 0)
	// Both views are read at one tick, because rows that expire between two ticks would look deleted.
	if expired != nil && done >= ids.Tick(def.CreatedTick) {
		var err error
		if later, err = fo.changesBetween(ctx, to, done, tick); err != nil {
			return nil, err
		}
		base = done
	}
	// An unstamped view stores its backfill under its creation tick.
	dated := func(view *sql.Object, def *internalv1.ViewDef) bool {
		return view.Plan.Appends() && (view.Plan.Stamped() || def.GetCreatedTick() <= expired.Tick)
	}
	byTick := expired.GetTick() > 0 && dated(from, old) && to.Plan.Stamped()
	rows, err := difference(to.Columns, fo.cfg.QueryMemoryBytes, func(add func(*record.Delta, int64) error) error {
		err := fo.unexpiredRows(ctx, from, done, expired, byTick, func(d *record.Delta) error { return add(widened(to.Columns, d), -1) })
		if reading.IsReplaced(err) || fault.KindOf(err) == fault.NotFound {
			return reading.NotRetained(reading.Input{Name: from.Name, AsOf: done}, tick)
		}
		if err != nil {
			return err
		}
		return fo.unexpiredRows(ctx, to, base, expired, byTick, func(d *record.Delta) error { return add(d, 1) })
	})
	if err != nil || expired == nil {
		return rows, err
	}
	if !byTick && !ExpiryIsKnown(from, to) {
		rows = withoutUndated(rows, from, to, ids.Tick(old.GetCreatedTick()), done)
	}
	net := newNetChange(to.Columns)
	net.addAll(rows)
	net.addAll(later)
	return net.delta(), nil
}

// withoutUndated removes the effect of a retention from a difference whose rows have no age. If the replacement only adds rows that a longer retention
// explains, or only removes rows that a shorter one explains, those rows are omitted. Any other difference comes from the query, and is kept.
func withoutUndated(rows *record.Delta, from, to *sql.Object, created, done ids.Tick) *record.Delta {
	net := newNetChange(from.Columns)
	net.addAll(rows)
	added, removed := slices.ContainsFunc(net.weights, func(w int64) bool { return w > 0 }), slices.ContainsFunc(net.weights, func(w int64) bool { return w < 0 })
	datesBackfill := func(p *plan.Plan) bool { return p.Stamped() || p.RetainsByTick() }
	was, is := from.Plan.Retention, to.Plan.Retention
	returns := was > 0 && (datesBackfill(from.Plan) || created+ids.Tick(was) <= done) && (is == 0 || is > was || !datesBackfill(to.Plan))
	leaves := is > 0 && (was == 0 || is < was)
	if added == removed || added && !returns || removed && !leaves {
		return rows
	}
	// What remains of a row are pairs of an old and a new version that differ only in added columns.
	out := record.NewDelta(to.Columns, 0)
	out.Weights = []int64{}
	for i := range rows.N {
		weight, excess := rows.Weight(i), &net.weights[net.at[string(net.encode(rows, i))]]
		cut := max(min(weight, *excess), 0) + min(max(weight, *excess), 0)
		if *excess -= cut; weight != cut {
			out.AppendRow(rows, i, weight-cut)
		}
	}
	return out
}

// unexpiredRows passes the rows of a view as of a tick to fn, except those that expired describes. Its tick applies only if byTick is set.
func (fo *Follower) unexpiredRows(ctx context.Context, view *sql.Object, tick ids.Tick, expired *internalv1.ExpiredRows, byTick bool, fn func(*record.Delta) error) error {
	p, column, limit := reading.ScanAll(view), -1, expired.GetTime()
	if byTick {
		column, limit = reading.AddArrivals(p), int64(expired.Tick)
	} else if expired.GetColumn() != "" {
		column = view.Columns.Index(expired.Column)
	}
	var kept []int32
	return fo.cfg.Gateway.QueryAt(ctx, p, tick, func(d *record.Delta) error {
		if column < 0 {
			return fn(d)
		}
		kept = kept[:0]
		for i := range d.N {
			if d.Cols[column].Null(i) || d.Cols[column].Ints[i] > limit {
				kept = append(kept, int32(i))
			}
		}
		return fn((&record.Delta{N: d.N, Weights: d.Weights, Cols: d.Cols[:len(view.Columns)]}).Gathered(kept))
	})
}

// changesBetween returns the net change of a view in the ticks (after, upto].
func (fo *Follower) changesBetween(ctx context.Context, view *sql.Object, after, upto ids.Tick) (*record.Delta, error) {
	sum := &changeSum{net: newNetChange(view.Columns), upto: upto, limit: fo.cfg.QueryMemoryBytes}
	if err := fo.subscribeOnce(ctx, view, 0, &wholeTicks{to: sum, done: after}); !errors.Is(err, errSumComplete) {
		return nil, err
	}
	return sum.net.delta(), nil
}

var errSumComplete = errors.New("the last tick has been added")

// changeSum is a subscriber that adds up the changes until a tick, within limit bytes.
type changeSum struct {
	net   *netChange
	upto  ids.Tick
	limit int64
}

func (s *changeSum) Change(tick ids.Tick, rows *record.Delta, _ bool) error {
	if tick > s.upto {
		return errSumComplete
	}
	if s.net.addAll(rows); s.net.bytes > s.limit {
		return differenceTooLarge(s.limit)
	}
	return nil
}

func (s *changeSum) Progress(tick ids.Tick) error {
	if tick >= s.upto {
		return errSumComplete
	}
	return nil
}
