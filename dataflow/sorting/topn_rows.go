package sorting

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/dataflow/sortkey"
	"github.com/millrace/millrace/dataflow/timeindex"
	"github.com/millrace/millrace/plan"
)

// rankHead begins the entry of a group: sortkey.Version, the number of entries with further rows (uvarint) and, if rows
// expire, the bucket in which the group is listed and the last bucket of its rows (varints). The rows follow in order.
type rankHead struct {
	there     bool
	more      uint64 // entries
	due, last int64
}

// decodeRankHead decodes arena[at:] up to the rows, and returns where they begin.
func decodeRankHead(arena []byte, at int, expires bool) (rankHead, int, error) {
	h := rankHead{there: true, due: timeindex.Never}
	v := arena[at:]
	if len(v) == 0 || v[0] != sortkey.Version {
		return h, 0, opstate.Corrupted("a top-N group is stored in an unknown format version")
	}
	rest, ok := v[1:], true
	if h.more, rest, ok = opstate.ReadUint(rest); ok && expires {
		if h.due, rest, ok = opstate.ReadInt(rest); ok {
			h.last, rest, ok = opstate.ReadInt(rest)
		}
	}
	if !ok {
		return h, 0, sortkey.Malformed()
	}
	return h, len(arena) - len(rest), nil
}

func (h *rankHead) append(dst []byte, expires bool) []byte {
	dst = binary.AppendUvarint(append(dst, sortkey.Version), h.more)
	if expires {
		dst = binary.AppendVarint(binary.AppendVarint(dst, h.due), h.last)
	}
	return dst
}

// places walks over the rows of a group in order and tells the places of each.
type places struct {
	fn            plan.RankFunc
	offset, end   int64 // visible are places above offset, up to end
	rows          []sortkey.Row
	arena         []byte
	i             int
	before, class int64  // copies and classes of peers before row i
	peers         int64  // copies in the class of the row before, so far
	from, n       int64  // row i: its first visible place, and its visible copies
	order         []byte // of the class of the row before
}

// next moves to the next visible row and tells whether there is one. A caller begins with i = -1.
func (p *places) next() bool {
	for p.i++; p.i < len(p.rows); p.i++ {
		r := &p.rows[p.i]
		if r.Weight <= 0 {
			continue
		}
		// Equal rows take several places, of which some may lie beyond the offset or the end.
		if p.fn == plan.RankRowNumber {
			first, last := p.before+1, p.before+r.Weight
			p.before = last
			p.from = max(first, p.offset+1)
			p.n = min(last, p.end) - p.from + 1
			if first > p.end {
				p.i = len(p.rows)
				return false
			}
			if p.n > 0 {
				return true
			}
			continue
		}
		// Rows that tie have one rank, and the next ones that plus how many they are.
		if order := p.arena[r.Start:r.Tie]; p.class == 0 || !bytes.Equal(order, p.order) {
			p.class++
			p.before += p.peers
			p.peers, p.order = 0, order
		}
		p.peers += r.Weight
		p.from, p.n = p.before+1, r.Weight
		if p.fn == plan.RankDense {
			p.from = p.class
		}
		if p.from > p.end {
			p.i = len(p.rows)
			return false
		}
		if p.from > p.offset {
			return true
		}
	}
	return false
}

// within tells how many of rows, which are in order, there are up to the last one with a place up to end; whether places
// up to end are taken by them; and whether one of them has a place above end, so that no row after them can be visible.
func within(fn plan.RankFunc, end int64, rows []sortkey.Row, arena []byte) (n int, full, beyond bool) {
	p := places{fn: fn, end: end, rows: rows, arena: arena, i: -1}
	for p.next() {
		n = p.i + 1
	}
	switch fn {
	case plan.RankRowNumber:
		full = p.before >= end
		return n, full, full
	case plan.RankRank:
		full = p.before+p.peers >= end
	default:
		full = p.class >= end
	}
	return n, full, p.class > 0 && p.from > end
}
