package join

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/dataflow/dense"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/record"
)

// The rows of one side of a join that have one key are a group. Its head is the entry at the group's key:
//
//	version (1 byte), layout (1 byte)
//	the sum of the weights of the rows (varint), if the other side asks for it
//	the bucket of time under which the group is listed to expire (varint), if rows expire
//	layout groupTail: the first and the next number of a segment (uvarints)
//	layout groupHashed+d: the bytes of all rows (uvarint)
//	rows
//
// A small group has all its rows there (layout groupPacked), so that finding them is one Get. A large one has segments at the
// group's key and a number (4 bytes, big endian): a version byte and rows. Rows of a side that is only appended to go to
// the head, whose rows become the next segment when they are many (groupTail). Otherwise a row's segment is the
// lowest d bits of its hash (groupHashed+d), where it is found again to be taken back.
//
// A row is its length without itself (uvarint), its weight (varint), the number of its matches (varint) if that is
// kept, the bucket of time in which it expires (varint) if it does, the bytes of its early columns (uvarint) if there are
// early and late ones, and the columns, early ones first, each in record's row encoding.
//
// With plan.Join.Dense, keys and columns have the encodings of package dense, and a head has no version. A row begins with twice its length, plus 1
// if its weight follows. The weight is otherwise 1.
const (
	joinVersion = 1
	groupPacked = 0
	groupHashed = 0 // and d more, 1 to maxDepth
	groupTail   = 255
	maxDepth    = 20
	headBytes   = 2
)

// maxSegment is the bytes of rows from which on a group is split, and its segments are. A segment is written whole when
// one of its rows changes.
const maxSegment = 4 << 10

// maxHashed is the bytes of a segment of a hashed group, about, beyond which there will be more segments. They are small: of
// a segment all rows are read and written when one changes, and changes of a tick lie anywhere.
const maxHashed = maxSegment / 8

// maxSegments bounds what a damaged head can make a reader look for.
const maxSegments = 1 << 26

// groupHead is the decoded head of a group.
type groupHead struct {
	there  bool
	layout byte
	total  int64
	due    int64 // bucket, or never
	first  uint64
	next   uint64
	bytes  uint64
	at, to int // of its rows in the arena
	// resting is the bytes of the rows in the head, where they weren't read.
	resting int
}

func (h *groupHead) split() bool { return h.there && h.layout != groupPacked }

// groupRow is one stored row; its bytes are in an arena.
type groupRow struct {
	weight  int64
	matches int64
	due     int64
	past    bool  // matches no row that can still come
	at      int32 // of the early columns
	late    int32 // of the late columns
	to      int32
}

// groupCodec is what the groups of a side hold.
type groupCodec struct {
	total   bool
	matches bool
	expires bool
	parted  bool // there are early and late columns
	allLate bool // there are no early ones
	dense   bool // see plan.Join.Dense
}

// appendKey appends one column of a group's key.
func (g *groupCodec) appendKey(dst []byte, c *record.Column, i int) []byte {
	if g.dense {
		return dense.AppendKey(dst, c, i)
	}
	return record.AppendOrdered(dst, c, i)
}

func (g *groupCodec) decodeKey(src []byte, c *record.Column) (rest []byte, err error) {
	if g.dense {
		return dense.DecodeKey(src, c)
	}
	return record.DecodeOrdered(src, c)
}

// appendColumns appends the early or the late columns of a row.
func (g *groupCodec) appendColumns(dst []byte, d *record.Delta, cols []int, i int) []byte {
	if g.dense {
		return dense.AppendRow(dst, d, cols, i)
	}
	return record.AppendRow(dst, d, cols, i)
}

func (g *groupCodec) decodeColumns(src []byte, d *record.Delta, cols []int) error {
	if g.dense {
		return dense.DecodeRow(src, d, cols)
	}
	return record.DecodeRow(src, d, cols)
}

// rowLength decodes the first field of a row. n is the size of that field, as for binary.Uvarint.
func (g *groupCodec) rowLength(row []byte) (length uint64, n int, hasWeight bool) {
	if length, n = binary.Uvarint(row); g.dense {
		return length >> 1, n, length&1 != 0
	}
	return length, n, true
}

