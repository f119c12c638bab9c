package arrayfn

import (
	"bytes"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

var (
	errArrayStart     = fault.SQL(fault.Invalid, "22004", "initial position must not be null")
	errArrayDims      = fault.SQL(fault.Invalid, "22004", "dimension array and its values must not be null")
	errArrayMaxDims   = fault.SQL(fault.TooLarge, "54000", "number of array dimensions exceeds the maximum allowed (%d)", record.MaxArrayDims)
	errBucketDims     = fault.SQL(fault.Invalid, "2202E", "thresholds must be one-dimensional array")
	errNullSubscript  = fault.SQL(fault.Invalid, "22004", "array subscript in assignment must not be null")
	errSubscriptRange = fault.SQL(fault.Invalid, "2202E", "array subscript out of range")
	errFirstSubscript = fault.SQL(fault.Unsupported, "0A000", "arrays whose subscripts do not begin at 1 are not supported")
	errTrimArray      = fault.SQL(fault.Invalid, "2202E", "number of elements to trim must be between 0 and the array's length")
	errBucketNull     = fault.SQL(fault.Invalid, "22004", "thresholds array must not contain NULLs")
)

// positionFrom is array_position from an element on.
func (k *arrayKernel) positionFrom() kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Args[0].Null(i) {
				c.SetNull(i)
				continue
			}
			err := kernel.FlatArrayArg(c, &k.a, 0, i, errArraySearch)
			if err == nil && k.a.N > 0 && c.Args[2].Null(i) {
				err = errArrayStart
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			if k.a.N == 0 {
				c.SetNull(i)
				continue
			}
			from := min(max(kernel.IntArg(c, 2, i), 1)-1, int64(k.a.N))
			at := k.find(&k.a, int(from), c.Args[1].Col, i&c.Args[1].Mask)
			if at < 0 {
				c.SetNull(i)
				continue
			}
			c.Out.Ints[i] = int64(at + 1)
		}
	}
}

// positions is array_positions: of all elements that are equal.
func (k *arrayKernel) positions() kernel.Func {
	found := record.NewColumn(record.BigInt, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[0].Null(i) {
			c.SetNull(i)
			return dst, nil
		}
		if err := kernel.FlatArrayArg(c, &k.a, 0, i, errArraySearch); err != nil {
			return dst, err
		}
		found.Reset()
		v, row := c.Args[1].Col, i&c.Args[1].Mask
		for at := k.find(&k.a, 0, v, row); at >= 0; at = k.find(&k.a, at+1, v, row) {
			found.AppendValue(record.Value{Type: record.BigInt, Int: int64(at + 1)})
		}
		return record.AppendArray(dst, &found), nil
	})
}

func (k *arrayKernel) replace() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[0].Null(i) {
			c.SetNull(i)
			return dst, nil
		}
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		k.b.Reset()
		next := k.find(&k.a, 0, c.Args[1].Col, i&c.Args[1].Mask)
		for e := range k.a.N {
			if e != next {
				k.b.AppendFrom(&k.a, e)
				continue
			}
			k.b.AppendFrom(c.Args[2].Col, i&c.Args[2].Mask)
			next = k.find(&k.a, e+1, c.Args[1].Col, i&c.Args[1].Mask)
		}
		return record.AppendReshaped(dst, kernel.BytesArg(c, 0, i), &k.b), nil
	})
}

// fill is array_fill.
func (k *arrayKernel) fill() kernel.Func {
	dims := record.NewColumn(record.BigInt, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if c.Args[1].Null(i) {
			return dst, errArrayDims
		}
		if err := kernel.ArrayArg(c, &dims, 1, i); err != nil {
			return dst, err
		}
		if dims.N > record.MaxArrayDims {
			return dst, errArrayMaxDims
		}
		n, shape := int64(min(dims.N, 1)), make([]int, dims.N)
		for d := range shape {
			if dims.Null(d) {
				return dst, errArrayDims
			}
			length := dims.Ints[d]
			if length < 0 || length > record.MaxArray {
				return dst, kernel.ErrArraySize
			}
			shape[d] = int(length)
			if n *= length; n > record.MaxArray {
				return dst, kernel.ErrArraySize
			}
		}
		k.a.Reset()
		v := c.Args[0]
		for range n {
			k.a.AppendFrom(v.Col, i&v.Mask)
			if len(k.a.Bytes) > kernel.MaxTextBytes {
				return dst, kernel.ErrTextLength
			}
			if !c.Faults().Building(len(k.a.Bytes)) {
				return dst, kernel.ErrResultSize
			}
		}
		return k.giveShaped(dst, shape), nil
	})
}

