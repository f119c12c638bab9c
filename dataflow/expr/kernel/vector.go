package kernel

import (
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Vector is the result of an expression: one value for each row, or a scalar that applies to all rows.
type Vector struct {
	// Col holds the values.
	Col *record.Column
	// Mask is -1, or 0 for a scalar. The value for row i has index i&Mask.
	Mask int
}

// Scalar reports whether one value applies to all rows.
func (v Vector) Scalar() bool { return v.Mask == 0 }

// Null reports whether row i is NULL.
func (v Vector) Null(i int) bool { return v.Col.Null(i & v.Mask) }

// IsTrue reports whether row i is true, and not false or NULL.
func (v Vector) IsTrue(i int) bool { return !v.Null(i) && v.Col.Bools[i&v.Mask] }

// TrueRows appends the indexes of the rows that are true. v must not be a scalar.
func (v Vector) TrueRows(rows []int32) []int32 {
	c, n := v.Col, len(rows)
	rows = slices.Grow(rows, c.N)[:n+c.N]
	if c.Validity == nil {
		for i, is := range c.Bools[:c.N] {
			rows[n] = int32(i)
			n += BoolToInt(is)
		}
		return rows[:n]
	}
	for i, is := range c.Bools[:c.N] {
		rows[n] = int32(i)
		n += BoolToInt(is) & BoolToInt(c.Validity.Valid(i))
	}
	return rows[:n]
}

// BoolToInt returns 1 for true and 0 for false. It compiles without a branch, whose misprediction would dominate a tight
// loop.
func BoolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// AllValid resizes b for n values, and sets all bits.
func AllValid(b record.Bitmap, n int) record.Bitmap {
	b = buffer.Resize(b, (n+7)>>3)
	for i := range b {
		b[i] = 0xff
	}
	return b
}
