package textfn

import (
	"bytes"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
)

var errLikeEscape = fault.SQL(fault.Invalid, "22025", "LIKE pattern must not end with escape character")

// likeImpls is LIKE and ILIKE.
var likeImpls = map[string]kernel.Impl{
	"like(text, text)":  {New: func() kernel.Func { return likeKernel(false) }},
	"ilike(text, text)": {New: func() kernel.Func { return likeKernel(true) }},
}

// likePattern is the last pattern that a call has seen. Most patterns are constants whose only special character is %.
type likePattern struct {
	pattern []byte
	seen    bool
	parts   [][]byte // between the % signs; nil if there are other special characters, or more than maxLikeParts
}

const maxLikeParts = 64

func (p *likePattern) set(pattern []byte) {
	p.pattern, p.seen, p.parts = append(p.pattern[:0], pattern...), true, nil
	if !bytes.ContainsAny(pattern, `_\`) && bytes.Count(pattern, []byte("%")) < maxLikeParts {
		p.parts = bytes.Split(p.pattern, []byte("%"))
	}
}

func (p *likePattern) match(text []byte) (bool, error) {
	switch len(p.parts) {
	case 0:
		return like(text, p.pattern)
	case 1:
		return bytes.Equal(text, p.pattern), nil
	}
	last := len(p.parts) - 1
	text, ok := bytes.CutPrefix(text, p.parts[0])
	if ok {
		text, ok = bytes.CutSuffix(text, p.parts[last])
	}
	for i := 1; i < last && ok; i++ {
		_, text, ok = bytes.Cut(text, p.parts[i])
	}
	return ok, nil
}

func likeKernel(fold bool) kernel.Func {
	var p likePattern
	var text, pattern []byte
	return func(c *kernel.Call) {
		a, b := c.Args[0], c.Args[1]
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			t, pat := a.Col.At(i&a.Mask), b.Col.At(i&b.Mask)
			if fold {
				text = appendCased(text[:0], t, 'A', unicode.ToLower)
				t = text
			}
			if i == 0 || !b.Scalar() || !p.seen {
				if fold {
					pattern = appendCased(pattern[:0], pat, 'A', unicode.ToLower)
					pat = pattern
				}
				if !p.seen || !bytes.Equal(p.pattern, pat) {
					p.set(pat)
				}
			}
			ok, err := p.match(t)
			if err != nil {
				c.Fail(i, err)
				continue
			}
			c.Out.Bools[i] = ok
		}
		if cap(text) > buffer.KeptBytes {
			text = nil
		}
	}
}

// like matches text with a pattern of _ (any character), % (any characters) and \ (the next character as it is).
// When something after a % doesn't match, only that last % takes one more character: an earlier one needn't, as all
// between the two has matched as early as it can. So the time is at most the product of the lengths.
func like(text, pattern []byte) (bool, error) {
	t, p := 0, 0
	retryT, retryP := -1, 0
	for t < len(text) {
		if p < len(pattern) {
			switch pattern[p] {
			case '%':
				for p < len(pattern) && pattern[p] == '%' {
					p++
				}
				if p == len(pattern) {
					return true, nil
				}
				retryT, retryP = t, p
				continue
			case '_':
				t += CharSize(text[t:])
				p++
				continue
			case '\\':
				if p+1 == len(pattern) {
					return false, errLikeEscape
				}
				if text[t] == pattern[p+1] {
					t++
					p += 2
					continue
				}
			default:
				if text[t] == pattern[p] {
					t++
					p++
					continue
				}
			}
		}
		if retryT < 0 {
			return false, nil
		}
		retryT += CharSize(text[retryT:])
		t, p = retryT, retryP
	}
	for p < len(pattern) && pattern[p] == '%' {
		p++
	}
	return p == len(pattern), nil
}

// CharSize returns the length in bytes of the first character of b, which must not be empty.
func CharSize(b []byte) int {
	_, n := utf8.DecodeRune(b)
	return n
}
