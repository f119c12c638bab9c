package subscribe

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/progress"
)

// maxMergedBytes bounds the net change that a subscription merges from sub-ticks.
const maxMergedBytes = 4 << 20

// subTickMerger hides the sub-ticks of bulk transactions from a subscriber; see views.TickStep. It adds up their changes, and passes on the net
// change as one tick. If that exceeds maxMergedBytes, the subscriber receives it as several consecutive ticks instead.
type subTickMerger struct {
	next func(change) error

	tick  ids.Tick       // the last one with changes in rows
	rows  *record.Delta  // distinct rows with their net weights; nil if nothing is held
	index map[string]int // the position of each row, by its encoding
	bytes int
	key   []byte
}

// take accepts changes and progress in tick order.
func (m *subTickMerger) take(c change) error {
	whole := progress.WholeTick(m.tick)
	if c.rows == nil && m.rows != nil && c.tick < whole {
		return nil // the subscriber must not resume after changes that are still held
	}
	if m.rows != nil && (c.rows == nil || c.tick > whole || c.tick > m.tick && m.bytes > maxMergedBytes) {
		if err := m.flush(); err != nil {
			return err
		}
	}
	if c.rows == nil || m.rows == nil && c.tick%progress.TickStep == 0 {
		return m.next(c)
	}
	m.add(c)
	return nil
}

func (m *subTickMerger) add(c change) {
	columns := make([]int, len(c.rows.Cols))
	for i := range columns {
		columns[i] = i
	}
	if m.tick = c.tick; m.rows == nil {
		m.rows, m.index = &record.Delta{Weights: []int64{}}, map[string]int{}
		for i := range columns {
			m.rows.Cols = append(m.rows.Cols, record.NewColumn(c.rows.Cols[i].Type, 0))
		}
	}
	const entryBytes = 64
	for i := range c.rows.N {
		m.key = record.AppendRow(m.key[:0], c.rows, columns, i)
		if at, ok := m.index[string(m.key)]; ok {
			m.rows.Weights[at] += c.rows.Weight(i)
			continue
		}
		m.index[string(m.key)] = m.rows.N
		m.rows.AppendRow(c.rows, i, c.rows.Weight(i))
		m.bytes += 2*len(m.key) + entryBytes
	}
}

// flush passes on the net change as a complete tick.
func (m *subTickMerger) flush() error {
	var changed []int32
	for i, w := range m.rows.Weights {
		if w != 0 {
			changed = append(changed, int32(i))
		}
	}
	rows := m.rows.Gathered(changed)
	m.rows, m.index, m.bytes = nil, nil, 0
	if rows.N == 0 {
		return nil
	}
	if err := m.next(change{m.tick, rows}); err != nil {
		return err
	}
	return m.next(change{tick: m.tick})
}
