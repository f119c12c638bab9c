package pattern

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/record"
)

// matchRows is the rows of one key that its partial matches may still read, numbered in order. The rows of the current
// batch are read where they are. Older ones are stored in segments, which are read only on demand, so that a long
// partial match does not make every tick read and write all its rows. The last, incomplete segment is the tail, which is
// stored in the key's entry. A segment omits rows at its beginning that were no longer needed when it was written.
//
// State: (op, matchSegments, ordered encoding of the keys, number of the segment's first row) is encoded rows, each after
// its length.
type matchRows struct {
	state  opstate.State
	prefix []byte // of the key's segments
	cols   []int  // that are stored

	first int64    // the lowest row that is kept
	base  int64    // the first row of the batch
	tail  [][]byte // the rows before base
	batch *record.Delta
	fresh []int32 // the key's rows in batch, in order

	segments map[int64][][]byte // that were read, by their first row
	decoded  map[int64]int      // positions in old
	old      *record.Delta
	key, buf []byte
}

const segmentRows = 64

func segmentOf(row int64) int64 { return row - row%segmentRows }

// reset prepares for another key, which has no rows yet.
func (r *matchRows) reset(index byte, key []byte) {
	r.prefix = append(append(r.prefix[:0], index, matchSegments), key...)
	r.first, r.base, r.tail, r.fresh = 0, 0, r.tail[:0], nil
	if len(r.decoded) > 0 {
		r.old.Reset()
		for c := range r.old.Cols {
			r.old.Cols[c].Trim()
		}
		r.segments, r.decoded = nil, nil
	}
}

// end returns the number after the last row.
func (r *matchRows) end() int64 { return r.base + int64(len(r.fresh)) }

func (r *matchRows) segmentKey(start int64) []byte {
	r.key = binary.BigEndian.AppendUint64(append(r.key[:0], r.prefix...), uint64(start))
	return r.key
}

// at returns where row n is, or nil if it is before the key's first row.
func (r *matchRows) at(n int64) (*record.Delta, int, error) {
	switch {
	case n < r.first:
		return nil, 0, nil
	case n >= r.base:
		return r.batch, int(r.fresh[n-r.base]), nil
	}
	if i, ok := r.decoded[n]; ok {
		return r.old, i, nil
	}
	if r.decoded == nil {
		r.segments, r.decoded = map[int64][][]byte{}, map[int64]int{}
	}
	rows, end := r.tail, r.base
	if start := segmentOf(n); start < segmentOf(r.base) {
		var err error
		if rows, err = r.segment(start); err != nil {
			return nil, 0, err
		}
		end = start + segmentRows
	}
	if end-n > int64(len(rows)) {
		return nil, 0, errMatchState()
	}
	r.decoded[n] = r.old.N
	r.old.N++
	return r.old, r.old.N - 1, record.DecodeRow(rows[int64(len(rows))-(end-n)], r.old, r.cols)
}

func (r *matchRows) segment(start int64) ([][]byte, error) {
	if rows, ok := r.segments[start]; ok {
		return rows, nil
	}
	value, _, err := r.state.Get(r.segmentKey(start))
	if err != nil {
		return nil, err
	}
	r.segments[start], err = splitRows(nil, bytes.Clone(value))
	return r.segments[start], err
}

func splitRows(rows [][]byte, src []byte) ([][]byte, error) {
	for len(src) > 0 {
		row, rest, ok := opstate.ReadBytes(src)
		if !ok {
			return nil, errMatchState()
		}
		rows, src = append(rows, row), rest
	}
	return rows, nil
}

// decode reads what save has appended. It keeps src.
func (r *matchRows) decode(src []byte) (err error) {
	in := opstate.NewReader(src)
	r.first, r.base = in.Int(), in.Int()
	if r.tail, err = splitRows(r.tail, in.Rest()); err == nil && (in.Failed() || r.first < 0 || int64(len(r.tail)) != r.base-max(r.first, segmentOf(r.base))) {
		return errMatchState()
	}
	return err
}

// save discards the rows before keep, writes the segments that the batch has completed, and appends the tail to dst.
func (r *matchRows) save(dst []byte, keep int64) ([]byte, error) {
	keep = max(keep, r.first)
	for start := segmentOf(r.first); start < min(segmentOf(r.base), segmentOf(keep)); start += segmentRows {
		if err := r.state.Delete(r.segmentKey(start)); err != nil {
			return nil, err
		}
	}
	tail := segmentOf(r.end())
	for start := max(segmentOf(r.base), segmentOf(keep)); start < tail; start += segmentRows {
		if err := r.state.Set(r.segmentKey(start), r.appendRows(nil, max(start, keep), start+segmentRows)); err != nil {
			return nil, err
		}
	}
	return r.appendRows(binary.AppendVarint(binary.AppendVarint(dst, keep), r.end()), max(tail, keep), r.end()), nil
}

// appendRows encodes rows of the tail and the batch.
func (r *matchRows) appendRows(dst []byte, from, to int64) []byte {
	for n := from; n < to; n++ {
		if n < r.base {
			dst = appendSized(dst, r.tail[int64(len(r.tail))-(r.base-n)])
			continue
		}
		r.buf = record.AppendRow(r.buf[:0], r.batch, r.cols, int(r.fresh[n-r.base]))
		dst = appendSized(dst, r.buf)
	}
	return dst
}

func appendSized(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func errMatchState() error {
	return opstate.Corrupted("the state of MATCH_RECOGNIZE cannot be decoded")
}
