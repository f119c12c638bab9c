package regexpfn

import (
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

func errArgument(name string) error {
	return fault.SQL(fault.Invalid, "22023", "invalid value for parameter %q", name)
}

// optionalInt returns argument k at row i, if there is one, which must be at least least.
func optionalInt(c *kernel.Call, k, i int, otherwise, least int64, name string) (int64, error) {
	if k >= len(c.Args) {
		return otherwise, nil
	}
	v := kernel.IntArg(c, k, i)
	if v < least {
		return 0, errArgument(name)
	}
	return v, nil
}

// optionalFlags compiles argument 1 with the flags of argument k, if there is one; they can't ask for all matches.
func (m *regexpMemo) optionalFlags(c *kernel.Call, k, i int) error {
	flags := ""
	if k < len(c.Args) {
		flags = string(kernel.BytesArg(c, k, i))
	}
	all, err := m.of(kernel.BytesArg(c, 1, i), flags)
	if err == nil && all {
		err = fault.SQL(fault.Invalid, "22023", `the "global" option is not supported here`)
	}
	return err
}

// matchesFrom calls f for the matches from the start-th character (1 is the first) on, until it returns false.
func (m *regexpMemo) matchesFrom(s []byte, start int64, f func(at []int) bool) error {
	if start-1 > int64(utf8.RuneCount(s)) {
		return nil
	}
	return m.each(s, textfn.RuneOffset(s, start-1), f)
}

// groupOf returns where group is in a match, from and to; ok false: it isn't. The match stands for the first group where there are none.
func groupOf(at []int, group int64) (from, to int, ok bool) {
	if group == 1 && len(at) == 2 {
		group = 0
	}
	if group < 0 || group >= int64(len(at)/2) || at[2*group] < 0 {
		return 0, 0, false
	}
	return at[2*group], at[2*group+1], true
}

// regexpCount is regexp_count(text, pattern, start, flags).
func regexpCount(m *regexpMemo) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			start, err := optionalInt(c, 2, i, 1, 1, "start")
			if err == nil {
				err = m.optionalFlags(c, 3, i)
			}
			n := int64(0)
			if err == nil {
				err = m.matchesFrom(kernel.BytesArg(c, 0, i), start, func([]int) bool { n++; return true })
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			c.Out.Ints[i] = n
		}
	}
}

// nth returns the n-th match from start on, which the arguments 2 and 3 are; nil: there is none.
func (m *regexpMemo) nth(c *kernel.Call, i, flags int) ([]int, error) {
	start, err := optionalInt(c, 2, i, 1, 1, "start")
	if err != nil {
		return nil, err
	}
	n, err := optionalInt(c, 3, i, 1, 1, "n")
	if err != nil {
		return nil, err
	}
	if err := m.optionalFlags(c, flags, i); err != nil {
		return nil, err
	}
	s := kernel.BytesArg(c, 0, i)
	if start == 1 && n == 1 {
		return m.first(s)
	}
	var match []int
	err = m.matchesFrom(s, start, func(at []int) bool {
		if n--; n == 0 {
			match = at
		}
		return n > 0
	})
	return match, err
}

// regexpInstr is regexp_instr(text, pattern, start, n, 1 for the character behind, flags, group).
func regexpInstr(m *regexpMemo) kernel.Func {
	return func(c *kernel.Call) {
		for i := range c.N {
			if c.Null(i) {
				continue
			}
			behind, err := optionalInt(c, 4, i, 0, 0, "endoption")
			if err == nil && behind > 1 {
				err = errArgument("endoption")
			}
			var at []int
			group := int64(0)
			if err == nil {
				group, err = optionalInt(c, 6, i, 0, 0, "subexpr")
			}
			if err == nil {
				at, err = m.nth(c, i, 5)
			}
			if err != nil {
				c.Fail(i, err)
				continue
			}
			c.Out.Ints[i] = 0
			if from, to, ok := groupOf(at, group); ok {
				if behind == 1 {
					from = to
				}
				c.Out.Ints[i] = int64(utf8.RuneCount(kernel.BytesArg(c, 0, i)[:from])) + 1
			}
		}
	}
}

// regexpSubstr is regexp_substr(text, pattern, start, n, flags, group).
func regexpSubstr(m *regexpMemo) kernel.Func {
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		group, err := optionalInt(c, 5, i, 0, 0, "subexpr")
		if err != nil {
			return dst, err
		}
		at, err := m.nth(c, i, 4)
		if err != nil {
			return dst, err
		}
		from, to, ok := groupOf(at, group)
		if !ok {
			c.SetNull(i)
			return dst, nil
		}
		return append(dst, kernel.BytesArg(c, 0, i)[from:to]...), nil
	})
}

