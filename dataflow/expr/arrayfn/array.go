package arrayfn

import (
	"slices"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errArrayRagged = fault.SQL(fault.Invalid, "2202E", "multidimensional arrays must have array expressions with matching dimensions")
	errArrayAppend = fault.SQL(fault.Invalid, "22000", "argument must be empty or one-dimensional array")
	errArrayJoin   = fault.SQL(fault.Invalid, "2202E", "cannot concatenate incompatible arrays")
	errArraySearch = fault.SQL(fault.Unsupported, "0A000", "searching for elements in multidimensional arrays is not supported")
	errArrayRemove = fault.SQL(fault.Unsupported, "0A000", "removing elements from multidimensional arrays is not supported")
)

// arrayImpls is the functions of arrays, for each type of element.
var arrayImpls = makeArrayImpls()

func makeArrayImpls() map[string]kernel.Impl {
	m := map[string]kernel.Impl{
		"string_to_array(text, text)":       {New: func() kernel.Func { return kernel.EachBytes(stringToArray) }},
		"string_to_array(text, text, text)": {New: func() kernel.Func { return kernel.EachBytes(stringToArray) }},
	}
	for _, t := range record.Types() {
		if !t.IsArray() {
			continue
		}
		array, elem := t.String(), t.Elem().String()
		for name, f := range map[string]func(*arrayKernel) kernel.Func{
			"array(" + elem + ")":                            (*arrayKernel).construct,
			"array(" + array + ")":                           (*arrayKernel).stack,
			"array_get(" + array + ", bigint)":               (*arrayKernel).get,
			"array_slice(" + array + ", bigint, bigint)":     (*arrayKernel).slice,
			"array_set(" + array + ", " + elem + ", bigint)": (*arrayKernel).set,
			"array_append(" + array + ", " + elem + ")":      (*arrayKernel).append,
			"concat_op(" + array + ", " + elem + ")":         (*arrayKernel).append,
			"array_prepend(" + elem + ", " + array + ")":     (*arrayKernel).prepend,
			"concat_op(" + elem + ", " + array + ")":         (*arrayKernel).prepend,
			"array_cat(" + array + ", " + array + ")":        (*arrayKernel).cat,
			"concat_op(" + array + ", " + array + ")":        (*arrayKernel).cat,
			"array_position(" + array + ", " + elem + ")":    (*arrayKernel).position,
			"array_remove(" + array + ", " + elem + ")":      (*arrayKernel).remove,
			"array_contains(" + array + ", " + array + ")":   (*arrayKernel).contains,
			"array_overlaps(" + array + ", " + array + ")":   (*arrayKernel).overlaps,
			"array_to_string(" + array + ", text)":           (*arrayKernel).toString,
			"array_to_string(" + array + ", text, text)":     (*arrayKernel).toString,
			"array_length(" + array + ", bigint)":            (*arrayKernel).bound,
			"array_upper(" + array + ", bigint)":             (*arrayKernel).bound,
			"array_lower(" + array + ", bigint)":             (*arrayKernel).lower,
			"cardinality(" + array + ")":                     (*arrayKernel).cardinality,

			"array_position(" + array + ", " + elem + ", bigint)":      (*arrayKernel).positionFrom,
			"array_positions(" + array + ", " + elem + ")":             (*arrayKernel).positions,
			"array_replace(" + array + ", " + elem + ", " + elem + ")": (*arrayKernel).replace,
			"array_fill(" + elem + ", bigint[])":                       (*arrayKernel).fill,
			"array_dims(" + array + ")":                                (*arrayKernel).dims,
			"array_ndims(" + array + ")":                               (*arrayKernel).ndims,
			"trim_array(" + array + ", bigint)":                        (*arrayKernel).trim,
			"width_bucket(" + elem + ", " + array + ")":                (*arrayKernel).bucket,
		} {
			m[name] = kernel.Impl{New: func() kernel.Func { return f(newArrayKernel(t)) }}
		}
		for _, rel := range kernel.Relations() {
			name, want := rel.String(), rel.Outcomes()
			m["any_"+name+"("+elem+", "+array+")"] = kernel.Impl{New: func() kernel.Func { return newArrayKernel(t).quantified(want, true) }}
			m["all_"+name+"("+elem+", "+array+")"] = kernel.Impl{New: func() kernel.Func { return newArrayKernel(t).quantified(want, false) }}
		}
	}
	return m
}

