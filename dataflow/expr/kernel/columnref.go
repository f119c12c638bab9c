package kernel

import (
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/record"
)

// ColumnRef is an Expression that returns a column of the input without copying it. A NUMERIC column may arrive as coefficients. It is then
// converted to text, unless PassCoefficients has been called, so that no other expression has to know about them.
type ColumnRef struct {
	col            int
	typ            record.Type
	inCoefficients bool
	text           *record.Column // nil until it is needed
}

// NewColumnRef returns the reference to a column of type t.
func NewColumnRef(col int, t record.Type) *ColumnRef { return &ColumnRef{col: col, typ: t} }

// Typ implements Expression.
func (c *ColumnRef) Typ() record.Type { return c.typ }

// Eval implements Expression.
func (c *ColumnRef) Eval(in *record.Delta) Vector {
	values := &in.Cols[c.col]
	if c.typ == record.Numeric && values.Type == record.BigInt && !c.inCoefficients {
		if c.text == nil {
			c.text = new(record.Column)
		}
		number.FromCoefficients(values, c.text)
		values = c.text
	}
	return Vector{Col: values, Mask: -1}
}

// Safe implements Expression.
func (c *ColumnRef) Safe() bool { return true }

// Columns implements Expression.
func (c *ColumnRef) Columns(fn func(int)) { fn(c.col) }

// Trim implements Expression. The text of a chunk's coefficients is small.
func (c *ColumnRef) Trim() {}