// head decodes the head of a group, which is arena[at:].
func (g *groupCodec) head(arena []byte, at int) (groupHead, error) {
	v := arena[at:]
	h := groupHead{there: true, due: timeindex.Never, to: len(arena)}
	if len(v) == 0 || !g.dense && (len(v) < headBytes || v[0] != joinVersion) {
		return h, opstate.Corrupted("a join group is stored in an unknown format version")
	}
	if !g.dense {
		v = v[1:]
	}
	h.layout = v[0]
	// After the first field that doesn't decode the others are left alone, and `ok` says so once at the end.
	rest, ok := v[1:], true
	if g.total {
		h.total, rest, ok = opstate.ReadInt(rest)
	}
	if ok && g.expires {
		h.due, rest, ok = opstate.ReadInt(rest)
	}
	switch {
	case !ok || h.layout == groupPacked:
	case h.layout == groupTail:
		h.first, rest, ok = opstate.ReadUint(rest)
		if ok {
			h.next, rest, ok = opstate.ReadUint(rest)
		}
		ok = ok && h.first <= h.next && h.next-h.first <= maxSegments && h.next <= math.MaxUint32
	case h.layout <= maxDepth:
		h.bytes, rest, ok = opstate.ReadUint(rest)
		ok = ok && len(rest) == 0
	default:
		ok = false
	}
	if !ok {
		return h, opstate.Corrupted("a group of a join has an entry that cannot be decoded")
	}
	h.at = len(arena) - len(rest)
	return h, nil
}

// appendHead appends h without its rows.
func (g *groupCodec) appendHead(dst []byte, h *groupHead) []byte {
	if !g.dense {
		dst = append(dst, joinVersion)
	}
	dst = append(dst, h.layout)
	if g.total {
		dst = binary.AppendVarint(dst, h.total)
	}
	if g.expires {
		dst = binary.AppendVarint(dst, h.due)
	}
	switch {
	case h.layout == groupPacked:
	case h.layout == groupTail:
		dst = binary.AppendUvarint(dst, h.first)
		dst = binary.AppendUvarint(dst, h.next)
	default:
		dst = binary.AppendUvarint(dst, h.bytes)
	}
	return dst
}

// rows decodes arena[at:to], without its columns.
func (g *groupCodec) rows(dst []groupRow, arena []byte, at, to int) ([]groupRow, error) {
	v := arena[:to]
	for at < to {
		size, n, hasWeight := g.rowLength(v[at:])
		if n <= 0 || size > uint64(to-at-n) {
			return dst, badGroup()
		}
		at += n
		end := at + int(size)
		r := groupRow{weight: 1, due: timeindex.Never, to: int32(end)}
		rest, ok := v[at:end], true
		if hasWeight {
			r.weight, rest, ok = opstate.ReadInt(rest)
		}
		if ok && g.matches {
			r.matches, rest, ok = opstate.ReadInt(rest)
		}
		if ok && g.expires {
			r.due, rest, ok = opstate.ReadInt(rest)
		}
		early := uint64(len(rest))
		switch {
		case ok && g.parted:
			early, rest, ok = opstate.ReadUint(rest)
			ok = ok && early <= uint64(len(rest))
		case g.allLate:
			early = 0
		}
		if !ok {
			return dst, badGroup()
		}
		r.at = int32(end - len(rest))
		r.late = r.at + int32(early)
		dst = append(dst, r)
		at = end
	}
	return dst, nil
}

// appendRow appends r, whose columns are in arena.
func (g *groupCodec) appendRow(dst []byte, r *groupRow, arena []byte) []byte {
	var head [4 * binary.MaxVarintLen64]byte
	h, hasWeight := head[:0], uint64(0)
	if !g.dense || r.weight != 1 {
		h, hasWeight = binary.AppendVarint(h, r.weight), 1
	}
	if g.matches {
		h = binary.AppendVarint(h, r.matches)
	}
	if g.expires {
		h = binary.AppendVarint(h, r.due)
	}
	if g.parted {
		h = binary.AppendUvarint(h, uint64(r.late-r.at))
	}
	length := uint64(len(h) + int(r.to-r.at))
	if g.dense {
		length = length<<1 | hasWeight
	}
	dst = binary.AppendUvarint(dst, length)
	dst = append(dst, h...)
	return append(dst, arena[r.at:r.to]...)
}

// segment returns the number of the segment of r in a group of the given depth.
func segment(r *groupRow, arena []byte, depth byte) uint32 {
	return uint32(xxhash.Sum64(arena[r.at:r.to])) & (1<<depth - 1)
}

func badGroup() error { return opstate.Corrupted("the rows of a group of a join cannot be decoded") }
