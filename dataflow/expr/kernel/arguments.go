package kernel

import (
	"cmp"

	"github.com/millrace/millrace/record"
)

// ArrayArg replaces the contents of into with the elements of an argument at row i. NULL has no elements.
func ArrayArg(c *Call, into *record.Column, arg, i int) error {
	into.Reset()
	if c.Args[arg].Null(i) {
		return nil
	}
	return record.DecodeArray(BytesArg(c, arg, i), into)
}

// MaxKeptElements limits the scratch space that a call keeps between rows, because an expression may have hundreds of calls.
const MaxKeptElements = 1 << 14

// FlatArrayArg is like ArrayArg, but returns the given error if the array has several dimensions.
func FlatArrayArg(c *Call, into *record.Column, arg, i int, several error) error {
	if dims, err := ArrayArgDims(c, arg, i); err != nil || len(dims) > 1 {
		return cmp.Or(err, several)
	}
	return ArrayArg(c, into, arg, i)
}

// ArrayArgDims returns the dimensions of an array argument at row i. NULL has none.
func ArrayArgDims(c *Call, arg, i int) ([]int, error) {
	if c.Args[arg].Null(i) {
		return nil, nil
	}
	return record.ArrayDims(BytesArg(c, arg, i))
}

// IntArg returns argument k at row i.
func IntArg(c *Call, k, i int) int64 { return c.Args[k].Col.Ints[i&c.Args[k].Mask] }

// BytesArg returns argument k at row i.
func BytesArg(c *Call, k, i int) []byte { return c.Args[k].Col.At(i & c.Args[k].Mask) }