// regexpReplaceFrom is regexp_replace(text, pattern, replacement, start, n, flags): the n-th match, all where n is 0.
func regexpReplaceFrom(m *regexpMemo) kernel.Func {
	var r replacement
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		start, err := optionalInt(c, 3, i, 1, 1, "start")
		if err != nil {
			return dst, err
		}
		n, err := optionalInt(c, 4, i, 1, 0, "n")
		if err != nil {
			return dst, err
		}
		flags := ""
		if len(c.Args) > 5 {
			flags = string(kernel.BytesArg(c, 5, i))
		}
		if _, err := m.of(kernel.BytesArg(c, 1, i), flags); err != nil {
			return dst, err
		}
		s := kernel.BytesArg(c, 0, i)
		if start-1 > int64(utf8.RuneCount(s)) {
			return append(dst, s...), nil
		}
		r.template = goTemplate(r.template[:0], kernel.BytesArg(c, 2, i))
		return r.append(c.Faults(), dst, m, s, textfn.RuneOffset(s, start-1), n)
	})
}

// regexpMatch is regexp_match(text, pattern, flags): the groups of the first match, or all of it where there are none.
func regexpMatch(m *regexpMemo) kernel.Func {
	elems := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := m.optionalFlags(c, 2, i); err != nil {
			return dst, err
		}
		s := kernel.BytesArg(c, 0, i)
		at, err := m.first(s)
		if at == nil {
			c.SetNull(i)
			return dst, err
		}
		return appendGroups(dst, &elems, s, at), nil
	})
}

// regexpGroup is regexp_match(text, pattern, flags)[group].
func regexpGroup(m *regexpMemo) kernel.Func {
	return func(c *kernel.Call) {
		flags := len(c.Args) // there are none
		if flags == 4 {
			flags = 2
		}
		fixed, compiled := c.Args[1].Scalar() && flags != 2, false
		for i := range c.N {
			mark := len(c.Out.Bytes)
			if c.Null(i) || c.Faults().Overflowed() {
				c.Out.Offsets[i+1] = int32(mark)
				continue
			}
			var err error
			if !compiled {
				err = m.optionalFlags(c, flags, i)
				compiled = fixed && err == nil
			}
			var at []int
			s := kernel.BytesArg(c, 0, i)
			if err == nil {
				at, err = m.first(s)
			}
			from, to, ok := 0, 0, false
			if group := kernel.IntArg(c, len(c.Args)-1, i); group > 0 {
				from, to, ok = groupOf(at, group)
			}
			if !ok && err == nil {
				c.SetNull(i)
			}
			c.EndBytes(i, mark, append(c.Out.Bytes, s[from:to]...), err)
		}
	}
}

// appendGroups appends a match as an array of its groups, or of the whole where there is none.
func appendGroups(dst []byte, elems *record.Column, s []byte, at []int) []byte {
	if len(at) > 2 {
		at = at[2:]
	}
	elems.Reset()
	for k := 0; k < len(at); k += 2 {
		if at[k] < 0 {
			elems.AppendNull()
		} else {
			elems.AppendBytes(s[at[k]:at[k+1]])
		}
	}
	return record.AppendArray(dst, elems)
}

// regexpSplit is regexp_split_to_array(text, pattern, flags).
func regexpSplit(m *regexpMemo) kernel.Func {
	elems := record.NewColumn(record.Text, 0)
	return kernel.EachBytes(func(c *kernel.Call, dst []byte, i int) ([]byte, error) {
		if err := m.optionalFlags(c, 2, i); err != nil {
			return dst, err
		}
		elems.Reset()
		err := m.split(kernel.BytesArg(c, 0, i), func(part []byte) bool {
			elems.AppendBytes(part)
			return elems.N <= record.MaxArray
		})
		if err == nil && elems.N > record.MaxArray {
			err = kernel.ErrArraySize
		}
		if err != nil {
			return dst, err
		}
		return record.AppendArray(dst, &elems), nil
	})
}

// split calls f for what is between the matches in s, until it returns false. An empty match at the beginning, at the end or behind
// another match splits nothing.
func (m *regexpMemo) split(s []byte, f func(part []byte) bool) error {
	from, more := 0, true
	err := m.each(s, 0, func(at []int) bool {
		if at[0] == at[1] && (at[0] == from || at[0] == len(s)) {
			return true
		}
		more = f(s[from:at[0]])
		from = at[1]
		return more
	})
	if err == nil && more {
		f(s[from:])
	}
	return err
}
