package kernel

import "github.com/millrace/millrace/record"

// The functions below make kernels from functions of one row. T is one of the types that values of a column have.

// GetBool is the Getter for booleans.
func GetBool(c *record.Column, i int) bool { return c.Bools[i] }

// GetInt is the Getter for integers, dates and times.
func GetInt(c *record.Column, i int) int64 { return c.Ints[i] }

// GetFloat is the Getter for doubles.
func GetFloat(c *record.Column, i int) float64 { return c.Floats[i] }

// GetInterval is the Getter for intervals.
func GetInterval(c *record.Column, i int) record.Interval { return c.Intervals[i] }

// GetBytes is the Getter for variable-length types.
func GetBytes(c *record.Column, i int) []byte { return c.At(i) }

// SetBool is the Setter for booleans.
func SetBool(c *record.Column, i int, v bool) { c.Bools[i] = v }

// SetInt is the Setter for integers, dates and times.
func SetInt(c *record.Column, i int, v int64) { c.Ints[i] = v }

// SetFloat is the Setter for doubles.
func SetFloat(c *record.Column, i int, v float64) { c.Floats[i] = v }

// SetInterval is the Setter for intervals.
func SetInterval(c *record.Column, i int, v record.Interval) { c.Intervals[i] = v }

// Getter reads one value of a column.
type Getter[T any] func(*record.Column, int) T

// Setter overwrites one value of a column.
type Setter[T any] func(*record.Column, int, T)

// Unary implements a function of one argument with a fixed-width result, by calling f for each row that is not NULL.
func Unary[A, R any](get Getter[A], set Setter[R], f func(A) (R, error)) Impl {
	return Impl{New: func() Func { return unaryKernel(get, set, f) }}
}

// Pure is like Unary for a cheap function that cannot fail.
func Pure[A, R any](get Getter[A], set Setter[R], f func(A) R) Impl {
	k := unaryKernel(get, set, func(a A) (R, error) { return f(a), nil })
	return Impl{New: func() Func { return k }, Safe: true}
}

func unaryKernel[A, R any](get Getter[A], set Setter[R], f func(A) (R, error)) Func {
	return func(c *Call) {
		a := c.Args[0]
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if v, err := f(get(a.Col, i&a.Mask)); err != nil {
				c.Fail(i, err)
			} else {
				set(&c.Out, i, v)
			}
		}
	}
}

// Binary is like Unary for two arguments.
func Binary[A, B, R any](ga Getter[A], gb Getter[B], set Setter[R], f func(A, B) (R, error)) Impl {
	return Impl{New: func() Func { return BinaryFunc(ga, gb, set, f) }}
}

// BinaryFunc returns the kernel of Binary, for functions that keep state for each call.
func BinaryFunc[A, B, R any](ga Getter[A], gb Getter[B], set Setter[R], f func(A, B) (R, error)) Func {
	return func(c *Call) {
		a, b := c.Args[0], c.Args[1]
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if v, err := f(ga(a.Col, i&a.Mask), gb(b.Col, i&b.Mask)); err != nil {
				c.Fail(i, err)
			} else {
				set(&c.Out, i, v)
			}
		}
	}
}

// Ternary is like Unary for three arguments.
func Ternary[A, B, C, R any](ga Getter[A], gb Getter[B], gc Getter[C], set Setter[R], f func(A, B, C) (R, error)) Impl {
	k := func(c *Call) {
		a, b, d := c.Args[0], c.Args[1], c.Args[2]
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			if v, err := f(ga(a.Col, i&a.Mask), gb(b.Col, i&b.Mask), gc(d.Col, i&d.Mask)); err != nil {
				c.Fail(i, err)
			} else {
				set(&c.Out, i, v)
			}
		}
	}
	return Impl{New: func() Func { return k }}
}

// EachBytes returns a kernel with a variable-length result. For each row i that is not NULL, f appends the result to dst.
func EachBytes(f func(c *Call, dst []byte, i int) ([]byte, error)) Func {
	return func(c *Call) {
		for i := range c.N {
			if c.Null(i) || c.errs.full {
				c.Out.Offsets[i+1] = int32(len(c.Out.Bytes))
				continue
			}
			mark := len(c.Out.Bytes)
			if len(c.Args) > 3 && !c.errs.Building(c.argumentBytes(i)) { // concat can repeat one large value a hundred times
				c.EndBytes(i, mark, c.Out.Bytes, ErrResultSize)
				continue
			}
			b, err := f(c, c.Out.Bytes, i)
			c.EndBytes(i, mark, b, err)
		}
	}
}

// argumentBytes returns the size of the variable-length arguments of row i.
func (c *Call) argumentBytes(i int) (n int) {
	for _, a := range c.Args {
		if at := i & a.Mask; len(a.Col.Offsets) > at+1 {
			n += int(a.Col.Offsets[at+1] - a.Col.Offsets[at])
		}
	}
	return n
}

// UnaryBytes implements a function of one argument that appends its variable-length result to dst.
func UnaryBytes[A any](get Getter[A], f func(dst []byte, a A) ([]byte, error)) Impl {
	k := EachBytes(func(c *Call, dst []byte, i int) ([]byte, error) {
		a := c.Args[0]
		return f(dst, get(a.Col, i&a.Mask))
	})
	return Impl{New: func() Func { return k }}
}

// BinaryBytes is like UnaryBytes for two arguments.
func BinaryBytes[A, B any](ga Getter[A], gb Getter[B], f func(dst []byte, a A, b B) ([]byte, error)) Impl {
	k := EachBytes(func(c *Call, dst []byte, i int) ([]byte, error) {
		a, b := c.Args[0], c.Args[1]
		return f(dst, ga(a.Col, i&a.Mask), gb(b.Col, i&b.Mask))
	})
	return Impl{New: func() Func { return k }}
}

// TernaryBytes is like UnaryBytes for three arguments.
func TernaryBytes[A, B, C any](
	ga Getter[A], gb Getter[B], gc Getter[C], f func(dst []byte, a A, b B, c C) ([]byte, error),
) Impl {
	k := EachBytes(func(c *Call, dst []byte, i int) ([]byte, error) {
		a, b, d := c.Args[0], c.Args[1], c.Args[2]
		return f(dst, ga(a.Col, i&a.Mask), gb(b.Col, i&b.Mask), gc(d.Col, i&d.Mask))
	})
	return Impl{New: func() Func { return k }}
}

// NullIfInfinite wraps im so that it returns NULL where argument k is an infinite time.
func NullIfInfinite(k int, im Impl) Impl {
	return Impl{New: func() Func {
		of := im.New()
		return func(c *Call) {
			for i := range c.N {
				if !c.Null(i) && record.IsInfinite(IntArg(c, k, i)) {
					c.SetNull(i)
				}
			}
			of(c)
		}
	}}
}

// Stateless implements a function by a kernel that is safe (see Impl.Safe) and keeps no state.
func Stateless(k Func) Impl {
	return Impl{Safe: true, New: func() Func { return k }}
}
