package aggregate

import (
	"encoding/binary"
	"math/bits"

	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// Distinct integers of rows that are never taken back need no counts: whether a value has passed a filter is a bit. A packed list has for each value, in
// order, by how much it is above the one before (uvarint; the first one: above 0, modulo 2^64) and, if there are several filters, a byte with their bits.
//
// So some hundred values take two or three bytes each in the group's entry, where entries of their own would have the group's key with every few of them. Sets
// that outgrow maxPackedBytes go to the index as those of plans without Aggregate.Packed do.

const (
	// maxPackedBytes is how long a group's packed list gets. A tick that adds a value writes the whole list again.
	maxPackedBytes = 1024
	// maxPackedFilters is how many filters' bits a byte has.
	maxPackedFilters = 8
)

// packedReader reads a packed list. Its zero value with a list stands before the first value.
type packedReader struct {
	list       []byte
	several    bool // filters
	begin, end int  // where the current value lies; at the end of the list both are its length
	before     int64
	value      int64
	passed     uint8 // the filters' bits
	bad        bool  // the list doesn't decode
}

// next goes to the next value. False: there is none.
func (r *packedReader) next() bool {
	r.before, r.begin = r.value, r.end
	at := r.end
	if at >= len(r.list) {
		return false
	}
	step, n := uint64(r.list[at]), 1
	if step >= 0x80 {
		if step, n = binary.Uvarint(r.list[at:]); n <= 0 {
			r.bad = true
			return false
		}
	}
	at += n
	r.passed = 1
	if r.several {
		if at == len(r.list) {
			r.bad = true
			return false
		}
		r.passed = r.list[at]
		at++
	}
	r.value, r.end = r.value+int64(step), at
	return true
}

func (m *multiset) unpack(list []byte) packedReader {
	return packedReader{list: list, several: len(m.filters) > 1}
}

// appendPacked appends a value to a packed list that ends with the value before.
func (m *multiset) appendPacked(dst []byte, before, value int64, passed uint8) []byte {
	dst = binary.AppendUvarint(dst, uint64(value)-uint64(before))
	if len(m.filters) > 1 {
		dst = append(dst, passed)
	}
	return dst
}

// updatePacked is update for packed lists.
func (m *multiset) updatePacked(slots []int32, in *record.Delta) error {
	c, direct := &in.Cols[m.cols[0]], m.oneGroup && len(m.filters) == 1
	if direct && m.filters[0] < 0 && c.Validity == nil && in.Weights == nil && in.N > 0 {
		m.touched[slots[0]], m.direct.values = true, append(m.direct.values, c.Ints[:in.N]...)
		m.direct.added()
		return nil
	}
	// Which filters has each row passed?
	m.marks = buffer.Resize(m.marks, in.N)
	clear(m.marks)
	for f, filter := range m.filters {
		for i := range m.marks {
			if filter < 0 || in.Cols[filter].Bools[i] && !in.Cols[filter].Null(i) {
				m.marks[i] |= 1 << f
			}
		}
	}
	if direct {
		for i, s := range slots {
			if m.marks[i] != 0 && !c.Null(i) && in.Weight(i) != 0 {
				m.touched[s], m.direct.values = true, append(m.direct.values, c.Ints[i])
			}
		}
		m.direct.added()
		return nil
	}
	// The pairs of a group and a value that count, and their marks in the same order: those are moved forward in place.
	m.pair.Reset()
	marks := m.marks[:0]
	for i, s := range slots {
		if m.marks[i] == 0 || c.Null(i) || in.Weight(i) == 0 {
			continue
		}
		marks = append(marks, m.marks[i])
		m.touched[s] = true
		m.pair.Cols[0].AppendInt(int64(s))
		m.pair.Cols[1].AppendInt(c.Ints[i])
	}
	if m.pair.N = len(marks); m.pair.N == 0 {
		return nil
	}
	// Equal pairs are one change of the tick, which has passed what any of them has.
	at, err := m.changes.Assign(&m.pair, m.pairs)
	if err != nil {
		return err
	}
	m.seen = buffer.Extend(m.seen, m.changes.Len())
	for i, change := range at {
		m.seen[change] |= marks[i]
	}
	m.ready = false
	return nil
}

// packChanges appends the tick's changes of slot s to dst.
func (m *multiset) packChanges(dst []byte, s int) []byte {
	before := int64(0)
	for _, value := range m.direct.sort() {
		dst, before = m.appendPacked(dst, before, value, 1), value
	}
	for _, c := range m.changed(s) {
		value := m.values.Cols[1].Ints[c]
		dst = m.appendPacked(dst, before, value, m.seen[c])
		before = value
	}
	return dst
}

// unite appends the values of two packed lists to dst. count, unless it is negative, is a slot whose totals count what only the second one has.
func (m *multiset) unite(dst, one, other []byte, count int) ([]byte, error) {
	a, b := m.unpack(one), m.unpack(other)
	copied := 0       // of one
	last := int64(0)  // of dst
	inserted := false // last isn't in one, so that its next value has another distance
	moreA, moreB := a.next(), b.next()
	for moreB {
		if moreA && a.value < b.value {
			if inserted {
				dst = m.appendPacked(dst, last, a.value, a.passed)
				copied, last, inserted = a.end, a.value, false
			}
			moreA = a.next()
			continue
		}
		// The values of one that were passed by go as they are.
		if copied < a.begin {
			dst = append(dst, one[copied:a.begin]...)
			copied, last = a.begin, a.before
		}
		known := uint8(0)
		if inserted = !moreA || a.value != b.value; !inserted {
			known, copied = a.passed, a.end
			moreA = a.next()
		}
		dst = m.appendPacked(dst, last, b.value, known|b.passed)
		last = b.value
		if count >= 0 && b.passed&^known != 0 {
			if err := m.appeared(count, b.value, b.passed&^known); err != nil {
				return nil, err
			}
		}
		moreB = b.next()
	}
	if inserted && moreA {
		dst = m.appendPacked(dst, last, a.value, a.passed)
		copied = a.end
	}
	if a.bad || b.bad {
		return nil, opstate.Corrupted("the values of an aggregate cannot be decoded")
	}
	return append(dst, one[copied:]...), nil
}

// appeared counts a value of slot s that has passed filters for the first time.
func (m *multiset) appeared(s int, value int64, filters uint8) error {
	totals := m.totalsOf(s)
	for ; filters != 0; filters &= filters - 1 {
		f := bits.TrailingZeros8(filters)
		totals[f]++
		if err := m.tell(f, value); err != nil {
			return err
		}
	}
	return nil
}

// eachPacked is eachListed for a packed list.
func (m *multiset) eachPacked(list []byte, fn func(key []byte, counts []int64) error) error {
	var key [8]byte
	counts := make([]int64, len(m.filters))
	r := m.unpack(list)
	for r.next() {
		binary.BigEndian.PutUint64(key[:], uint64(r.value)^signBit)
		for f := range counts {
			counts[f] = int64(r.passed >> f & 1)
		}
		if err := fn(key[:], counts); err != nil {
			return err
		}
	}
	if r.bad {
		return opstate.Corrupted("the values of an aggregate cannot be decoded")
	}
	return nil
}

// mergePacked adds a packed list to those that came for slot s in the tick.
func (m *multiset) mergePacked(s int, list []byte) error {
	at := len(m.arrived)
	if len(m.lists[s]) == 0 {
		m.arrived = append(m.arrived, list...)
	} else {
		var err error
		if m.arrived, err = m.unite(m.arrived, m.lists[s], list, -1); err != nil {
			return err
		}
		if m.oneGroup { // the list before is no longer needed, and nothing else is stored here
			m.arrived, at = m.arrived[:copy(m.arrived, m.arrived[at:])], 0
		}
	}
	m.lists[s] = m.arrived[at:len(m.arrived):len(m.arrived)] // should arrived move, the old one remains
	return nil
}

// arrivedIn returns the packed list of what came for slot s in the tick.
func (m *multiset) arrivedIn(s int) []byte {
	if m.changes.Len() == 0 && len(m.direct.values) == 0 {
		return m.lists[s]
	}
	m.entry = m.packChanges(m.entry[:0], s)
	return m.entry
}

// applyPacked is apply for packed lists.
func (m *multiset) applyPacked(s, stored int) error {
	list := m.arrivedIn(s)
	m.lists[s], m.spilled[s], m.size[s] = m.lists[stored], m.spilled[stored], m.size[stored]
	copy(m.totalsOf(s), m.totalsOf(stored))
	if len(list) == 0 {
		return nil
	}
	for _, c := range m.consumers {
		c.begin()
	}
	var err error
	if m.spilled[s] {
		err = m.applyUnpacked(s, list)
	} else if m.united, err = m.unite(m.united[:0], m.lists[s], list, s); err == nil {
		// Until the group's entry is written, which is before the next group's turn.
		if m.lists[s] = m.united; len(m.united) > maxPackedBytes {
			err = m.spill(s)
		}
	}
	if err != nil {
		return err
	}
	for _, c := range m.consumers {
		if err := c.end(s); err != nil {
			return err
		}
	}
	return nil
}

// applyUnpacked adds a packed list to the index.
func (m *multiset) applyUnpacked(s int, list []byte) error {
	m.numbers, m.passed = m.numbers[:0], m.passed[:0]
	r := m.unpack(list)
	for r.next() {
		m.numbers = append(m.numbers, r.value)
		for f := range m.filters {
			m.passed = append(m.passed, int64(r.passed>>f&1))
		}
	}
	if r.bad {
		return opstate.Corrupted("the values of an aggregate cannot be decoded")
	}
	return m.applyBits(s, m.numbers, m.passed)
}

// storePacked appends the entry of slot s: see valuesPacked.
func (m *multiset) storePacked(dst []byte, s int) []byte {
	dst = append(dst, valuesPacked)
	for _, n := range m.totalsOf(s) {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	dst = binary.AppendUvarint(dst, uint64(len(m.lists[s])))
	return append(dst, m.lists[s]...)
}

// loadPacked sets slot s to what storePacked has written behind the first byte. It keeps src.
func (m *multiset) loadPacked(s int, src []byte) (rest []byte, ok bool) {
	totals := m.totalsOf(s)
	for f := range totals {
		n, size := binary.Uvarint(src)
		if size <= 0 {
			return nil, false
		}
		totals[f], src = int64(n), src[size:]
	}
	m.lists[s], rest, ok = opstate.ReadBytes(src)
	return rest, ok
}

// resetPacked forgets the tick's lists.
func (m *multiset) resetPacked() {
	if cap(m.arrived) > buffer.KeptBytes && cap(m.arrived) > 4*len(m.arrived) {
		m.arrived = nil
	}
	m.arrived, m.seen = m.arrived[:0], buffer.Shrink(m.seen, len(m.seen))
	m.direct.reset()
}
