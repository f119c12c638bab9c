package store

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// Clients poll small views. A scan of the store would flush the view each time, and skip every row that has been deleted since the last
// compaction. A partition with few rows therefore keeps the result of a scan, and later scans apply the output deltas to it.

// The bounds of that result. maxSmallBytes also bounds the deltas that one scan applies.
const (
	maxSmallRows  = 256
	maxSmallBytes = 32 << 10
)

// SmallRows is all rows of a partition as of a tick, in the order of their stored keys.
type SmallRows struct {
	tick ids.Tick
	rows *record.Delta // nil if they have exceeded the bounds
}

// Add appends the next rows of a scan.
func (s *SmallRows) Add(d *record.Delta) {
	if s.rows == nil || s.rows.N+d.N > maxSmallRows || s.rows.Bytes()+d.Bytes() > maxSmallBytes {
		s.rows = nil
		return
	}
	s.rows.AppendAll(d)
}

func (s *SmallRows) memory() int {
	if s.rows == nil {
		return 0
	}
	return int(s.rows.Bytes())
}

// NewSmallRows returns an empty collection for a scan of all rows and columns at a tick, or nil if the partition would not keep it.
func (p *Partition) NewSmallRows(tick ids.Tick) *SmallRows {
	c := p.o.Codec
	if !p.o.Last || c.layout == appended || c.expiring || p.rows.count > maxSmallRows {
		return nil
	}
	return &SmallRows{tick: tick, rows: c.newRows()}
}

// KeepSmallRows keeps the result of a complete scan, unless the partition has a later one.
func (p *Partition) KeepSmallRows(s *SmallRows) {
	if p.small.rows == nil || p.small.tick < s.tick {
		p.small = *s
	}
}

// SmallAsOf returns all rows as of a tick, or nil if they must be scanned. last is the last tick with output. Nobody changes the result.
func (p *Partition) SmallAsOf(tick, last ids.Tick) *record.Delta {
	s := &p.small
	switch {
	case tick < p.deltas.floor: // the kept rows may have been erased since
		return nil
	case s.rows == nil || last <= min(tick, s.tick) || tick == s.tick:
		return s.rows
	case tick < s.tick:
		return nil
	}
	rows := p.advanceSmall(tick)
	if *s = (SmallRows{}); rows != nil && (last > tick || countOf(rows) == p.rows.count) {
		*s = SmallRows{tick, p.o.Codec.newRows()}
		s.Add(rows)
	}
	return s.rows
}

// advanceSmall returns the kept rows with the changes up to a tick, or nil if those are too many or unreadable. A scan then reports any error.
func (p *Partition) advanceSmall(tick ids.Tick) *record.Delta {
	c := p.o.Codec
	deltas, all, err := p.deltas.between(p.o.Store, p.small.tick, tick, maxSmallBytes)
	if err != nil || !all || len(deltas) == 1 && deltas[0].full() > maxSmallBytes {
		return nil
	}
	sum := rowSum{codec: c, rows: map[string]summedRow{}}
	sum.add(p.small.rows)
	for i := range deltas {
		d, err := deltas[i].Decoded(c.changes)
		if err != nil {
			return nil
		}
		sum.add(d)
	}
	rows := c.newRows()
	for _, key := range slices.Sorted(maps.Keys(sum.rows)) {
		if r := sum.rows[key]; r.weight != 0 {
			rows.AppendRow(r.in, r.at, r.weight)
		}
	}
	return rows
}

// rowSum adds up deltas by stored key.
type rowSum struct {
	codec *Codec
	rows  map[string]summedRow
	key   []byte
}

// summedRow locates the last inserted version of a row.
type summedRow struct {
	in     *record.Delta
	at     int
	weight int64
}

func (s *rowSum) add(d *record.Delta) {
	for i := range d.N {
		s.key = s.codec.appendKey(s.key[:0], d, i)
		r := s.rows[string(s.key)]
		if r.weight += d.Weight(i); d.Weight(i) > 0 || r.in == nil {
			r.in, r.at = d, i
		}
		s.rows[string(s.key)] = r
	}
}

func countOf(rows *record.Delta) (n int64) {
	for i := range rows.N {
		n += rows.Weight(i)
	}
	return n
}
