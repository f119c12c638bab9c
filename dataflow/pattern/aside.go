package pattern

import (
	"fmt"

	"github.com/millrace/millrace/dataflow/operator"
)

// A key that exceeds a limit is set aside permanently. Restarting its search later could report a match that begins within one that was lost.

func (m *matcher) asideKey() []byte {
	m.buf = append(append(m.buf[:0], m.index, matchAside), m.key[2:]...)
	return m.buf
}

// isAside reports whether the current key has been set aside.
func (m *matcher) isAside() (bool, error) {
	if !m.asides {
		return false, nil
	}
	_, ok, err := m.state.Get(m.asideKey())
	return ok, err
}

// setAside discards the partial matches of the current key, and its remaining rows.
func (m *matcher) setAside(rows []int32) error {
	m.search.reset()
	if err := m.state.Set(m.asideKey(), nil); err != nil {
		return err
	}
	return m.leaveOut(rows)
}

// leaveOut counts the rows of a key that has been set aside as errors. They still advance its time, so that other keys see no difference.
func (m *matcher) leaveOut(rows []int32) error {
	if len(rows) > 0 {
		in, last := &m.pending.Rows, int(rows[len(rows)-1])
		m.advanceTo(in.Cols[m.time].Ints[last])
		key := operator.KeyText(in, m.plan.Keys, last)
		m.errs.LeaveOut(fmt.Errorf("MATCH_RECOGNIZE has set the key (%s) aside, because its partial matches exceeded a limit", key), int64(len(rows)))
	}
	return m.save()
}
