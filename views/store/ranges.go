package store

import (
	"bytes"
	"slices"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Ranges divides a partition's rows by key, and records which ranges have changed since a tick. A reader that has kept a copy of the
// rows needs to read only those. A partition tracks one Ranges at a time, in memory.
type Ranges struct {
	tick   ids.Tick
	starts [][]byte // the first stored key of each range but the first

	// Only the partition uses these.
	changed []bool
	version uint64 // rowStore.changed, unless the rows have changed in a way that was not recorded
}

// HasRanges reports whether the rows can be divided into Ranges: each is stored under its key.
func (c *Codec) HasRanges() bool {
	return c.layout == keyed && c.ranked == nil && c.grouped == nil && c.retention == 0
}

// Ranges returns a single range of all rows, or nil if they have changed since the tick.
func (a *AsOf) Ranges() *Ranges {
	if len(a.later) > 0 {
		return nil
	}
	return &Ranges{tick: a.tick, version: a.version}
}

// Split begins a new range at the first of some rows, which are above all earlier ones.
func (r *Ranges) Split(c *Codec, rows *record.Delta) {
	r.starts = append(r.starts, c.appendKey(nil, rows, 0))
}

// Unchanged reports whether the rows are as they were when a was made.
func (p *Partition) Unchanged(a *AsOf) bool { return a.rows == p.rows && a.version == p.rows.changed }

// Track begins to record the changes to the ranges of some rows. It returns false if there have been some already.
func (p *Partition) Track(r *Ranges, of *AsOf) bool {
	if !p.Unchanged(of) {
		return false
	}
	r.changed, p.rows.ranges = make([]bool, len(r.starts)+1), r
	return true
}

// Changed reports for each range whether its rows may be different as of a tick. It returns nil if that is unknown.
func (p *Partition) Changed(r *Ranges, tick ids.Tick) []bool {
	if p.rows.ranges != r || r.version != p.rows.changed || tick < r.tick {
		return nil
	}
	return slices.Clone(r.changed)
}

// noteRanges records a delta that has just been counted in r.changed.
func (r *rowStore) noteRanges(d *record.Delta) {
	t := r.ranges
	if t.version++; t.version != r.changed || !slices.Contains(t.changed, false) {
		r.ranges = nil
		return
	}
	for i := range d.N {
		r.keyB = r.codec.appendKey(r.keyB[:0], d, i)
		t.changed[sort.Search(len(t.starts), func(k int) bool { return bytes.Compare(t.starts[k], r.keyB) > 0 })] = true
	}
}

// ScanRanges is Scan for the ranges from the lo-th up to the hi-th. It may be called repeatedly, and must be followed by Close.
func (a *AsOf) ScanRanges(r *Ranges, lo, hi int, skipped []bool) (*Scan, error) {
	keys, shared := Keys{Skipped: skipped, exact: true}, *a
	if lo > 0 {
		keys.from = r.starts[lo-1]
	}
	if hi <= len(r.starts) {
		keys.below = r.starts[hi-1]
	}
	shared.done = nil
	return shared.Scan(keys)
}

// Close takes the place of Scan.
func (a *AsOf) Close() { a.done() }
