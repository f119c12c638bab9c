package sortkey

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/opstate"
)

// Row refers to an encoded row in an arena, which is a byte slice that many rows share.
type Row struct {
	// Weight is the row's multiplicity.
	Weight int64
	// Start is the offset of the sort keys.
	Start int32
	// Tie is the offset of the tiebreaker.
	Tie int32
	// End is the offset after the row.
	End int32
	// Input is the row's index in the tick's input plus one, or 0 for a stored row.
	Input int32
}

// Malformed returns the error for a list of rows that cannot be decoded.
func Malformed() error { return opstate.Corrupted("a row of a top-N cannot be decoded") }

// Version is the first byte of a state entry that contains a list of rows.
//
//	version (1 byte)
//	how many entries with further rows there are (uvarint)
//	the bucket under which the group is listed to expire, and the last one of its rows (varints), if rows expire
//	rows in order: length without itself (uvarint), weight (varint), bytes up to the tie (uvarint), bytes
const Version = 1

// DecodeRows appends the rows that AppendRow has written to arena[at:].
func DecodeRows(dst []Row, arena []byte, at int) ([]Row, error) {
	for at < len(arena) {
		v, rest, ok := opstate.ReadBytes(arena[at:])
		if !ok {
			return dst, Malformed()
		}
		end := len(arena) - len(rest)
		r := Row{End: int32(end)}
		var tie uint64
		if r.Weight, v, ok = opstate.ReadInt(v); ok {
			tie, v, ok = opstate.ReadUint(v)
		}
		if !ok || tie > uint64(len(v)) {
			return dst, Malformed()
		}
		r.Start = int32(end - len(v))
		r.Tie = r.Start + int32(tie)
		dst = append(dst, r)
		at = end
	}
	return dst, nil
}

// AppendRow appends the stored form of r: the length of the rest (uvarint), the weight (varint), the length of the sort keys
// (uvarint), and the encoded row.
func AppendRow(dst []byte, r *Row, arena []byte) []byte {
	var head [2 * binary.MaxVarintLen64]byte
	h := binary.AppendUvarint(binary.AppendVarint(head[:0], r.Weight), uint64(r.Tie-r.Start))
	dst = binary.AppendUvarint(dst, uint64(len(h)+int(r.End-r.Start)))
	dst = append(dst, h...)
	return append(dst, arena[r.Start:r.End]...)
}

// Sort sorts rows and adds up the weights of equal ones.
func Sort(rows []Row, arena []byte) []Row {
	if len(rows) < 2 {
		return rows
	}
	slices.SortFunc(rows, func(a, b Row) int { return bytes.Compare(arena[a.Start:a.End], arena[b.Start:b.End]) })
	n := 0
	for i := 1; i < len(rows); i++ {
		if a, b := &rows[n], &rows[i]; bytes.Equal(arena[a.Start:a.End], arena[b.Start:b.End]) {
			a.Weight += b.Weight
			continue
		}
		n++
		rows[n] = rows[i]
	}
	return rows[:n+1]
}

// Merge appends the sum of two sorted lists to dst, without rows of weight 0.
func Merge(dst, a, b []Row, arena []byte) []Row {
	for len(a) > 0 || len(b) > 0 {
		var r Row
		order := -1
		switch {
		case len(a) == 0:
			order = 1
		case len(b) > 0:
			order = bytes.Compare(arena[a[0].Start:a[0].End], arena[b[0].Start:b[0].End])
		}
		switch {
		case order < 0:
			r, a = a[0], a[1:]
		case order > 0:
			r, b = b[0], b[1:]
		default:
			r = a[0]
			r.Weight += b[0].Weight
			a, b = a[1:], b[1:]
		}
		if r.Weight != 0 {
			dst = append(dst, r)
		}
	}
	return dst
}
