package batch

import (
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// AddWeights adds the weight of row i to sum[slots[i]]. If c is not nil, rows in which it is NULL are skipped.
func AddWeights(sum []int64, slots []int32, c *record.Column, weights []int64) {
	switch {
	case (c == nil || c.Validity == nil) && weights == nil:
		for _, s := range slots {
			sum[s]++
		}
	case c == nil || c.Validity == nil:
		for i, s := range slots {
			sum[s] += weights[i]
		}
	default:
		for i, s := range slots {
			if !c.Validity.Valid(i) {
				continue
			}
			if weights == nil {
				sum[s]++
			} else {
				sum[s] += weights[i]
			}
		}
	}
}

// AllNeeded returns a column mask that selects every column of s.
func AllNeeded(s record.Schema) []bool {
	need := make([]bool, len(s))
	buffer.Fill(need, true)
	return need
}

// AllColumns returns the indexes 0 to n-1.
func AllColumns(n int) []int {
	cols := make([]int, n)
	for c := range cols {
		cols[c] = c
	}
	return cols
}

// Identical reports whether values i and j of c are equal and have the same representation.
func Identical(c *record.Column, i, j int) bool {
	if c.Null(i) || c.Null(j) {
		return c.Null(i) == c.Null(j)
	}
	switch c.Type.Layout() {
	case record.LayoutBools:
		return c.Bools[i] == c.Bools[j]
	case record.LayoutInts:
		return c.Ints[i] == c.Ints[j]
	case record.LayoutFloats:
		return FloatBits(c.Floats[i]) == FloatBits(c.Floats[j])
	case record.LayoutIntervals:
		return c.Intervals[i] == c.Intervals[j]
	case record.LayoutBytes:
		return string(c.At(i)) == string(c.At(j))
	}
	return true
}
