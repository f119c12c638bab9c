package kernel

import "github.com/millrace/millrace/record"

// Expression is a compiled plan.Expr. It is not safe for concurrent use.
//
// A call that fails evaluates to NULL for that row, and reports the error to the fragment's Faults.
type Expression interface {
	// Typ returns the result type.
	Typ() record.Type
	// Eval evaluates the expression for all rows. The result may refer to in, and is valid until the next Eval or Trim.
	Eval(in *record.Delta) Vector
	// Safe reports whether Eval is cheap and cannot fail, so that it may run for rows that do not need it.
	Safe() bool
	// Columns calls fn for each input column that Eval reads.
	Columns(fn func(col int))
	// Trim frees unusually large buffers.
	Trim()
}

// Constant is an Expression with the same value for all rows.
type Constant struct{ col record.Column }

// NewConstant returns the constant v of type t.
func NewConstant(t record.Type, v record.Value) *Constant {
	c := &Constant{record.NewColumn(t, 1)}
	c.col.AppendValue(v)
	return c
}

// Typ implements Expression.
func (c *Constant) Typ() record.Type { return c.col.Type }

// Eval implements Expression.
func (c *Constant) Eval(*record.Delta) Vector { return Vector{Col: &c.col} }

// Safe implements Expression.
func (c *Constant) Safe() bool { return true }

// Columns implements Expression.
func (c *Constant) Columns(func(int)) {}

// Trim implements Parted.
func (c *Constant) Trim() {}

// Column returns the value as a column with one row.
func (c *Constant) Column() *record.Column { return &c.col }
