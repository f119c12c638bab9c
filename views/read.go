package views

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// readRows is how many rows a read hands over at a time.
const readRows = 1024

// errOutside is the error of find for a partition beyond the view's width. Such a partition has no rows.
var errOutside = fault.New(fault.Invalid, "the view does not occupy the partition")

// running returns a view, unless it is unknown, is paused, or has failed on this node.
func (inv *inventory) running(id ids.StreamID) (*view, error) {
	if inv.views == nil {
		return nil, fault.New(fault.Unavailable, "this node is starting or stopping; retry")
	}
	v := inv.views[id]
	if v == nil {
		return nil, fault.SQL(fault.NotFound, "42P01", "view %d does not exist on this node", id)
	}
	return v, v.failure()
}

// find returns the target of a view's partition, or why there is none.
func (rt *Runtime) find(id ids.StreamID, p ids.PartitionID) (*target, error) {
	inv := rt.all.Load()
	v, err := inv.running(id)
	if err != nil {
		return nil, err
	}
	if !v.Occupies(p) {
		return nil, errOutside
	}
	for _, l := range rt.recovery.heldOf(id) {
		if l.p == p {
			return nil, l.err()
		}
	}
	t := inv.target(targetKey{id, v.Last().Index, p})
	if t == nil || t.group == nil {
		return nil, fault.New(fault.NotPrimary, "partition %d of view %q is served by another node; retry", p, v.Name)
	}
	return t, nil
}

// findAll returns a view, and its targets in those of the partitions that it occupies.
func (rt *Runtime) findAll(id ids.StreamID, parts []ids.PartitionID) (*view, []*target, error) {
	v, err := rt.all.Load().running(id)
	if err == nil && len(v.Uses) > 0 {
		err = rt.lostInputOf(v)
	}
	if err != nil {
		return nil, nil, err
	}
	out := make([]*target, 0, min(len(parts), v.Partitions))
	for _, p := range parts {
		if !v.Occupies(p) {
			continue
		}
		t, err := rt.find(id, p)
		if err != nil {
			return nil, nil, err
		}
		out = append(out, t)
	}
	return v, out, nil
}

// BeginRead waits until the view has done at least minTick, and its history, in each of the partitions that it occupies, and returns for
// each of these the tick that it has done. Any tick from the view's created_tick on up to that can be read as long as it is
// retained.
//
// Errors: NotFound for an unknown view; NotPrimary when a partition isn't, or no longer, served here; Conflict with
// reason VIEW_FAILED; Unavailable with reason LOG_TRUNCATED while a partition waits for its state, Conflict when nobody has it;
// Canceled and Deadline by ctx.
func (rt *Runtime) BeginRead(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error) {
	if len(parts) == 0 {
		return nil, nil
	}
	v, targets, err := rt.findAll(view, parts)
	if err != nil {
		return nil, err
	}
	defer rt.watch(v)() // also without targets, because this node may have its sources
	if err := rt.waitsForLog(v); err != nil || len(targets) == 0 {
		return nil, err
	}
	if rt.hasSubTicks(v) {
		tick, err := awaitWhole(ctx, targets, max(minTick, v.Created))
		if err != nil {
			return nil, err
		}
		return slices.Repeat([]ids.Tick{tick}, len(targets)), nil
	}
	if _, err := awaitAll(ctx, targets, max(minTick, v.Created)); err != nil {
		return nil, err
	}
	out := make([]ids.Tick, len(targets))
	for i, t := range targets {
		out[i] = t.done()
	}
	return out, nil
}

// Unchanged reports whether no row of the view has changed in the partitions after a tick, as far as they have got. Retention removes rows without a
// delta, so a view with retention always counts as changed.
func (rt *Runtime) Unchanged(view ids.StreamID, parts []ids.PartitionID, since ids.Tick) bool {
	_, targets, err := rt.findAll(view, parts)
	return err == nil && !slices.ContainsFunc(targets, func(t *target) bool { return t.view.Plan.Retention > 0 || ids.Tick(t.lastOut.Load()) > since })
}

