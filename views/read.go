package views

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// readRows is how many rows a read hands over at a time.
const readRows = 1024

// Unchanged reports whether no row of the view has changed in the partitions after a tick, as far as they have got. Retention removes rows without a
// delta, so a view with retention always counts as changed.
func (r *Reader) Unchanged(view ids.StreamID, parts []ids.PartitionID, since ids.Tick) bool {
	_, targets, err := r.findAll(view, parts)
	return err == nil && !slices.ContainsFunc(targets, func(t *target) bool { return t.view.Plan.Retention > 0 || ids.Tick(t.output.last.Load()) > since })
}

// Oldest returns the oldest tick as of which the view can be read in all of the partitions, which must be here.
func (r *Reader) Oldest(ctx context.Context, view ids.StreamID, parts []ids.PartitionID) (ids.Tick, error) {
	_, targets, err := r.findAll(view, parts)
	if err != nil {
		return 0, err
	}
	var out ids.Tick
	for _, t := range targets {
		out = max(out, t.view.Created)
		if t.plan.Codec.Appended() && t.view.Plan.Retention == 0 {
			continue // its rows say when they came, and stay
		}
		if err := t.lockToRead(ctx); err != nil {
			return 0, err
		}
		out = max(out, t.data.Floor())
		t.mu.Unlock()
	}
	return out, nil
}

// Order returns the columns by which a read sorts the rows of a partition, with NULL last, or nil if the rows have no order. named lists the
// key columns, of which a read's prefix fixes the first.
func (r *Reader) Order(view ids.StreamID) (by, named []int) {
	if v := r.all.Load().views[view]; v != nil {
		return v.Codec.Order(), v.Codec.Named()
	}
	return nil, nil
}

// Appended reports whether a view is append-only and has no key. Its rows are read in the order in which they were stored.
func (r *Reader) Appended(view ids.StreamID) bool {
	v := r.all.Load().views[view]
	return v != nil && v.Codec.Appended()
}

// ReadScan is Read for a scan, whose key prefix or index selects the rows; it may return more. backwards reverses the order of the rows, if
// they have one (see Order). skipped is as in store.Keys.
func (r *Reader) ReadScan(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, scan *plan.Scan, backwards bool, skipped []bool, fn func(*record.Delta) error) error {
	if scan.Arrivals {
		return r.readArrivals(ctx, view, p, tick, fn)
	}
	if t, err := r.find(view, p); err == nil && scan.Index != nil && tick >= t.view.Created {
		if _, err := r.await(ctx, t, tick); err != nil {
			return err
		}
		if len(scan.Index.Among) > 0 && t.view.Keyed() {
			at, err := t.asOf(ctx, tick, nil, scan.Index)
			if err != nil {
				return err
			}
			if at != nil {
				return at.Among(scan.Index.Among, scan.Index.AmongColumns, readRows, fn)
			}
		}
		s, err := t.open(ctx, tick, store.Keys{}, scan.Index)
		if err != nil {
			return err
		}
		if s != nil {
			return drain(ctx, s, fn)
		}
	}
	if t, err := r.find(view, p); err == nil && len(scan.Keys) > 0 && tick >= t.view.Created && t.view.Keyed() {
		if _, err := r.await(ctx, t, tick); err != nil {
			return err
		}
		return t.readPoints(ctx, tick, scan.Keys, fn)
	}
	return r.read(ctx, view, p, tick, keyRange{scan.KeyPrefix, scan.KeyLow, scan.KeyHigh, backwards, scan.Keys, skipped}, fn)
}

// Read passes the view's rows in a partition, exactly as of a tick, to fn. It waits for the tick. The batches have all output columns of the
// plan, and Weights is nil if all weights are 1. prefix, if not empty, selects rows by their leading key columns. fn must not keep the delta.
//
// If another node is the partition's primary, Read uses the shipped state, provided that it covers the tick.
//
// Errors: as BeginRead; NotFound with reason TICK_NOT_RETAINED if the tick is too old; those of fn.
func (r *Reader) Read(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, prefix []record.Value, fn func(*record.Delta) error) error {
	return r.read(ctx, view, p, tick, keyRange{prefix: prefix}, fn)
}

// keyRange says which rows are wanted at least: those with values of the leading key columns, and the next one within bounds, if any.
type keyRange struct {
	prefix    []record.Value
	low, high *record.Value
	backwards bool
	points    []plan.KeyRead // if not empty, the rows with these keys suffice
	skipped   []bool
}

