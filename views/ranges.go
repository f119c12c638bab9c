package views

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/store"
)

// ErrRowsChanged means that the rows changed while ReadRanges read them.
var ErrRowsChanged = fault.New(fault.Unavailable, "the rows have changed")

// HasRanges reports whether ReadRanges applies to a view in a partition, of which this node must be the primary.
func (r *Reader) HasRanges(view ids.StreamID, p ids.PartitionID) bool {
	t, err := r.find(view, p)
	return err == nil && t.plan.Codec.HasRanges()
}

// ReadRanges passes the current rows of a view's partition to fn in the order of their keys, and begins a new range whenever fn returns
// true. The partition then records which ranges change. Errors: ErrRowsChanged; as Read.
func (r *Reader) ReadRanges(ctx context.Context, view ids.StreamID, p ids.PartitionID, fn func(*record.Delta) (full bool, err error)) (*store.Ranges, error) {
	t, err := r.find(view, p)
	if err != nil {
		return nil, err
	}
	tick, err := r.await(ctx, t, t.view.Created)
	if err != nil {
		return nil, err
	}
	at, err := t.asOf(ctx, tick, nil)
	if err != nil {
		return nil, err
	}
	defer at.Close()
	ranges := at.Ranges()
	if ranges == nil {
		return nil, ErrRowsChanged
	}
	s, err := at.ScanRanges(ranges, 0, 1, nil)
	if err != nil {
		return nil, err
	}
	full := false
	err = drain(ctx, s, func(d *record.Delta) (err error) {
		if full {
			if ranges.Split(t.plan.Codec, d); !t.holds(ctx, func() bool { return t.data.Unchanged(at) }) {
				return ErrRowsChanged
			}
		}
		full, err = fn(d)
		return err
	})
	if err == nil && !t.holds(ctx, func() bool { return t.data.Track(ranges, at) }) {
		err = ErrRowsChanged
	}
	return ranges, err
}

// ReadChanged reads all rows as of a tick, in the order of their keys. It calls unchanged for each range that still has the rows of
// ReadRanges. It passes the rows of the other ranges to fn, and those of a range for which unchanged returns false. skipped is as in
// store.Keys. It returns false and reads nothing if the ranges do not apply any more. Errors: as Read.
func (r *Reader) ReadChanged(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, ranges *store.Ranges, skipped []bool,
	unchanged func(i int) (bool, error), fn func(*record.Delta) error) (bool, error) {
	t, err := r.find(view, p)
	if err != nil || tick < t.view.Created {
		return false, nil
	}
	if _, err := r.await(ctx, t, tick); err != nil {
		return false, err
	}
	at, err := t.asOf(ctx, tick, nil)
	if err != nil {
		return false, err
	}
	defer at.Close()
	var changed []bool // as of a later moment than the snapshot, which only adds ranges
	if !t.holds(ctx, func() bool { changed = t.data.Changed(ranges, tick); return changed != nil }) {
		return false, nil
	}
	if len(skipped) != len(t.plan.Codec.Schema()) {
		skipped = nil
	}
	for lo, hi := 0, 0; lo < len(changed); lo = hi {
		if hi = lo + 1; !changed[lo] {
			if done, err := unchanged(lo); err != nil {
				return true, err
			} else if done {
				continue
			}
		}
		for hi < len(changed) && changed[hi] {
			hi++
		}
		s, err := at.ScanRanges(ranges, lo, hi, skipped)
		if err == nil {
			err = drain(ctx, s, fn)
		}
		if err != nil {
			return true, err
		}
	}
	return true, nil
}
