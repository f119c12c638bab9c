package subscribe

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// A view may be replaced by another one, which has its name from some tick on. Who follows it goes on with that one.

// ReasonColumnsChanged says that the view that has the name now has other columns.
const ReasonColumnsChanged = "COLUMNS_CHANGED"

// replaced tells whether a subscription that ended with err has to look for the view's successor.
func (fo *Follower) replaced(view *sql.Object, err error) bool {
	d := fo.catalog().Views[ids.StreamID(view.ID)]
	return reading.IsReplaced(err) || d == nil || d.ReplacedBy != 0
}

// successor returns the view with which a reader of a replaced view continues, or nil if the view was not replaced. Unless everyVersion is
// set, it skips the versions that the reader does not need.
func (fo *Follower) successor(ctx context.Context, view *sql.Object, everyVersion bool) (*sql.Object, error) {
	find := func(c *catalogcache.Snapshot) *sql.Object {
		newest := c.Newest(view.ID)
		// A reader must pass through every version whose rows expire, because no later version has them. The same applies to an append-only
		// version, because the target of a sink recognizes a repeated row only by its tick.
		for d := c.Views[ids.StreamID(view.ID)]; d.GetReplacedBy() != 0; {
			next := c.Objects[ids.StreamID(d.ReplacedBy)]
			if d = c.Views[ids.StreamID(d.ReplacedBy)]; next != nil && (everyVersion || next.Plan.Retention > 0 || d.GetExpired() != nil || next.Plan.IsAppendOnly()) {
				return next
			}
		}
		switch o := c.Objects[ids.StreamID(newest)]; {
		case o == nil: // the replaced view has left the catalog
			return c.ByName[view.Name]
		case newest != view.ID:
			return o
		}
		return nil
	}
	if o := find(fo.catalog()); o != nil {
		return o, nil
	}
	if err := fo.cfg.Catalog.Sync(ctx); err != nil {
		return nil, err
	}
	return find(fo.catalog()), nil
}

// NamedAt returns the view that had the name of view at a tick: view itself, or one of its predecessors. It fails if that view is gone or unknown.
func (fo *Follower) NamedAt(ctx context.Context, view *sql.Object, tick ids.Tick) (*sql.Object, error) {
	c := fo.catalog()
	for d := c.Views[ids.StreamID(view.ID)]; d != nil; {
		old := c.Predecessor(d.Id)
		first, err := fo.cfg.Catalog.NamedSince(ctx, d, old)
		if err != nil || tick >= first {
			return view, err
		}
		if last, _ := fo.cfg.Catalog.LastReadable(ids.StreamID(old.GetId())); tick > last {
			return nil, reading.NotRetained(reading.Input{Name: view.Name, AsOf: tick}, first)
		}
		d, view = old, c.Objects[ids.StreamID(old.Id)]
	}
	return view, nil
}

// moveOn moves a subscriber from a replaced view to its successor. It sends the difference between their rows as one change, at the tick of the swap.
// ended is the error that ended the subscription to the replaced view. moveOn returns it if the subscriber must first resume that subscription.
func (fo *Follower) moveOn(ctx context.Context, from, to *sql.Object, out *wholeTicks, ended error) error {
	from, to = asReceived(from, out.omits), asReceived(to, out.omits)
	if out.selects && extends(from.Columns, out.columns) && extends(to.Columns, out.columns) {
		from, to = new(*from), new(*to)
		from.Columns, to.Columns = out.columns, out.columns
	}
	if !extends(to.Columns, from.Columns) || len(to.Columns) != len(out.columns) && !out.widens {
		return columnsChanged(from.Name)
	}
	wait, cancel := retry.WithinDeadline(ctx, fo.cfg.StatementTimeout)
	defer cancel()
	first, err := fo.cfg.Catalog.AgreedSwapTick(wait, ids.StreamID(to.ID))
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "the replacement of view %q has not taken effect yet", to.Name)
	}
	// A node that missed a tick, or a broken connection, ends the subscription early. The remaining changes would then get the tick of the swap,
	// and a sink that repeats them would send them under other IDs.
	if resumable(ended) && out.done < ids.Tick(fo.catalog().Views[ids.StreamID(from.ID)].GetLastTick()) {
		return ended
	}
	tick := max(first, out.done+1)
	rows, err := fo.swapDifference(ctx, from, to, out.done, tick)
	if err != nil {
		return err
	}
	if err := out.to.Change(tick, rows, true); err != nil {
		return err
	}
	out.done, out.told = tick, time.Now()
	return nil
}

func columnsChanged(relation string) error {
	return fault.SQL(fault.Conflict, "0A000", "%q now has other columns; subscribe again", relation).WithReason(ReasonColumnsChanged)
}

// extends tells whether columns are those of before, with more behind them or none.
func extends(columns, before record.Schema) bool {
	return len(columns) >= len(before) && slices.EqualFunc(columns[:len(before)], before, func(a, b record.Field) bool { return a.Name == b.Name && a.Type == b.Type })
}

// widened returns rows from before some columns were added behind the others: NULL is in these.
func widened(columns record.Schema, rows *record.Delta) *record.Delta {
	if len(rows.Cols) >= len(columns) {
		return rows
	}
	out := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: slices.Clone(rows.Cols)}
	for _, f := range columns[len(rows.Cols):] {
		c := record.NewColumn(f.Type, rows.N)
		for range rows.N {
			c.AppendNull()
		}
		out.Cols = append(out.Cols, c)
	}
	return out
}
