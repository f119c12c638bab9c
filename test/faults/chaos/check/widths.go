package check

// Widening says that the stream of events has a multiple of its partitions after a tick.
type Widening struct {
	After    uint64
	From, To uint32
}

// widen applies the widenings before a tick. A new partition inherits the event time of the partition from which its keys come.
func (m *model) widen(tick uint64) {
	for ; len(m.widenings) > 0 && m.widenings[0].After < tick; m.widenings = m.widenings[1:] {
		w := m.widenings[0]
		for p := w.From; p < w.To; p++ {
			if mark, ok := m.marks[p%w.From]; ok {
				m.marks[p] = mark
			}
		}
	}
}

// mayFollow reports whether a record of a key is in a partition that the key can have after an earlier record.
func mayFollow(earlier, later Record, widenings []Widening) bool {
	for _, w := range widenings {
		if earlier.Tick <= w.After && w.After < later.Tick {
			return later.Partition%w.From == earlier.Partition
		}
	}
	return later.Partition == earlier.Partition
}
