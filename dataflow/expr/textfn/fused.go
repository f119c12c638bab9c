package textfn

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
)

// equalLowered is lower(a) = b.
func equalLowered() kernel.Func {
	var lowered []byte
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		for i := range c.Out.Bools {
			if c.Null(i) {
				continue
			}
			x, y := a.Col.At(i&a.Mask), b.Col.At(i&b.Mask)
			if equal, ok := isLowerOf(y, x); ok {
				c.Out.Bools[i] = equal
				continue
			}
			lowered = appendCased(lowered[:0], x, 'A', unicode.ToLower)
			c.Out.Bools[i] = bytes.Equal(lowered, y)
		}
	}
}

// isLowerOf tells whether y is x with small letters; not ok: x has other than ASCII characters before that is known.
func isLowerOf(y, x []byte) (equal, ok bool) {
	for k, v := range x {
		if v >= 0x80 {
			return false, false
		}
		if v-'A' < 26 {
			v += 'a' - 'A'
		}
		if k >= len(y) || v != y[k] {
			return false, true
		}
	}
	return len(x) == len(y), true
}

// lengthReplaced is length(replace(a, from, to)).
func lengthReplaced() kernel.Func {
	var replaced []byte
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			a, from, to := kernel.BytesArg(c, 0, i), kernel.BytesArg(c, 1, i), kernel.BytesArg(c, 2, i)
			// Of ASCII alone each byte is a character, and what is replaced can't become one with what is beside it.
			if len(from) > 0 && len(to) <= len(from) && len(a) <= kernel.MaxTextBytes && isASCII(a) && isASCII(to) {
				c.Out.Ints[i] = int64(len(a) - bytes.Count(a, from)*(len(from)-len(to)))
				continue
			}
			var err error
			if replaced, err = replaceText(replaced[:0], a, from, to); err != nil {
				c.Fail(i, err)
				continue
			}
			c.Out.Ints[i] = int64(utf8.RuneCount(replaced))
		}
	}
}