// arrayKernel has the elements of one or two arrays, to be used again for each row.
type arrayKernel struct{ a, b record.Column }

func newArrayKernel(t record.Type) *arrayKernel {
	return &arrayKernel{record.NewColumn(t.Elem(), 0), record.NewColumn(t.Elem(), 0)}
}

// give appends the array of k.a to dst.
func (k *arrayKernel) give(dst []byte) []byte { return k.giveShaped(dst, nil) }

// giveShaped is give for an array of these dimensions.
func (k *arrayKernel) giveShaped(dst []byte, dims []int) []byte {
	dst = record.AppendShaped(dst, dims, &k.a)
	if k.a.N > kernel.MaxKeptElements || k.b.N > kernel.MaxKeptElements {
		k.a, k.b = record.NewColumn(k.a.Type, 0), record.NewColumn(k.b.Type, 0)
	}
	return dst
}

func (k *arrayKernel) construct() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		k.a.Reset()
		for _, v := range c.Args {
			k.a.AppendFrom(v.Col, i&v.Mask)
		}
		return k.give(dst), nil
	})
}

// stack is ARRAY[...] of arrays, where a NULL counts as an empty one.
func (k *arrayKernel) stack() kernel.Func {
	all := record.NewStack(record.ArrayOf(k.a.Type))
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		all.Reset()
		for a, v := range c.Args {
			array := emptyArray
			if !v.Null(i) {
				array = kernel.BytesArg(c, a, i)
			}
			if fits, err := all.Add(array); err != nil {
				return dst, err
			} else if !fits {
				return dst, errArrayRagged
			}
		}
		return all.Append(dst)
	})
}

var emptyArray = record.AppendArray(nil, &record.Column{})

// appendElements adds the elements of an array to another.
func appendElements(dst, src *record.Column) error {
	if dst.N+src.N > record.MaxArray {
		return kernel.ErrArraySize
	}
	for i := range src.N {
		dst.AppendFrom(src, i)
	}
	return nil
}

func (k *arrayKernel) append() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.FlatArrayArg(c, &k.a, 0, i, errArrayAppend); err != nil {
			return dst, err
		}
		if k.a.N >= record.MaxArray {
			return dst, kernel.ErrArraySize
		}
		k.a.AppendFrom(c.Args[1].Col, i&c.Args[1].Mask)
		return k.give(dst), nil
	})
}

func (k *arrayKernel) prepend() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.FlatArrayArg(c, &k.b, 1, i, errArrayAppend); err != nil {
			return dst, err
		}
		k.a.Reset()
		k.a.AppendFrom(c.Args[0].Col, i&c.Args[0].Mask)
		if err := appendElements(&k.a, &k.b); err != nil {
			return dst, err
		}
		return k.give(dst), nil
	})
}

// cat of a NULL and an array is the array; of two NULLs, NULL.
func (k *arrayKernel) cat() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[0].Null(i) && c.Args[1].Null(i) {
			c.SetNull(i)
			return dst, nil
		}
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		if err := kernel.ArrayArg(c, &k.b, 1, i); err != nil {
			return dst, err
		}
		dims, err := k.joined(c, i)
		if err == nil {
			err = appendElements(&k.a, &k.b)
		}
		if err != nil {
			return dst, err
		}
		return k.giveShaped(dst, dims), nil
	})
}

// joined returns the dimensions of two arrays behind each other: both are of one dimension more than their equal elements, or one of them is such an element.
func (k *arrayKernel) joined(c *kernel.Call, i int) ([]int, error) {
	x, err := kernel.ArrayArgDims(c, 0, i)
	if err != nil {
		return nil, err
	}
	y, err := kernel.ArrayArgDims(c, 1, i)
	switch {
	case err != nil:
		return nil, err
	case len(x) == 0:
		return y, nil
	case len(y) == 0:
		return x, nil
	case len(x) == len(y) && slices.Equal(x[1:], y[1:]):
		x[0] += y[0]
		return x, nil
	case slices.Equal(x, y[1:]):
		y[0]++
		return y, nil
	case slices.Equal(x[1:], y):
		x[0]++
		return x, nil
	}
	return nil, errArrayJoin
}

