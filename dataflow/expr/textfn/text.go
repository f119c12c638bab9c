package textfn

import (
	"bytes"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
)

var (
	errNegativeSubstring = fault.SQL(fault.Invalid, "22011", "negative substring length not allowed")
	errFieldZero         = fault.SQL(fault.Invalid, "22023", "field position must not be zero")
	errChrNull           = fault.SQL(fault.TooLarge, "54000", "null character not permitted")
)

// textImpls is functions of text. They count characters, not bytes; a byte that is no part of a character counts as
// one. Case is Unicode's simple mapping, one character to one.
var textImpls = map[string]kernel.Impl{
	"concat_op(text, text)": concatenation,
	"length(text)":          kernel.Pure(kernel.GetBytes, kernel.SetInt, runeCount),
	"octet_length(text)":    kernel.Pure(kernel.GetBytes, kernel.SetInt, func(a []byte) int64 { return int64(len(a)) }),
	"lower(text)": kernel.WithFusion(kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return appendCased(dst, a, 'A', unicode.ToLower), nil
	}), "eq(text, text)", kernel.Impl{Safe: true, New: equalLowered}),
	"upper(text)": kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) {
		return appendCased(dst, a, 'a', unicode.ToUpper), nil
	}),
	"initcap(text)": kernel.UnaryBytes(kernel.GetBytes, initcap),
	"reverse(text)": kernel.UnaryBytes(kernel.GetBytes, reverse),
	"replace(text, text, text)": kernel.WithFusion(kernel.TernaryBytes(kernel.GetBytes, kernel.GetBytes, kernel.GetBytes, replaceText),
		"length(text)", kernel.Impl{New: lengthReplaced}),
	"translate(text, text, text)": kernel.TernaryBytes(kernel.GetBytes, kernel.GetBytes, kernel.GetBytes, translate),
	"strpos(text, text)": kernel.Binary(kernel.GetBytes, kernel.GetBytes, kernel.SetInt, func(a, b []byte) (int64, error) {
		i := bytes.Index(a, b)
		return int64(utf8.RuneCount(a[:max(i, 0)])) + min(int64(i), 0) + 1, nil
	}),
	"starts_with(text, text)": kernel.Binary(kernel.GetBytes, kernel.GetBytes, kernel.SetBool, func(a, b []byte) (bool, error) {
		return bytes.HasPrefix(a, b), nil
	}),
	"split_part(text, text, bigint)": {New: splitParts},
	"ascii(text)": kernel.Pure(kernel.GetBytes, kernel.SetInt, func(a []byte) int64 {
		if len(a) == 0 {
			return 0
		}
		r, _ := utf8.DecodeRune(a)
		return int64(r)
	}),
	"chr(bigint)": kernel.UnaryBytes(kernel.GetInt, func(dst []byte, a int64) ([]byte, error) {
		switch {
		case a == 0:
			return dst, errChrNull
		case a < 0:
			return dst, fault.SQL(fault.Invalid, "22023", "character number must be positive")
		case a > unicode.MaxRune || !utf8.ValidRune(rune(a)):
			return dst, fault.SQL(fault.TooLarge, "54000", "requested character not valid for encoding: %d", a)
		}
		return utf8.AppendRune(dst, rune(a)), nil
	}),
	"substr(text, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, start int64) ([]byte, error) {
		return substr(dst, a, start, math.MaxInt64)
	}),
	"substr(text, bigint, bigint)": kernel.TernaryBytes(kernel.GetBytes, kernel.GetInt, kernel.GetInt, substr),
	"left(text, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		if n < 0 {
			n = max(0, int64(utf8.RuneCount(a))+n)
		}
		return append(dst, a[:RuneOffset(a, n)]...), nil
	}),
	"right(text, bigint)": kernel.BinaryBytes(kernel.GetBytes, kernel.GetInt, func(dst, a []byte, n int64) ([]byte, error) {
		if n < 0 {
			n = -max(n, -math.MaxInt64)
		} else {
			n = max(0, int64(utf8.RuneCount(a))-n)
		}
		return append(dst, a[RuneOffset(a, n):]...), nil
	}),
	"concat(text)":          {New: func() kernel.Func { return kernel.EachBytes(concat) }},
	"concat_ws(text, text)": {New: func() kernel.Func { return kernel.EachBytes(concatWS) }},
}

// appendMapped appends a with every character mapped by f.
func appendMapped(dst, a []byte, f func(rune) rune) []byte {
	for i := 0; i < len(a); {
		r, n := utf8.DecodeRune(a[i:])
		if r == utf8.RuneError && n == 1 {
			dst = append(dst, a[i])
		} else {
			dst = utf8.AppendRune(dst, f(r))
		}
		i += n
	}
	return dst
}

// RuneOffset returns the byte offset after the first n characters of a, or len(a) if there are fewer.
func RuneOffset(a []byte, n int64) int {
	if n <= 0 {
		return 0
	}
	if n >= int64(len(a)) {
		return len(a) // a character has at least one byte
	}
	at := 0
	for ; n > 0 && at < len(a); n-- {
		if a[at] < utf8.RuneSelf {
			at++
			continue
		}
		_, size := utf8.DecodeRune(a[at:])
		at += size
	}
	return at
}

