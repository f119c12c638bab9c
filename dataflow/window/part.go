package window

import (
	"bytes"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// maxPartRows bounds the rows of a partition that are computed at once, each counted as often as it is there.
const maxPartRows = 1 << 24

// windowPart is rows of one partition that follow each other: whole leaves of its tree, with what the tick changes.
type windowPart struct {
	data *record.Delta // each different row once
	cols []int
	rows []windowRow
	keys []byte // the order's bytes of all rows

	begins, ends bool  // no row that matters is before it, or after it
	leaves       []int // the rows that leaves begin with
	changed      int   // the first row that changes and wasn't in the part before
	after        int   // the first row after all changes
	settled      int   // a row whose prefix is as it was before the tick, to the functions that look at it
	done         int   // rows before it were in the part before, which emitted what changed of them
	from, to     int   // the rows that may change

	ahead    prefix
	was, is  placedRows
	numbered int // how often it was
}

type windowRow struct {
	from, to      int // of the order's bytes in keys
	before, after int64
}

// placedRows is the rows of a part as they were or as they are, one after the other, each as often as it is there.
type placedRows struct {
	*windowPart
	place  []int32 // -> rows
	first  []int   // rows -> its first place; one more at the end
	group  []int32 // place -> its group of peers
	starts []int32 // group -> its first place; one more at the end
	joined bool    // the first group has begun before the part
}

func (p *windowPart) init(s record.Schema) {
	p.data = record.NewDelta(s, 0)
	for c := range s {
		p.cols = append(p.cols, c)
	}
	p.was.windowPart, p.is.windowPart = p, p
}

func (p *windowPart) reset() {
	p.data.Reset()
	for c := range p.data.Cols {
		p.data.Cols[c].Trim()
	}
	p.rows, p.keys, p.leaves = p.rows[:0], p.keys[:0], p.leaves[:0]
	p.changed, p.after, p.done = -1, 0, 0
}

// shrink gives back the room that a large part took.
func (p *windowPart) shrink() {
	if cap(p.rows) > 16*batch.ChunkRows || cap(p.was.place) > 16*batch.ChunkRows || cap(p.is.place) > 16*batch.ChunkRows || cap(p.keys) > 16*buffer.KeptBytes {
		data := make([]record.Column, len(p.data.Cols))
		for c := range data {
			data[c] = record.NewColumn(p.data.Cols[c].Type, 0)
		}
		p.data.Cols = data
		p.rows, p.keys, p.leaves, p.was, p.is = nil, nil, nil, placedRows{windowPart: p}, placedRows{windowPart: p}
	}
}

// version returns the rows as they were (0) or as they are.
func (p *windowPart) version(v int) *placedRows {
	if v == 0 {
		return &p.was
	}
	return &p.is
}

// add appends a row, which comes after those before it.
func (p *windowPart) add(k rowtree.Key, before, after int64) error {
	if err := record.DecodeRow(k.Row, p.data, p.cols); err != nil {
		return err
	}
	p.data.N++
	from := len(p.keys)
	p.keys = append(p.keys, k.Order...)
	p.rows = append(p.rows, windowRow{from, len(p.keys), before, after})
	if len(p.rows) > maxPartRows {
		return tooManyRows()
	}
	return nil
}

// keyOf returns where row i is in the partition.
func (p *windowPart) keyOf(i int) rowtree.Key {
	r := &p.rows[i]
	return rowtree.Key{Order: bytes.Clone(p.keys[r.from:r.to]), Row: record.AppendRow(nil, p.data, p.cols, i)}
}

func tooManyRows() error {
	return fault.New(fault.TooLarge, "window functions need more than %d rows of a partition at once", maxPartRows)
}

// number places the rows as they were and as they are.
func (p *windowPart) number() error {
	p.numbered++
	if err := p.was.number(func(r *windowRow) int64 { return r.before }); err != nil {
		return err
	}
	return p.is.number(func(r *windowRow) int64 { return r.after })
}

// number puts the rows in places, each as often as weight says, and peers in groups.
func (p *placedRows) number(weight func(*windowRow) int64) error {
	p.place, p.first, p.group, p.starts = p.place[:0], p.first[:0], p.group[:0], p.starts[:0]
	var last []byte
	for i := range p.rows {
		r := &p.rows[i]
		p.first = append(p.first, len(p.place))
		n := rowtree.Copies(weight(r))
		if n == 0 {
			continue
		}
		if n > maxPartRows || len(p.place)+int(n) > maxPartRows {
			return tooManyRows()
		}
		if key := p.keys[r.from:r.to]; len(p.place) == 0 || !bytes.Equal(key, last) {
			p.starts = append(p.starts, int32(len(p.place)))
			last = key
		}
		for range n {
			p.place = append(p.place, int32(i))
			p.group = append(p.group, int32(len(p.starts)-1))
		}
	}
	p.first = append(p.first, len(p.place))
	p.starts = append(p.starts, int32(len(p.place)))
	p.joined = p.ahead.rows > 0 && len(p.place) > 0 && bytes.Equal(p.ahead.last, p.orderOf(0))
	return nil
}

// orderOf returns the order's bytes of the row at a place.
func (p *placedRows) orderOf(place int) []byte {
	r := &p.rows[p.place[place]]
	return p.keys[r.from:r.to]
}

// peers returns the places of the peers of place i.
func (p *placedRows) peers(i int) (lo, hi int) {
	g := p.group[i]
	return int(p.starts[g]), int(p.starts[g+1])
}

// groupsBefore returns how many groups of peers begin before the part's first one.
func (p *placedRows) groupsBefore() int64 {
	if p.joined {
		return p.ahead.groups - 1
	}
	return p.ahead.groups
}

// before returns how many rows and groups there are before a place of the partition, how many of its rows are in the last
// group, and the order's bytes of that.
func (p *placedRows) before(place int) prefix {
	if place == 0 {
		return p.ahead
	}
	g := p.group[place-1]
	out := prefix{rows: p.ahead.rows + int64(place), groups: p.groupsBefore() + int64(g) + 1, tail: int64(place) - int64(p.starts[g]), last: p.orderOf(place - 1)}
	if g == 0 && p.joined {
		out.tail += p.ahead.tail
	}
	return out
}
