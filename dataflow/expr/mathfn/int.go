package mathfn

import (
	"math"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
)

// intImpls is arithmetic of bigint. Overflow is looked for behind the loop: most chunks have none.
var intImpls = map[string]kernel.Impl{
	"add(bigint, bigint)": {New: func() kernel.Func { return addInts }},
	"sub(bigint, bigint)": {New: func() kernel.Func { return subInts }},
	"mul(bigint, bigint)": {New: func() kernel.Func { return mulInts }},
	"div(bigint, bigint)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, divInt),
	"mod(bigint, bigint)": kernel.Binary(kernel.GetInt, kernel.GetInt, kernel.SetInt, modInt),
	"neg(bigint)":         kernel.Unary(kernel.GetInt, kernel.SetInt, negInt),
	"abs(bigint)": kernel.Unary(kernel.GetInt, kernel.SetInt, func(a int64) (int64, error) {
		if a < 0 {
			return negInt(a)
		}
		return a, nil
	}),
	"single_row(bigint)": kernel.Unary(kernel.GetInt, kernel.SetBool, func(rows int64) (bool, error) {
		if rows > 1 {
			return false, errManyRows
		}
		return true, nil
	}),
	"bit_and(bigint, bigint)": kernel.Stateless(bitInts(func(a, b int64) int64 { return a & b })),
	"bit_or(bigint, bigint)":  kernel.Stateless(bitInts(func(a, b int64) int64 { return a | b })),
	"bit_xor(bigint, bigint)": kernel.Stateless(bitInts(func(a, b int64) int64 { return a ^ b })),
	"bit_not(bigint)":         kernel.Pure(kernel.GetInt, kernel.SetInt, func(a int64) int64 { return ^a }),
	// As the processors that PostgreSQL runs on: the count is taken modulo 64.
	"shift_left(bigint, bigint)":  kernel.Stateless(bitInts(func(a, b int64) int64 { return a << (b & 63) })),
	"shift_right(bigint, bigint)": kernel.Stateless(bitInts(func(a, b int64) int64 { return a >> (b & 63) })),
}

func bitInts(f func(a, b int64) int64) kernel.Func {
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		for i := range c.Out.Ints {
			c.Out.Ints[i] = f(a.Col.Ints[i&a.Mask], b.Col.Ints[i&b.Mask])
		}
	}
}

func addInts(c *kernel.Call) {
	a, b, out := c.Args[0], c.Args[1], c.Out.Ints
	x, y, am, bm := a.Col.Ints, b.Col.Ints, a.Mask, b.Mask
	over := int64(0)
	switch {
	case len(out) == 0:
	case am != 0 && bm == 0:
		over = addToAll(out, x, y[0])
	case am == 0 && bm != 0:
		over = addToAll(out, y, x[0])
	default:
		for i := range out {
			p, q := x[i&am], y[i&bm]
			s := p + q
			out[i] = s
			over |= (p ^ s) & (q ^ s)
		}
	}
	if over < 0 {
		failInts(c, func(i int) bool { return (x[i&am]^out[i])&(y[i&bm]^out[i]) < 0 })
	}
}

// addToAll sets out to x plus a constant. The result is negative if any sum overflowed.
func addToAll(out, x []int64, q int64) (over int64) {
	x = x[:len(out)]
	for i, p := range x {
		s := p + q
		out[i] = s
		over |= (p ^ s) & (q ^ s)
	}
	return over
}

func subInts(c *kernel.Call) {
	a, b, out := c.Args[0], c.Args[1], c.Out.Ints
	x, y, am, bm := a.Col.Ints, b.Col.Ints, a.Mask, b.Mask
	over := int64(0)
	for i := range out {
		p, q := x[i&am], y[i&bm]
		s := p - q
		out[i] = s
		over |= (p ^ q) & (p ^ s)
	}
	if over < 0 {
		failInts(c, func(i int) bool { return (x[i&am]^y[i&bm])&(x[i&am]^out[i]) < 0 })
	}
}

func mulInts(c *kernel.Call) {
	a, b, out := c.Args[0], c.Args[1], c.Out.Ints
	x, y, am, bm := a.Col.Ints, b.Col.Ints, a.Mask, b.Mask
	large := uint64(0)
	for i := range out {
		p, q := x[i&am], y[i&bm]
		out[i] = p * q
		large |= (uint64(p) + 1<<31) | (uint64(q) + 1<<31) // factors of 32 bits can't overflow
	}
	if large>>32 != 0 {
		failInts(c, func(i int) bool { _, ok := number.Mul64(x[i&am], y[i&bm]).Int64(); return !ok })
	}
}

// failInts fails the rows, not NULL, that overflowed.
func failInts(c *kernel.Call, over func(i int) bool) {
	for i := range c.N {
		if !c.Null(i) && over(i) {
			c.Fail(i, number.ErrBigintRange)
		}
	}
}

func divInt(a, b int64) (int64, error) {
	if b == 0 {
		return 0, number.ErrDivisionByZero
	}
	if b == -1 {
		return negInt(a)
	}
	return a / b, nil
}

func modInt(a, b int64) (int64, error) {
	if b == 0 {
		return 0, number.ErrDivisionByZero
	}
	return a % b, nil
}

func negInt(a int64) (int64, error) {
	if a == math.MinInt64 {
		return 0, number.ErrBigintRange
	}
	return -a, nil
}

var errManyRows = fault.SQL(fault.Invalid, "21000", "more than one row returned by a subquery used as an expression")
