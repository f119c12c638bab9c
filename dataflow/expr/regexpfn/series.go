package regexpfn

import (
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

func regexpSeries(f func(m *regexpMemo) kernel.SetFunc, element record.Type) kernel.SetImpl {
	return kernel.SetImpl{Columns: []record.Type{element}, New: func(*kernel.SetCall) kernel.SetFunc {
		return f(&regexpMemo{})
	}}
}

// regexpSplits is regexp_split_to_table.
func regexpSplits(m *regexpMemo) kernel.SetFunc {
	return func(s *kernel.SetCall, i int, next func() bool) error {
		if err := m.ofSeries(s, i); err != nil || s.AnyNull(i) {
			return err
		}
		return m.split(s.Bytes(0, i), func(part []byte) bool {
			s.Elements[0].AppendBytes(part)
			return next()
		})
	}
}

// ofSeries compiles the expression and flags of row i.
func (m *regexpMemo) ofSeries(s *kernel.SetCall, i int) error {
	if s.AnyNull(i) {
		return nil
	}
	flags := ""
	if len(s.Args) == 3 {
		flags = string(s.Bytes(2, i))
	}
	_, err := m.of(s.Bytes(1, i), flags)
	return err
}

// regexpMatches gives the first match, or all with the flag g, as regexp_match does.
func regexpMatches(m *regexpMemo) kernel.SetFunc {
	var array []byte
	groups := record.NewColumn(record.Text, 0)
	return func(s *kernel.SetCall, i int, next func() bool) error {
		if err := m.ofSeries(s, i); err != nil || s.AnyNull(i) {
			return err
		}
		text := s.Bytes(0, i)
		return m.each(text, 0, func(at []int) bool {
			array = appendGroups(array[:0], &groups, text, at)
			s.Elements[0].AppendBytes(array)
			return next() && m.all
		})
	}
}
