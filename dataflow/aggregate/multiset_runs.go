package aggregate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/record"
)

// With plan.Agg.Runs, a multiset stores adjacent elements of a list as one value, so that the list needs about the memory of its result. A run is:
//
//	the order columns of its first element
//	for each element, the length of its arguments (uvarint) and the arguments
//	the total length of the elements, plus runMark (4 bytes)
//
// No other element sorts within a run, so the result does not depend on where runs end.
const (
	runMark     = 1 << 31
	maxRunBytes = 2 << 10 // unless one element is larger
)

// updateRuns is update for a set with runs and one filter.
func (m *multiset) updateRuns(slots []int32, in *record.Delta) error {
	m.pair.Reset()
	m.passed = m.passed[:0]
	last, args := len(m.order)-1, m.cols[len(m.cols)-m.args:]
	var prefix, element []byte
	appendPrefix := func(dst []byte, row int) []byte {
		for k := range last {
			dst = sortkey.AppendValue(dst, &in.Cols[m.cols[k]], row, &m.order[k])
		}
		return dst
	}
	for rows := m.rowsBySlot(slots, in); len(rows) > 0; {
		first := rows[0]
		prefix = appendPrefix(prefix[:0], first)
		m.key = sortkey.AppendValue(append(m.key[:0], prefix...), &in.Cols[m.cols[last]], first, &m.order[last])
		start := len(m.key)
		for ; len(rows) > 0 && slots[rows[0]] == slots[first] && len(m.key)-start < maxRunBytes; rows = rows[1:] {
			if element = appendPrefix(element[:0], rows[0]); !bytes.Equal(element, prefix) {
				break
			}
			element = record.AppendRow(element[:0], in, args, rows[0])
			m.key = append(binary.AppendUvarint(m.key, uint64(len(element))), element...)
		}
		m.key = binary.BigEndian.AppendUint32(m.key, uint32(len(m.key)-start)|runMark)
		m.pair.Cols[0].AppendInt(int64(slots[first]))
		m.pair.Cols[1].AppendBytes(m.key)
		m.pair.N++
		m.touched[slots[first]], m.passed = true, append(m.passed, in.Weight(first))
	}
	return m.count()
}

// rowsBySlot returns the rows that have a value for the set's only filter, by slot and then in their order.
func (m *multiset) rowsBySlot(slots []int32, in *record.Delta) []int {
	rows, f := make([]int, 0, in.N), m.filters[0]
	for i := range slots {
		passes := in.Weight(i) != 0 && (f < 0 || !in.Cols[f].Null(i) && in.Cols[f].Bools[i])
		if passes && !(m.skipNulls && slices.ContainsFunc(m.cols[len(m.cols)-m.args:], func(c int) bool { return in.Cols[c].Null(i) })) {
			rows = append(rows, i)
		}
	}
	slices.SortFunc(rows, func(a, b int) int { return cmp.Or(cmp.Compare(slots[a], slots[b]), cmp.Compare(a, b)) })
	return rows
}

// eachOfRuns returns a callback for each that passes the elements of a run to fn, in the form that decode reads.
func eachOfRuns(fn func(key []byte, n int64) (bool, error)) func(key []byte, n int64) (bool, error) {
	var one []byte
	return func(key []byte, n int64) (bool, error) {
		end := len(key) - 4
		if end < 0 || binary.BigEndian.Uint32(key[end:])&runMark == 0 {
			return fn(key, n)
		}
		start := end - int(binary.BigEndian.Uint32(key[end:])&^runMark)
		for run := key[max(start, 0):end]; len(run) > 0; {
			element, rest, ok := opstate.ReadBytes(run)
			if !ok || start < 0 {
				return false, opstate.Corrupted("the elements of a list cannot be decoded")
			}
			one, run = binary.BigEndian.AppendUint32(append(one[:0], element...), uint32(len(element))), rest
			if more, err := fn(one, n); !more || err != nil {
				return false, err
			}
		}
		return true, nil
	}
}