// get returns the element with as many subscripts, from 1, as the array has dimensions; NULL where there is none.
func (k *arrayKernel) get() kernel.Func {
	var out record.Column
	return func(c *kernel.Call) {
		out.Type = c.Out.Type
		out.Reset()
		for i := range c.N {
			if c.Null(i) {
				out.AppendNull()
				continue
			}
			if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
				out.AppendNull()
				c.Report(i, err)
				continue
			}
			if at := k.place(c, i); at < 0 {
				out.AppendNull()
			} else {
				out.AppendFrom(&k.a, at)
			}
		}
		c.Out, out = out, c.Out // what was there is used again next time
		out.Validity = nil      // it is the call's own, which says next time what is NULL
	}
}

// place returns where the element that the subscripts name is among all of an array, or -1.
func (k *arrayKernel) place(c *kernel.Call, i int) int {
	dims, err := kernel.ArrayArgDims(c, 0, i)
	if err != nil || len(dims) != len(c.Args)-1 {
		return -1
	}
	at := 0
	for d, n := range dims {
		s := kernel.IntArg(c, d+1, i)
		if s < 1 || s > int64(n) {
			return -1
		}
		at = at*n + int(s-1)
	}
	return at
}

// slice takes the part between two subscripts of each dimension. Those behind the last that are given stay whole.
func (k *arrayKernel) slice() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		dims, err := kernel.ArrayArgDims(c, 0, i)
		if err != nil {
			return dst, err
		}
		k.b.Reset()
		from, to := make([]int, len(dims)), slices.Clone(dims)
		some := 2*len(dims) >= len(c.Args)-1
		for d := 0; some && 2*d+2 < len(c.Args); d++ {
			from[d] = int(max(kernel.IntArg(c, 2*d+1, i), 1) - 1)
			to[d] = int(min(kernel.IntArg(c, 2*d+2, i), int64(dims[d])))
			some = from[d] < to[d]
		}
		if some {
			k.cut(dims, from, to, 0)
		}
		for d := range to {
			to[d] -= from[d]
		}
		return record.AppendShaped(dst, to, &k.b), nil
	})
}

// cut appends the elements of k.a from at on that lie within the bounds of all dimensions to k.b.
func (k *arrayKernel) cut(dims, from, to []int, at int) {
	if len(dims) == 0 {
		k.b.AppendFrom(&k.a, at)
		return
	}
	for s := from[0]; s < to[0]; s++ {
		k.cut(dims[1:], from[1:], to[1:], at*dims[0]+s)
	}
}

func (k *arrayKernel) position() kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Args[0].Null(i) {
				c.SetNull(i)
				continue
			}
			if err := kernel.FlatArrayArg(c, &k.a, 0, i, errArraySearch); err != nil {
				c.Fail(i, err)
				continue
			}
			at := k.find(&k.a, 0, c.Args[1].Col, i&c.Args[1].Mask)
			if at < 0 {
				c.SetNull(i)
				continue
			}
			c.Out.Ints[i] = int64(at + 1)
		}
	}
}

// find returns where a value is among elements, from one of them on; NULL is where a NULL is.
func (k *arrayKernel) find(elems *record.Column, from int, v *record.Column, i int) int {
	for at := from; at < elems.N; at++ {
		if elems.Null(at) || v.Null(i) {
			if elems.Null(at) && v.Null(i) {
				return at
			}
			continue
		}
		if record.CompareAt(elems, at, v, i) == 0 {
			return at
		}
	}
	return -1
}

func (k *arrayKernel) remove() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[0].Null(i) {
			c.SetNull(i)
			return dst, nil
		}
		if err := kernel.FlatArrayArg(c, &k.a, 0, i, errArrayRemove); err != nil {
			return dst, err
		}
		v, at := c.Args[1].Col, i&c.Args[1].Mask
		k.b.Reset()
		for e := range k.a.N {
			same := k.a.Null(e) && v.Null(at)
			if !k.a.Null(e) && !v.Null(at) {
				same = record.CompareAt(&k.a, e, v, at) == 0
			}
			if !same {
				k.b.AppendFrom(&k.a, e)
			}
		}
		return record.AppendArray(dst, &k.b), nil
	})
}

// sets makes the kernel of a predicate over two arrays' elements.
func (k *arrayKernel) sets(f func() bool) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			err := kernel.ArrayArg(c, &k.a, 0, i)
			if err == nil {
				err = kernel.ArrayArg(c, &k.b, 1, i)
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			c.Out.Bools[i] = f()
		}
	}
}