// set puts an element in the place that the subscripts name. Only an array of one dimension grows for that.
func (k *arrayKernel) set() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		dims, err := kernel.ArrayArgDims(c, 0, i)
		if err != nil {
			return dst, err
		}
		subscripts := len(c.Args) - 2
		if len(dims) == 0 {
			dims = make([]int, subscripts) // an empty one takes any number of them
		}
		if len(dims) != subscripts {
			return dst, kernel.ErrSubscripts
		}
		at, empty := 0, k.a.N == 0
		for d, n := range dims {
			if c.Args[d+2].Null(i) {
				return dst, errNullSubscript
			}
			s := kernel.IntArg(c, d+2, i)
			switch {
			case s >= 1 && s <= int64(n):
			case s < 1 || empty && s > 1: // the first subscript would be another one than 1
				return dst, errFirstSubscript
			case !empty && subscripts > 1:
				return dst, errSubscriptRange
			case s > record.MaxArray:
				return dst, kernel.ErrArraySize
			default:
				dims[d] = int(s)
			}
			at = at*dims[d] + int(s-1)
		}
		k.b.Reset()
		for e := range max(k.a.N, at+1) {
			switch {
			case e == at:
				k.b.AppendFrom(c.Args[1].Col, i&c.Args[1].Mask)
			case e < k.a.N:
				k.b.AppendFrom(&k.a, e)
			default:
				k.b.AppendNull()
			}
		}
		return record.AppendShaped(dst, dims, &k.b), nil
	})
}

// dims is array_dims; an empty array has none.
func (k *arrayKernel) dims() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		dims, err := kernel.ArrayArgDims(c, 0, i)
		if err == nil && len(dims) == 0 {
			c.SetNull(i)
		}
		for _, n := range dims {
			dst = append(number.AppendSmall(append(dst, "[1:"...), int64(n), 0), ']')
		}
		return dst, err
	})
}

func (k *arrayKernel) ndims() kernel.Func {
	return k.counted(func(c *kernel.Call, i, n int) (int64, bool) {
		dims, _ := kernel.ArrayArgDims(c, 0, i)
		return int64(len(dims)), n > 0
	})
}

// trim is trim_array: without the last n elements, which are arrays if there are several dimensions.
func (k *arrayKernel) trim() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := kernel.ArrayArg(c, &k.a, 0, i); err != nil {
			return dst, err
		}
		dims, err := kernel.ArrayArgDims(c, 0, i)
		if err != nil {
			return dst, err
		}
		if len(dims) == 0 {
			dims = []int{0}
		}
		n := kernel.IntArg(c, 1, i)
		if n < 0 || n > int64(dims[0]) {
			return dst, errTrimArray
		}
		k.a.Truncate(k.a.N - int(n)*(k.a.N/max(dims[0], 1)))
		dims[0] -= int(n)
		return k.giveShaped(dst, dims), nil
	})
}

// bucket is width_bucket over an ordered array of the lower bounds.
func (k *arrayKernel) bucket() kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			err := kernel.FlatArrayArg(c, &k.a, 1, i, errBucketDims)
			for e := range k.a.N {
				if k.a.Null(e) {
					err = errBucketNull
				}
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			v := c.Args[0]
			left, right := 0, k.a.N
			for left < right {
				mid := (left + right) / 2
				if record.CompareAt(v.Col, i&v.Mask, &k.a, mid) < 0 {
					right = mid
				} else {
					left = mid + 1
				}
			}
			c.Out.Ints[i] = int64(left)
		}
	}
}

// stringToArray splits at every separator; at every character where that is NULL. What equals the third argument becomes NULL.
func stringToArray(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	if c.Args[0].Null(i) {
		c.SetNull(i)
		return dst, nil
	}
	s, elems := kernel.BytesArg(c, 0, i), record.NewColumn(record.Text, 0)
	add := func(part []byte) {
		if len(c.Args) == 3 && !c.Args[2].Null(i) && bytes.Equal(part, kernel.BytesArg(c, 2, i)) {
			elems.AppendNull()
		} else {
			elems.AppendBytes(part)
		}
	}
	letters := c.Args[1].Null(i)
	for len(s) > 0 {
		n, skip := len(s), 0
		if letters {
			_, n = utf8.DecodeRune(s)
		} else if sep := kernel.BytesArg(c, 1, i); len(sep) > 0 {
			if at := bytes.Index(s, sep); at >= 0 {
				n, skip = at, len(sep)
			}
		}
		if elems.N >= record.MaxArray {
			return dst, kernel.ErrArraySize
		}
		add(s[:n])
		if s = s[n+skip:]; len(s) == 0 && skip > 0 {
			add(nil) // behind the last separator
		}
	}
	return record.AppendArray(dst, &elems), nil
}