func initcap(dst, a []byte) ([]byte, error) {
	inside := false
	return appendMapped(dst, a, func(r rune) rune {
		was := inside
		inside = unicode.IsLetter(r) || unicode.IsNumber(r)
		if was {
			return unicode.ToLower(r)
		}
		return unicode.ToUpper(r)
	}), nil
}

func reverse(dst, a []byte) ([]byte, error) {
	for len(a) > 0 {
		_, n := utf8.DecodeLastRune(a)
		dst = append(dst, a[len(a)-n:]...)
		a = a[:len(a)-n]
	}
	return dst, nil
}

func replaceText(dst, a, from, to []byte) ([]byte, error) {
	if len(from) == 0 {
		return append(dst, a...), nil
	}
	start := len(dst)
	for {
		i := bytes.Index(a, from)
		if i < 0 {
			return append(dst, a...), nil
		}
		dst = append(append(dst, a[:i]...), to...)
		if len(dst)-start > kernel.MaxTextBytes {
			return dst, kernel.ErrTextLength
		}
		a = a[i+len(from):]
	}
}

// translate replaces each character of a that is in from by the one at the same place in to, or drops it.
func translate(dst, a, from, to []byte) ([]byte, error) {
	for i := 0; i < len(a); {
		_, n := utf8.DecodeRune(a[i:])
		char := a[i : i+n]
		i += n
		f, t := from, to
		found := false
		for len(f) > 0 && !found {
			_, fn := utf8.DecodeRune(f)
			_, tn := utf8.DecodeRune(t)
			if found = bytes.Equal(f[:fn], char); found {
				dst = append(dst, t[:tn]...)
			}
			f, t = f[fn:], t[tn:]
		}
		if !found {
			dst = append(dst, char...)
		}
	}
	return dst, nil
}

// splitParts is split_part.
func splitParts() kernel.Func {
	each := kernel.TernaryBytes(kernel.GetBytes, kernel.GetBytes, kernel.GetInt, splitPart).New()
	return func(c *kernel.Call) {
		a, sep, n := c.Args[0], c.Args[1], c.Args[2]
		if a.Scalar() || !sep.Scalar() || !n.Scalar() || len(sep.Col.At(0)) != 1 || n.Col.Ints[0] < 1 || !c.Faults().Fits(len(a.Col.Bytes)) {
			each(c)
			return
		}
		// The parts of all rows take no more bytes than the texts, which are there.
		by, before := sep.Col.At(0)[0], n.Col.Ints[0]-1
		out := c.Out.Bytes
		for i := range c.N {
			if !c.Null(i) {
				text := a.Col.At(i)
				if from, to := partOfText(text, by, before); from >= 0 {
					out = append(out, text[from:to]...)
				}
			}
			c.Out.Offsets[i+1] = int32(len(out))
		}
		c.Out.Bytes = out
		c.Account(len(out))
	}
}

func splitPart(dst, a, sep []byte, n int64) ([]byte, error) {
	if n == 0 {
		return dst, errFieldZero
	}
	if len(sep) == 0 {
		if n == 1 || n == -1 {
			dst = append(dst, a...)
		}
		return dst, nil
	}
	if len(sep) == 1 && n > 1 {
		i := nthByte(a, sep[0], n-1)
		if i < 0 {
			return dst, nil
		}
		a, n = a[i+1:], 1
	}
	for ; n > 1; n-- {
		i := bytes.Index(a, sep)
		if i < 0 {
			return dst, nil
		}
		a = a[i+len(sep):]
	}
	if n == 1 {
		if i := bytes.Index(a, sep); i >= 0 {
			a = a[:i]
		}
		return append(dst, a...), nil
	}
	// From the end: the fields are those that are found from the beginning, which matters when separators overlap.
	fields := int64(bytes.Count(a, sep)) + 1
	if n < -fields {
		return dst, nil
	}
	return splitPart(dst, a, sep, fields+n+1)
}

// substr appends n characters of a from the start-th (1 is the first) on; those before the first count too.
func substr(dst, a []byte, start, n int64) ([]byte, error) {
	if n < 0 {
		return dst, errNegativeSubstring
	}
	end := start + n
	if n > 0 && end < start {
		end = math.MaxInt64
	}
	start = max(start, 1)
	if end <= start {
		return dst, nil
	}
	from := RuneOffset(a, start-1)
	return append(dst, a[from:from+RuneOffset(a[from:], end-start)]...), nil
}

func concat(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	for _, a := range c.Args {
		if !a.Null(i) {
			dst = append(dst, a.Col.At(i&a.Mask)...)
		}
	}
	return dst, nil
}

