package expr

import (
	"slices"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Vector is what an expression gives: one value a row, or one that stands for all rows.
type Vector struct {
	Col  *record.Column
	mask int // row i is value i&mask: -1, or 0 for a scalar
	// scale of the numbers whose coefficients Col has: BIGINTs in place of NUMERICs (see numbersOfInts).
	scale int
}

// Scalar tells whether one value stands for all rows.
func (v Vector) Scalar() bool { return v.mask == 0 }

// Null tells whether row i's value is NULL.
func (v Vector) Null(i int) bool { return v.Col.Null(i & v.mask) }

// IsTrue tells whether a condition holds for row i; NULL isn't true.
func (v Vector) IsTrue(i int) bool { return !v.Null(i) && v.Col.Bools[i&v.mask] }

// TrueRows appends the rows for which a condition, which is no scalar, holds.
func (v Vector) TrueRows(rows []int32) []int32 {
	c, n := v.Col, len(rows)
	rows = slices.Grow(rows, c.N)[:n+c.N]
	if c.Validity == nil {
		for i, is := range c.Bools[:c.N] {
			rows[n] = int32(i)
			n += b2i(is)
		}
		return rows[:n]
	}
	for i, is := range c.Bools[:c.N] {
		rows[n] = int32(i)
		n += b2i(is) & b2i(c.Validity.Valid(i))
	}
	return rows[:n]
}

// b2i is 1 for true, and compiles to no branch. Loops over the results of a condition compute with it: a branch that goes either way
// costs ten times what they do for a row.
func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// setBits gives b the bits for n values, all set.
func setBits(b record.Bitmap, n int) record.Bitmap {
	b = buffer.Resize(b, (n+7)>>3)
	for i := range b {
		b[i] = 0xff
	}
	return b
}
