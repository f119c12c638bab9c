package regexpfn

import "github.com/millrace/millrace/dataflow/expr/kernel"

// regexpKernels is the functions of regular expressions.
var regexpKernels = map[string]func(m *regexpMemo) kernel.Func{
	"regexp_match_op(text, text)":            regexpTest(""),
	"regexp_imatch_op(text, text)":           regexpTest("i"),
	"regexp_like(text, text)":                regexpTest(""),
	"regexp_like(text, text, text)":          regexpTest(""),
	"regexp_count(text, text)":               regexpCount,
	"regexp_substr(text, text)":              regexpSubstr,
	"regexp_replace(text, text, text)":       regexpReplace,
	"regexp_replace(text, text, text, text)": regexpReplace,
	"regexp_match(text, text)":               regexpMatch,
	"regexp_split_to_array(text, text)":      regexpSplit,

	// with the arguments that say where to begin, which match is meant, and how to match
	"regexp_match(text, text, text)":                                 regexpMatch,
	"regexp_split_to_array(text, text, text)":                        regexpSplit,
	"regexp_count(text, text, bigint)":                               regexpCount,
	"regexp_count(text, text, bigint, text)":                         regexpCount,
	"regexp_instr(text, text)":                                       regexpInstr,
	"regexp_instr(text, text, bigint)":                               regexpInstr,
	"regexp_instr(text, text, bigint, bigint)":                       regexpInstr,
	"regexp_instr(text, text, bigint, bigint, bigint)":               regexpInstr,
	"regexp_instr(text, text, bigint, bigint, bigint, text)":         regexpInstr,
	"regexp_instr(text, text, bigint, bigint, bigint, text, bigint)": regexpInstr,
	"regexp_substr(text, text, bigint)":                              regexpSubstr,
	"regexp_substr(text, text, bigint, bigint)":                      regexpSubstr,
	"regexp_substr(text, text, bigint, bigint, text)":                regexpSubstr,
	"regexp_substr(text, text, bigint, bigint, text, bigint)":        regexpSubstr,
	"regexp_replace(text, text, text, bigint)":                       regexpReplaceFrom,
	"regexp_replace(text, text, text, bigint, bigint)":               regexpReplaceFrom,
	"regexp_replace(text, text, text, bigint, bigint, text)":         regexpReplaceFrom,
}

// regexpFunctions returns kernels that each have their own memo.
func regexpFunctions() map[string]kernel.Impl {
	m := make(map[string]kernel.Impl, len(regexpKernels))
	for signature, k := range regexpKernels {
		m[signature] = kernel.Impl{New: func() kernel.Func { return k(&regexpMemo{}) }}
	}
	for _, signature := range []string{"regexp_match(text, text)", "regexp_match(text, text, text)"} {
		group := func() kernel.Func { return regexpGroup(&regexpMemo{}) }
		m[signature] = kernel.WithFusion(m[signature], "array_get(text[], bigint)", kernel.Impl{New: group})
	}
	return m
}

// regexpTest is ~, ~* and regexp_like, which may have flags as its third argument.
func regexpTest(flags string) func(m *regexpMemo) kernel.Func {
	return func(m *regexpMemo) kernel.Func {
		return func(c *kernel.Call) {
			for i := range c.N {
				if c.Null(i) {
					continue
				}
				var err error
				if len(c.Args) > 2 {
					err = m.optionalFlags(c, 2, i)
				} else {
					_, err = m.of(kernel.BytesArg(c, 1, i), flags)
				}
				text, matcher := kernel.BytesArg(c, 0, i), m
				if err == nil {
					matcher, err = m.forText(text)
				}
				if err == nil {
					c.Out.Bools[i], err = matcher.matches(text)
				}
				if err != nil {
					c.Fail(i, err)
				}
			}
		}
	}
}

// regexpReplace replaces the first match, or all with the flag g.
func regexpReplace(m *regexpMemo) kernel.Func {
	var r replacement
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		flags := ""
		if len(c.Args) == 4 {
			flags = string(kernel.BytesArg(c, 3, i))
		}
		all, err := m.of(kernel.BytesArg(c, 1, i), flags)
		if err != nil {
			return dst, err
		}
		r.template = goTemplate(r.template[:0], kernel.BytesArg(c, 2, i))
		n := int64(1)
		if all {
			n = 0
		}
		return r.append(c.Faults(), dst, m, kernel.BytesArg(c, 0, i), 0, n)
	})
}

// replacement is what matches are replaced with.
type replacement struct{ template []byte }

// append appends s with its n-th match from from on replaced; 0: with all.
func (r *replacement) append(errs *kernel.Faults, dst []byte, m *regexpMemo, s []byte, from int, n int64) ([]byte, error) {
	kept, k, start, fits := 0, int64(0), len(dst), true
	err := m.each(s, from, func(at []int) bool {
		if k++; n == 0 || k == n {
			dst = append(dst, s[kept:at[0]]...)
			dst = m.re.Expand(dst, r.template, s, at)
			kept = at[1]
		}
		fits = errs.Building(len(dst) - start)
		return k != n && fits
	})
	if err == nil && !fits {
		err = kernel.ErrTextLength
	}
	return append(dst, s[kept:]...), err
}

// goTemplate turns PostgreSQL's replacement (\1 to \9, \& for the whole, \\ for itself) into Go's.
func goTemplate(dst, s []byte) []byte {
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '$':
			dst = append(dst, "$$"...)
		case s[i] != '\\' || i+1 == len(s):
			dst = append(dst, s[i])
		case s[i+1] >= '1' && s[i+1] <= '9':
			i++
			dst = append(dst, '$', '{', s[i], '}')
		case s[i+1] == '&':
			i++
			dst = append(dst, "${0}"...)
		case s[i+1] == '\\':
			i++
			dst = append(dst, '\\')
		default:
			dst = append(dst, s[i])
		}
	}
	return dst
}
