package probe

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
)

// keysAtOnce is the number of keys that one call of Partition.Points looks up.
const keysAtOnce = 256

// Request asks one partition of a table or view for the rows with some keys.
type Request struct {
	View      *graph.View
	Partition ids.PartitionID
	Tick      ids.Tick
	Keys      [][]byte // distinct, in their ordered encoding
	Index     []int    // the columns of Keys, if those are not the relation's key
	Columns   []int
}

// Partition is a running partition of a table or view. Its errors have store.ReasonNotRetained if a tick is too old.
type Partition interface {
	// ChangesAfter passes a bounded part of the output deltas after a tick to fn, and reports whether those are all.
	ChangesAfter(ctx context.Context, tick ids.Tick, fn func(ids.Tick, *record.Delta) error) (all bool, err error)
	// Points returns the rows with some keys, which encode all columns of the plan's key, as of a recent tick.
	Points(ctx context.Context, tick ids.Tick, keys [][]byte) (*record.Delta, error)
	// Among passes the rows as of a recent tick to fn whose columns, which lead an index, have one of some values.
	Among(ctx context.Context, tick ids.Tick, columns []int, values [][]byte, fn func(*record.Delta) error) error
}

// Read passes the requested rows to fn, which must not keep them. The partition must have reached the tick, and may advance meanwhile. However far
// ahead it is, each later delta is read once and no more than a part of them is in memory.
func Read(ctx context.Context, p Partition, req *Request, fn func(*record.Delta) error) error {
	slices.SortFunc(req.Keys, bytes.Compare) // neighbors share the blocks of the store
	if req.Index != nil {
		return readIndex(ctx, p, req, fn)
	}
	r := &reading{Request: req, through: req.Tick, fn: fn}
	for first := 0; first < len(req.Keys); first += keysAtOnce {
		if err := r.catchUp(ctx, p, req.Keys[first:]); err != nil {
			return err
		}
		var keys [][]byte
		for _, key := range req.Keys[first:min(first+keysAtOnce, len(req.Keys))] {
			if r.open == nil || r.open[string(key)] {
				keys = append(keys, key)
				delete(r.open, string(key))
			}
		}
		rows, err := p.Points(ctx, r.through, keys)
		if err == nil {
			err = r.emit(rows)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readIndex passes the inverse of the later changes to fn, and then the rows after those changes. Their sum is the requested rows.
func readIndex(ctx context.Context, p Partition, req *Request, fn func(*record.Delta) error) (err error) {
	var key []byte
	through := req.Tick
	for all := false; !all; {
		all, err = p.ChangesAfter(ctx, through, func(tick ids.Tick, d *record.Delta) error {
			var rows []int32
			var weights []int64
			for i := range d.N {
				key = appendKey(key[:0], d, req.Index, i)
				if _, wanted := slices.BinarySearchFunc(req.Keys, key, bytes.Compare); wanted {
					rows, weights = append(rows, int32(i)), append(weights, -d.Weight(i))
				}
			}
			if through = tick; rows == nil {
				return nil
			}
			inverse := d.Only(req.Columns).Gathered(rows)
			inverse.Weights = weights
			return fn(inverse)
		})
		if err != nil {
			return err
		}
	}
	return p.Among(ctx, through, req.Index, req.Keys, func(rows *record.Delta) error { return fn(rows.Only(req.Columns)) })
}

// reading is a Read in progress.
type reading struct {
	*Request
	fn      func(*record.Delta) error
	open    map[string]bool // the keys that have no answer yet; nil until a delta is read
	through ids.Tick        // none of them has changed up to this tick
}

// catchUp answers those of the remaining keys that have changed.
func (r *reading) catchUp(ctx context.Context, p Partition, remaining [][]byte) (err error) {
	for all := false; !all && err == nil; {
		all, err = p.ChangesAfter(ctx, r.through, func(tick ids.Tick, d *record.Delta) error {
			if r.through = tick; r.open == nil {
				r.open = make(map[string]bool, len(remaining))
				for _, key := range remaining {
					r.open[string(key)] = true
				}
			}
			return r.undo(d)
		})
	}
	return err
}

// undo answers the open keys of a delta. The first change of a key retracts its earlier row, or it had none.
func (r *reading) undo(d *record.Delta) error {
	var earlier []int32
	var key []byte
	for _, retractions := range []bool{true, false} {
		for i := range d.N {
			if d.Weight(i) < 0 != retractions {
				continue
			}
			if key = appendKey(key[:0], d, r.View.Plan.Key, i); !r.open[string(key)] {
				continue
			}
			if delete(r.open, string(key)); retractions {
				earlier = append(earlier, int32(i))
			}
		}
	}
	if len(earlier) == 0 {
		return nil
	}
	return r.emit(d.Gathered(earlier))
}

func (r *reading) emit(rows *record.Delta) error {
	if rows.N == 0 {
		return nil
	}
	rows = rows.Only(r.Columns)
	rows.Weights = nil
	return r.fn(rows)
}

func appendKey(dst []byte, rows *record.Delta, columns []int, row int) []byte {
	for _, c := range columns {
		dst = record.AppendOrdered(dst, &rows.Cols[c], row)
	}
	return dst
}
