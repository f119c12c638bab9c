package spill

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/record"
)

// layout converts between the rows of an input, in which unused columns may have no values, and rows of the used columns alone. Only the
// latter can be sliced and encoded.
type layout struct {
	schema record.Schema // of the input
	used   []int
	narrow record.Schema // of the used columns
}

func newLayout(schema record.Schema, need []bool) layout {
	l := layout{schema: schema}
	for c := range schema {
		if need[c] {
			l.used, l.narrow = append(l.used, c), append(l.narrow, schema[c])
		}
	}
	return l
}

// positions returns the positions of some used columns in the narrow rows.
func (l *layout) positions(cols []int) []int {
	out := make([]int, len(cols))
	for i, c := range cols {
		out[i] = slices.Index(l.used, c)
	}
	return out
}

// widen returns narrow rows with the columns of the input, without copying them.
func (l *layout) widen(d *record.Delta) *record.Delta {
	if len(l.used) == len(l.schema) {
		return d
	}
	out := &record.Delta{N: d.N, Weights: d.Weights, Cols: make([]record.Column, len(l.schema))}
	for c := range l.schema {
		out.Cols[c].Type = l.schema[c].Type
	}
	for i, c := range l.used {
		out.Cols[c] = d.Cols[i]
	}
	return out
}

// inChunks calls fn with slices of d that have at most batch.ChunkRows rows, and about size bytes or fewer.
func inChunks(d *record.Delta, size int64, fn func(*record.Delta) error) error {
	var chunk record.Delta
	for lo := 0; lo < d.N; lo += batch.ChunkRows {
		chunk.Slice(d, lo, min(lo+batch.ChunkRows, d.N))
		if err := chunk.Pieces(int(size), fn); err != nil {
			return err
		}
	}
	return nil
}