// contains tells whether every element of the second array is in the first; a NULL is in none.
func (k *arrayKernel) contains() kernel.Func {
	return k.sets(func() bool {
		for i := range k.b.N {
			if k.b.Null(i) || k.find(&k.a, 0, &k.b, i) < 0 {
				return false
			}
		}
		return true
	})
}

func (k *arrayKernel) overlaps() kernel.Func {
	return k.sets(func() bool {
		for i := range k.b.N {
			if !k.b.Null(i) && k.find(&k.a, 0, &k.b, i) >= 0 {
				return true
			}
		}
		return false
	})
}

// toString joins the elements; NULLs are left out, or written as the third argument, unless that is NULL.
func (k *arrayKernel) toString() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[0].Null(i) || c.Args[1].Null(i) {
			c.SetNull(i)
			return dst, nil
		}
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		sep, first := kernel.BytesArg(c, 1, i), true
		skip := len(c.Args) < 3 || c.Args[2].Null(i)
		for e := range k.a.N {
			if k.a.Null(e) && skip {
				continue
			}
			if !first {
				dst = append(dst, sep...)
			}
			first = false
			if k.a.Null(e) {
				dst = append(dst, kernel.BytesArg(c, 2, i)...)
			} else {
				dst = record.TextStyle{Locale: c.Locale}.Append(dst, k.a.Value(e))
			}
		}
		return dst, nil
	})
}

// counted makes the kernel of a number that follows from an array's length; ok false: NULL.
func (k *arrayKernel) counted(f func(c *kernel.Call, i, n int) (v int64, ok bool)) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			n, err := record.ArrayLen(kernel.BytesArg(c, 0, i))
			if err != nil {
				c.Fail(i, err)
				continue
			}
			v, ok := f(c, i, n)
			if !ok {
				c.SetNull(i)
				continue
			}
			c.Out.Ints[i] = v
		}
	}
}

func (k *arrayKernel) cardinality() kernel.Func {
	return k.counted(func(_ *kernel.Call, _, n int) (int64, bool) { return int64(n), true })
}

// bound is array_length and array_upper of a dimension, from 1; an empty array has none.
func (k *arrayKernel) bound() kernel.Func {
	return k.counted(func(c *kernel.Call, i, _ int) (int64, bool) {
		dims, _ := kernel.ArrayArgDims(c, 0, i)
		if d := kernel.IntArg(c, 1, i); d >= 1 && d <= int64(len(dims)) {
			return int64(dims[d-1]), true
		}
		return 0, false
	})
}

func (k *arrayKernel) lower() kernel.Func {
	length := k.bound()
	return func(c *kernel.Call) {
		length(c)
		for i := range c.N {
			c.Out.Ints[i] = 1
		}
	}
}

// quantified is x op ANY(array), or ALL, with SQL's three values. An array that is the same for all rows is read once, and looked
// into by a set where equality decides.
func (k *arrayKernel) quantified(want [3]bool, any bool) kernel.Func {
	byEquality := want == [3]bool{!any, any, !any}
	var set elementSet
	return func(c *kernel.Call) {
		one := c.Args[1].Scalar()
		inSet := one && byEquality && c.N > 1 && !c.Args[1].Null(0) && set.of(kernel.BytesArg(c, 1, 0), k.a.Type)
		var err error
		for i := range c.N {
			if c.Args[1].Null(i) {
				c.SetNull(i)
				continue
			}
			v, unknown, decided := c.Args[0], false, false
			if inSet {
				switch {
				case v.Null(i):
					c.SetNull(i)
				case set.has(v.Col, i&v.Mask):
					c.Out.Bools[i] = any
				case set.null:
					c.SetNull(i)
				default:
					c.Out.Bools[i] = !any
				}
				continue
			}
			if i == 0 || !one {
				err = kernel.ArrayArg(c, &k.a, 1, i)
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			for e := range k.a.N {
				if k.a.Null(e) || v.Null(i) {
					unknown = true
				} else if want[record.CompareAt(v.Col, i&v.Mask, &k.a, e)+1] == any {
					decided = true
					break
				}
			}
			switch {
			case decided:
				c.Out.Bools[i] = any
			case unknown:
				c.SetNull(i)
			default:
				c.Out.Bools[i] = !any
			}
		}
	}
}
