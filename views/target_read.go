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

// This file has the methods through which a Reader, or a source, reads a target's data under its lock.

// lockToRead locks t.mu unless ctx ends first. A tick holds the lock, and can take minutes.
func (t *target) lockToRead(ctx context.Context) error {
	if t.mu.TryLock() {
		return nil
	}
	locked := make(chan struct{})
	go func() { // ends with the tick
		t.mu.Lock()
		select {
		case locked <- struct{}{}:
		case <-ctx.Done():
			t.mu.Unlock()
		}
	}()
	select {
	case <-locked:
		return nil
	case <-ctx.Done():
		return fault.Wrap(kindOfContext(ctx), ctx.Err(), "partition %d of view %q is still processing a tick", t.p, t.view.Name)
	}
}

// gone returns an error if the target has been closed. Called with mu held.
func (t *target) gone() error {
	if t.closed {
		return fault.New(fault.NotPrimary, "partition %d of view %q has moved; retry", t.p, t.view.Name)
	}
	return nil
}

// reached reports whether the target is still running and has finished a tick.
func (t *target) reached(tick ids.Tick) bool {
	t.group.mu.Lock()
	defer t.group.mu.Unlock()
	return !t.group.ended(t) && t.group.doneOf(t) >= tick
}

// pointsAtOnce is how many keys readPoints looks up while it holds the target's lock.
const pointsAtOnce = 256

// readPoints reads the rows for those of the keys that belong to this partition.
func (t *target) readPoints(ctx context.Context, tick ids.Tick, all []plan.KeyRead, fn func(*record.Delta) error) error {
	var keys [][]byte
	var encoded []byte
	for len(all) > 0 {
		for keys, encoded = keys[:0], encoded[:0]; len(all) > 0 && len(keys) < pointsAtOnce; all = all[1:] {
			k, from := &all[0], len(encoded)
			if ids.PartitionID(k.Partition) != t.p || !t.view.HasKey(len(k.Key)) {
				continue
			}
			var err error
			if encoded, err = t.plan.Codec.AppendKey(encoded, k.Key); err != nil {
				return err
			}
			keys = append(keys, slices.Clip(encoded[from:]))
		}
		if len(keys) == 0 {
			break
		}
		if err := ctx.Err(); err != nil {
			return fault.Wrap(kindOfContext(ctx), err, "read of view %q", t.view.Name)
		}
		rows, err := t.points(ctx, tick, keys)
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
		found, err = t.data.Points(tick, keys, t.readsMayCache())
		t.measureCache()
	}
	t.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rows, _, err := found.Rows()
	return rows, err
}

// readsMayCache reports whether a read may add rows to the cache. Reads fill only half of it, so that they never displace state that ticks need.
func (t *target) readsMayCache() bool { return t.rt.usage.total.Load() < t.rt.cfg.CacheBytes/2 }

// measureCache accounts for the rows that a read has added to the cache. Called with mu held.
func (t *target) measureCache() {
	if t.data.Memory() != t.usage.total {
		t.usage.measure(t.data)
	}
}

// rowAndUnlock reads a row into buffer, unless that is nil. The caller holds mu.
func (t *target) rowAndUnlock(tick ids.Tick, key []byte, buffer *record.Delta) (Row, error) {
	if buffer == nil {
		buffer = &record.Delta{}
	}
	var found store.Points
	err := t.gone()
	if err == nil {
		found, err = t.data.Point(tick, key, buffer, t.readsMayCache())
		t.measureCache()
	}
	if t.mu.Unlock(); err != nil {
		return Row{}, err
	}
	values, current, err := found.Rows()
	if err != nil || values.N == 0 {
		values = nil
	}
	return Row{values, current}, err
}

// scan passes the rows with some keys, as of a tick, to fn.
func (t *target) scan(ctx context.Context, tick ids.Tick, keys store.Keys, fn func(*record.Delta) error) error {
	s, err := t.open(ctx, tick, keys, nil)
	if err != nil {
		return err
	}
	return drain(ctx, s, fn)
}

// readAll is scan for all keys. A partition with few rows keeps them in memory for the next call; see store.SmallRows.
func (t *target) readAll(ctx context.Context, tick ids.Tick, keys store.Keys, fn func(*record.Delta) error) error {
	rows, small, err := t.smallRows(ctx, tick)
	switch {
	case err != nil || rows != nil && rows.N == 0:
		return err
	case rows != nil:
		rows = rows.Clone()
		if !slices.ContainsFunc(rows.Weights, func(w int64) bool { return w != 1 }) {
			rows.Weights = nil
		}
		return fn(rows)
	case small == nil:
		return t.scan(ctx, tick, keys, fn)
	}
	err = t.scan(ctx, tick, store.Keys{}, func(d *record.Delta) error {
		small.Add(d)
		return fn(d)
	})
	if err != nil || !t.mu.TryLock() { // the result is complete, and must not wait for a tick
		return err
	}
	defer t.mu.Unlock()
	if !t.closed {
		t.data.KeepSmallRows(small)
		t.measureCache()
	}
	return nil
}

// smallRows returns the rows that the partition keeps in memory. Without those, it returns a collection for them if they may be kept.
func (t *target) smallRows(ctx context.Context, tick ids.Tick) (*record.Delta, *store.SmallRows, error) {
	if err := t.lockToRead(ctx); err != nil {
		return nil, nil, err
	}
	defer t.mu.Unlock()
	if err := t.gone(); err != nil {
		return nil, nil, err
	}
	rows := t.data.SmallAsOf(tick, t.lastChange())
	if t.measureCache(); rows != nil || !t.readsMayCache() {
		return rows, nil, nil
	}
	return nil, t.data.NewSmallRows(tick), nil
}

// open starts a scan of the rows as of a tick, or of an index range if read is not nil. It returns nil if that index is not complete here.
func (t *target) open(ctx context.Context, tick ids.Tick, keys store.Keys, read *plan.IndexRead) (*store.Scan, error) {
	at, err := t.asOf(ctx, tick, &keys, read)
	if at == nil || err != nil {
		return nil, err
	}
	return at.Scan(keys) // without mu: it may have many changes to undo
}

// asOf prepares a read at a tick. keys, if not nil, are all that the caller will scan.
func (t *target) asOf(ctx context.Context, tick ids.Tick, keys *store.Keys, read *plan.IndexRead) (*store.AsOf, error) {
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
	if keys != nil && read == nil && t.data.RowsDirty() {
		if at, err := t.data.UnstoredAsOf(tick, *keys); at != nil || err != nil {
			return at, err
		}
	}
	if err := t.storeRows(); err != nil {
		return nil, err
	}
	return t.data.AsOf(tick, read)
}

// storeRows flushes the target if rows are only in memory, because a snapshot has only what is stored. Called with mu held.
func (t *target) storeRows() error {
	if !t.data.RowsDirty() {
		return nil
	}
	if err := t.flush(); err != nil {
		return err
	}
	if t.data.RowsDirty() {
		return fault.New(fault.Unavailable, "view %q cannot be read in partition %d until its pending state is stored; retry", t.view.Name, t.p)
	}
	return nil
}

func (t *target) changes(ctx context.Context, after, upto ids.Tick, maxBytes int) ([]store.TickDelta, bool, error) {
	if err := t.lockToRead(ctx); err != nil {
		return nil, false, err
	}
	defer t.mu.Unlock()
	if err := t.gone(); err != nil {
		return nil, false, err
	}
	return t.data.Between(after, upto, maxBytes)
}
