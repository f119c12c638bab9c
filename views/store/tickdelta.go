package store

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// TickDelta is a target's output delta of one tick: encoded by record.MarshalDelta or, for the stages that read it in
// this process, as it is. Nobody changes it.
type TickDelta struct {
	Tick ids.Tick
	raw  []byte        // nil: see rows
	more [][]byte      // what comes behind raw, where the rows are encoded in pieces
	rows *record.Delta // nil: see raw

	placed []*storage.Placed // of raw and more, those that lie in the store until the rows are stored, and nil: see read
	block  *storage.Placed   // a block of the delta log with this delta alone, until that is stored; nil: see raw
}

// lies tells whether some of the delta isn't in memory.
func (d *TickDelta) lies() bool {
	return d.block != nil || slices.ContainsFunc(d.placed, func(p *storage.Placed) bool { return p != nil })
}

// placedOverhead is about what a placed piece takes in memory.
const placedOverhead = 160

// addPiece adds the next block of the delta's rows, encoded, or where that lies.
func (d *TickDelta) addPiece(raw []byte, placed *storage.Placed) {
	if d.raw == nil && d.placed == nil {
		d.raw = raw
	} else {
		d.more = append(d.more, raw)
	}
	d.placed = append(d.placed, placed)
}

// read returns the delta with its pieces in memory.
func (d TickDelta) read() (TickDelta, error) {
	if d.block != nil {
		block, err := d.block.Value()
		if err == nil {
			d, _, err = cutDelta(block)
		}
		return d, err
	}
	out := TickDelta{Tick: d.Tick, raw: d.raw, more: d.more, rows: d.rows}
	out.more = slices.Clone(d.more)
	for i, p := range d.placed {
		if p == nil {
			continue
		}
		raw, err := p.Value()
		if err != nil {
			return out, err
		}
		if i == 0 {
			out.raw = raw
		} else {
			out.more[i-1] = raw
		}
	}
	return out, nil
}

// Decoded returns the rows.
func (d *TickDelta) Decoded(s record.Schema) (*record.Delta, error) {
	if d.rows != nil {
		return d.rows, nil
	}
	first, err := record.UnmarshalDelta(d.raw, s)
	if err != nil || len(d.more) == 0 {
		return first, err
	}
	all := withWeights(first)
	for _, raw := range d.more {
		next, err := record.UnmarshalDelta(raw, s)
		if err != nil {
			return nil, err
		}
		all.AppendAll(next)
	}
	return all, nil
}

// withWeights returns a delta in memory of its own, with weights.
func withWeights(d *record.Delta) *record.Delta {
	out := d.Clone()
	if out.Weights == nil {
		out.Weights = slices.Repeat([]int64{1}, d.N)
	}
	return out
}

// encodedBytes is the size of the delta as it is stored, in one piece.
func (d *TickDelta) encodedBytes() int {
	if d.rows != nil {
		return record.EncodedBytes(d.rows)
	}
	return len(d.raw)
}

// maxEncodedCopy is the size in bytes up to which a delta is encoded as a whole. No account includes that copy.
const maxEncodedCopy = 4 << 20

// encode adds the delta to a block; it takes n bytes there.
func (d *TickDelta) encode(block *storage.LongValue, n int) {
	switch {
	case d.rows == nil:
		block.Add(d.raw)
	case n > maxEncodedCopy:
		record.WriteDelta(d.rows, block.Add)
	default:
		record.MarshalDelta(block.Room(n)[:0], d.rows)
	}
}

// size is about what the delta takes in memory, in bytes.
func (d *TickDelta) size() int {
	if d.rows != nil {
		return int(d.rows.Bytes()) + recentOverhead
	}
	if d.block != nil {
		return recentOverhead + placedOverhead
	}
	n := len(d.raw) + recentOverhead + len(d.placed)*placedOverhead
	for _, raw := range d.more {
		n += len(raw) + recentOverhead
	}
	return n
}

// full is about what the delta takes once it is decoded.
func (d *TickDelta) full() int {
	if d.rows != nil {
		return d.size()
	}
	n := record.FullBytes(d.raw) + recentOverhead
	for _, raw := range d.more {
		n += record.FullBytes(raw) + recentOverhead
	}
	return n
}

// appendHead appends what comes before a delta of so many bytes in a block.
func appendHead(dst []byte, tick ids.Tick, size int) []byte {
	return binary.AppendUvarint(binary.BigEndian.AppendUint64(dst, uint64(tick)), uint64(size))
}

// cutDelta returns the first delta of a block.
func cutDelta(block []byte) (d TickDelta, rest []byte, err error) {
	if len(block) > 8 {
		n, w := binary.Uvarint(block[8:])
		if w > 0 && n <= uint64(len(block)-8-w) {
			end := 8 + w + int(n)
			return TickDelta{Tick: ids.Tick(binary.BigEndian.Uint64(block)), raw: block[8+w : end : end]}, block[end:], nil
		}
	}
	return d, nil, fault.New(fault.Corrupted, "a stored output delta of a view is truncated")
}