// Oldest returns the oldest tick as of which the view can be read in all of the partitions, which must be here.
func (rt *Runtime) Oldest(ctx context.Context, view ids.StreamID, parts []ids.PartitionID) (ids.Tick, error) {
	_, targets, err := rt.findAll(view, parts)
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

// Order returns the columns of a view by whose values all rows of a partition come when they are read, NULL last; nil: they come in no order. named is
// those of its key, of which a read's prefix fixes the first ones.
func (rt *Runtime) Order(view ids.StreamID) (by, named []int) {
	if v := rt.all.Load().views[view]; v != nil {
		return v.Codec.Order(), v.Codec.Named()
	}
	return nil, nil
}

// Appended tells whether a view's rows only come, and have no key: they are read in the order in which they were stored.
func (rt *Runtime) Appended(view ids.StreamID) bool {
	v := rt.all.Load().views[view]
	return v != nil && v.Codec.Appended()
}

// ReadScan is Read for a scan, whose key prefix or index says which rows are wanted at least. backwards: rows that come in an order (see Order) come
// the other way round. skipped is as in store.Keys.
func (rt *Runtime) ReadScan(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, scan *plan.Scan, backwards bool, skipped []bool, fn func(*record.Delta) error) error {
	if scan.Arrivals {
		return rt.readArrivals(ctx, view, p, tick, fn)
	}
	if t, err := rt.find(view, p); err == nil && scan.Index != nil && tick >= t.view.Created {
		if _, err := t.await(ctx, tick); err != nil {
			return err
		}
		if len(scan.Index.Among) > 0 && t.view.Keyed() {
			at, err := t.asOf(ctx, tick, scan.Index)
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
	if t, err := rt.find(view, p); err == nil && len(scan.Keys) > 0 && tick >= t.view.Created && t.view.Keyed() {
		if _, err := t.await(ctx, tick); err != nil {
			return err
		}
		return t.readPoints(ctx, tick, scan.Keys, fn)
	}
	return rt.read(ctx, view, p, tick, keyRange{scan.KeyPrefix, scan.KeyLow, scan.KeyHigh, backwards, scan.Keys, skipped}, fn)
}

// Read hands the view's rows in a partition, exactly as of a tick, to fn, in batches of all the plan's output columns;
// Weights is nil when all are 1. prefix, if any, is values of the leading key columns: only rows with these are read.
// fn must not keep the delta. It waits for the tick.
//
// Where this node isn't the partition's primary, it reads what was shipped here, if that is the view at the tick.
//
// Errors: as BeginRead; NotFound with reason TICK_NOT_RETAINED when the tick lies too far back; those of fn.
func (rt *Runtime) Read(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, prefix []record.Value, fn func(*record.Delta) error) error {
	return rt.read(ctx, view, p, tick, keyRange{prefix: prefix}, fn)
}

// keyRange says which rows are wanted at least: those with values of the leading key columns, and the next one within bounds, if any.
type keyRange struct {
	prefix    []record.Value
	low, high *record.Value
	backwards bool
	points    []plan.KeyRead // if not empty, the rows with these keys suffice
	skipped   []bool
}

func (rt *Runtime) read(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, rows keyRange, fn func(*record.Delta) error) error {
	t, err := rt.find(view, p)
	if err == errOutside {
		return nil
	}
	if fault.KindOf(err) == fault.NotPrimary {
		return rt.readShipped(ctx, view, p, tick, rows, fn, err)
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
	if _, err := t.await(ctx, max(tick, t.view.Created)); err != nil {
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
	return t.scan(ctx, tick, key, fn)
}

// pointsAtOnce is how many rows readPoints looks for while it keeps the target from closing a tick.
const pointsAtOnce = 256

// readPoints reads the rows with the keys that are said to be in this partition.
func (t *target) readPoints(ctx context.Context, tick ids.Tick, all []plan.KeyRead, fn func(*record.Delta) error) error {
	var keys [][]byte
	for _, k := range all {
		if ids.PartitionID(k.Partition) != t.p || !t.view.HasKey(len(k.Key)) {
			continue
		}
		key, err := t.plan.Codec.Key(k.Key)
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	for chunk := range slices.Chunk(keys, pointsAtOnce) {
		if err := ctx.Err(); err != nil {
			return fault.Wrap(kindOfContext(ctx), err, "read of view %q", t.view.Name)
		}
		rows, err := t.points(ctx, tick, chunk)
		if err != nil {
			return err
		}
		if rows.N > 0 {
			if err := fn(rows); err != nil {
				return err
			}
		}
	}
	return nil
}

// points returns the rows with some keys, as of a tick.
func (t *target) points(ctx context.Context, tick ids.Tick, keys [][]byte) (*record.Delta, error) {
	if err := t.lockToRead(ctx); err != nil {
		return nil, err
	}
	err := t.gone()
	var found *store.Points
	if err == nil {
		found, err = t.data.Points(tick, keys)
	}
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rows, _, err := found.Rows()
	return rows, err
}

// gone tells whether the target was closed meanwhile. Called with mu held.
func (t *target) gone() error {
	if t.closed {
		return fault.New(fault.NotPrimary, "partition %d of view %q has moved; retry", t.p, t.view.Name)
	}
	return nil
}

// scan hands over all rows with some keys.
func (t *target) scan(ctx context.Context, tick ids.Tick, keys store.Keys, fn func(*record.Delta) error) error {
	s, err := t.open(ctx, tick, keys, nil)
	if err != nil {
		return err
	}
	return drain(ctx, s, fn)
}

// open begins to read the rows as of a tick, of an index's range if read isn't nil; nil: the index isn't complete here.
func (t *target) open(ctx context.Context, tick ids.Tick, keys store.Keys, read *plan.IndexRead) (*store.Scan, error) {
	at, err := t.asOf(ctx, tick, read)
	if at == nil || err != nil {
		return nil, err
	}
	return at.Scan(keys) // without mu: it may have many changes to take back
}

func (t *target) asOf(ctx context.Context, tick ids.Tick, read *plan.IndexRead) (*store.AsOf, error) {
	if err := t.lockToRead(ctx); err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if read != nil && (t.closed || !t.data.HasIndex(read.ID)) {
		return nil, nil
	}
	if err := t.gone(); err != nil {
		return nil, err
	}
	if t.data.RowsDirty() { // a snapshot has only what is stored
		if err := t.flush(); err != nil {
			return nil, err
		}
		if t.data.RowsDirty() {
			return nil, fault.New(fault.Unavailable, "view %q cannot be read in partition %d until its pending state is stored; retry",
				t.view.Name, t.p)
		}
	}
	return t.data.AsOf(tick, read)
}

// slowReader is how long a reader takes with some rows before the next ones wait for him without an iterator.
const slowReader = 20 * time.Millisecond

// drain hands all rows of a scan to fn and closes it.
func drain(ctx context.Context, s *store.Scan, fn func(*record.Delta) error) error {
	for {
		d, err := s.Next(readRows)
		if err == nil && d != nil {
			if err = ctx.Err(); err != nil {
				err = fault.Wrap(kindOfContext(ctx), err, "a view read was interrupted")
			} else {
				began := time.Now()
				err = fn(d)
				s.Slow = time.Since(began) > slowReader
			}
		}
		if err != nil {
			_ = s.Close()
			return err
		}
		if d == nil {
			return s.Close()
		}
	}
}