func concatWS(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	if c.Args[0].Null(i) {
		c.SetNull(i)
		return dst, nil
	}
	sep := c.Args[0].Col.At(i & c.Args[0].Mask)
	first := true
	for _, a := range c.Args[1:] {
		if a.Null(i) {
			continue
		}
		if !first {
			dst = append(dst, sep...)
		}
		dst, first = append(dst, a.Col.At(i&a.Mask)...), false
	}
	return dst, nil
}

// padImpls is functions that cut or fill the ends of a text.
var padImpls = map[string]kernel.Impl{
	"trim(text)":               kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return append(dst, bytes.Trim(a, " ")...), nil }),
	"ltrim(text)":              kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return append(dst, bytes.TrimLeft(a, " ")...), nil }),
	"rtrim(text)":              kernel.UnaryBytes(kernel.GetBytes, func(dst, a []byte) ([]byte, error) { return append(dst, bytes.TrimRight(a, " ")...), nil }),
	"trim(text, text)":         kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, trimSides(true, true)),
	"ltrim(text, text)":        kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, trimSides(true, false)),
	"rtrim(text, text)":        kernel.BinaryBytes(kernel.GetBytes, kernel.GetBytes, trimSides(false, true)),
	"lpad(text, bigint)":       padding(true),
	"lpad(text, bigint, text)": padding(true),
	"rpad(text, bigint)":       padding(false),
	"rpad(text, bigint, text)": padding(false),
	"repeat(text, bigint)":     {New: func() kernel.Func { return kernel.EachBytes(repeat) }},
}

func padding(left bool) kernel.Impl {
	k := kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) { return pad(c, dst, i, left) })
	return kernel.Impl{New: func() kernel.Func { return k }}
}

func repeat(c *kernel.Call, dst []byte, i int) ([]byte, error) {
	a, n := kernel.BytesArg(c, 0, i), kernel.IntArg(c, 1, i)
	if n <= 0 || len(a) == 0 {
		return dst, nil
	}
	if n > kernel.MaxTextBytes/int64(len(a)) {
		return dst, kernel.ErrTextLength
	}
	if !c.Faults().Building(int(n) * len(a)) {
		return dst, kernel.ErrResultSize
	}
	dst = buffer.Grow(dst, int(n)*len(a))
	for range n {
		dst = append(dst, a...)
	}
	return dst, nil
}

// concatenation is the operator ||. A recursion or a user-defined aggregate can double a value with it in every step.
var concatenation = kernel.Impl{New: func() kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		a, b := kernel.BytesArg(c, 0, i), kernel.BytesArg(c, 1, i)
		if len(a)+len(b) < 1<<16 {
			return append(append(dst, a...), b...), nil
		}
		if !c.Faults().Building(len(a) + len(b)) {
			return dst, kernel.ErrResultSize
		}
		return c.Faults().Append(c.Faults().Append(buffer.Grow(dst, len(a)+len(b)), a), b), nil
	})
}}

func trimSides(left, right bool) func(dst, a, set []byte) ([]byte, error) {
	return func(dst, a, set []byte) ([]byte, error) {
		in := func(char []byte) bool {
			for s := set; len(s) > 0; {
				_, n := utf8.DecodeRune(s)
				if bytes.Equal(s[:n], char) {
					return true
				}
				s = s[n:]
			}
			return false
		}
		for left && len(a) > 0 {
			_, n := utf8.DecodeRune(a)
			if !in(a[:n]) {
				break
			}
			a = a[n:]
		}
		for right && len(a) > 0 {
			_, n := utf8.DecodeLastRune(a)
			if !in(a[len(a)-n:]) {
				break
			}
			a = a[:len(a)-n]
		}
		return append(dst, a...), nil
	}
}

// pad appends a filled up to n characters, or cut to as many.
func pad(c *kernel.Call, dst []byte, i int, left bool) ([]byte, error) {
	a, n, with := kernel.BytesArg(c, 0, i), kernel.IntArg(c, 1, i), []byte(" ")
	if len(c.Args) > 2 {
		with = kernel.BytesArg(c, 2, i)
	}
	if n <= 0 {
		return dst, nil
	}
	have := int64(utf8.RuneCount(a))
	if have >= n || len(with) == 0 {
		return append(dst, a[:RuneOffset(a, n)]...), nil
	}
	if n > kernel.MaxTextBytes/utf8.UTFMax {
		return dst, kernel.ErrTextLength
	}
	size := int64(utf8.RuneCount(with))
	total := len(a) + int((n-have)/size)*len(with) + RuneOffset(with, (n-have)%size)
	if !c.Faults().Building(total) {
		return dst, kernel.ErrResultSize
	}
	if dst = buffer.Grow(dst, total); !left {
		dst = append(dst, a...)
	}
	for missing := n - have; missing > 0; missing -= size {
		dst = append(dst, with[:RuneOffset(with, missing)]...)
	}
	if left {
		dst = append(dst, a...)
	}
	return dst, nil
}

// CutPrefixFold is like strings.CutPrefix, but ignores case.
func CutPrefixFold(s, prefix string) (string, bool) {
	if len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix) {
		return s[len(prefix):], true
	}
	return s, false
}