func (r *Reader) read(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, rows keyRange, fn func(*record.Delta) error) error {
	t, err := r.find(view, p)
	if err == errOutside {
		return nil
	}
	if fault.KindOf(err) == fault.NotPrimary {
		return r.readShipped(ctx, view, p, tick, rows, fn, err)
	}
	if err != nil {
		return err
	}
	key, err := t.plan.Codec.Keys(rows.prefix, rows.low, rows.high)
	if key.Backwards = rows.backwards; err != nil {
		return err
	}
	if len(rows.skipped) == len(t.plan.Codec.Schema()) {
		key.Skipped = rows.skipped
	}
	if _, err := r.await(ctx, t, max(tick, t.view.Created)); err != nil {
		return err
	}
	if tick < t.view.Created {
		return fault.New(fault.NotFound, "tick %d is earlier than the creation of view %q at tick %d", tick, t.view.Name, t.view.Created).
			WithReason(ReasonTickNotRetained)
	}
	if len(rows.prefix) > 0 && t.view.HasKey(len(rows.prefix)) {
		found, err := t.points(ctx, tick, [][]byte{key.Prefix})
		if err != nil || found.N == 0 {
			return err
		}
		return fn(found)
	}
	if key.All() {
		return t.readAll(ctx, tick, key, fn)
	}
	return t.scan(ctx, tick, key, fn)
}

// drain hands all rows of a scan to fn and closes it.
func drain(ctx context.Context, s *store.Scan, fn func(*record.Delta) error) error {
	return interrupted(ctx, s.Drain(ctx, readRows, fn))
}

// interrupted gives the bare error of ctx a kind, and returns any other error as it is.
func interrupted(ctx context.Context, err error) error {
	if err != nil && err == ctx.Err() {
		return fault.Wrap(kindOfContext(ctx), err, "a view read was interrupted")
	}
	return err
}

// readArrivals reads an append-only view on a partition's primary, with the two columns of plan.Scan.Arrivals after the view's own.
func (r *Reader) readArrivals(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, fn func(*record.Delta) error) error {
	t, err := r.find(view, p)
	if err == errOutside {
		return nil
	}
	if err != nil {
		return err
	}
	if !t.view.Codec.Appended() {
		return fault.New(fault.Internal, "view %q does not store when its rows appeared", t.view.Name)
	}
	if _, err := r.await(ctx, t, tick); err != nil {
		return err
	}
	s, err := t.open(ctx, tick, store.Keys{}, nil)
	if err != nil {
		return err
	}
	s.Stamped = true
	place := int64(p) << 40
	return drain(ctx, s, func(d *record.Delta) error {
		ticks, places := record.NewColumn(record.BigInt, d.N), record.NewColumn(record.BigInt, d.N)
		for _, at := range s.Ticks {
			ticks.AppendInt(at)
			places.AppendInt(place)
			place++
		}
		return fn(&record.Delta{N: d.N, Weights: d.Weights, Cols: append(slices.Clip(d.Cols), ticks, places)})
	})
}

// Count returns the number of a view's rows in a partition as of a tick. It waits for the tick. ok is false if the caller must read the rows
// to count them, as when another node serves the partition or the tick precedes the view. Errors: as Read.
func (r *Reader) Count(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick) (rows int64, ok bool, err error) {
	t, err := r.find(view, p)
	if err != nil || tick < t.view.Created {
		return 0, false, nil
	}
	if _, err := r.await(ctx, t, tick); err != nil {
		return 0, false, err
	}
	if err := t.lockToRead(ctx); err != nil {
		return 0, false, err
	}
	defer t.mu.Unlock()
	if err := t.gone(); err != nil {
		return 0, false, err
	}
	return t.data.CountAsOf(tick)
}

// RowsNow returns about how many rows a view has in a partition, without waiting. It returns 0 if that is unknown.
func (r *Reader) RowsNow(view ids.StreamID, p ids.PartitionID) int64 {
	t, err := r.find(view, p)
	if err != nil {
		return 0
	}
	return int64(t.figures(0).Rows)
}

// TableRows is RowsNow for the table that has a log. While the table's rows are stored more than once, it returns the lowest count.
func (r *Reader) TableRows(p ids.PartitionID, log ids.StreamID) int64 {
	var counts []int64
	for _, v := range r.all.Load().views {
		if v.Def.Table == uint64(log) && v.Occupies(p) {
			counts = append(counts, r.RowsNow(v.ID, p))
		}
	}
	if len(counts) == 0 {
		return 0
	}
	return slices.Min(counts)
}
