package batch

import (
	"hash/maphash"
	"math"

	"github.com/millrace/millrace/dataflow/expr/jsonfn"
	"github.com/millrace/millrace/dataflow/number"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// GroupTable is a hash table that assigns each distinct key a slot, numbered from 0 in order of arrival. It is reused from
// tick to tick.
//
// A key consists of fixed-width words (a NULL bitmap, then each column's value or length) and the bytes of its
// variable-length columns. All keys share two slices, so a known key allocates nothing. The table uses linear probing. Each
// entry holds half of the hash, so that unequal keys are rarely compared.
type GroupTable struct {
	cols   []keyColumn
	stride int
	varlen bool
	single bool // one column of one word: kept without the word for NULLs
	exact  bool // equal values of different form are different keys

	seed  uint64
	hseed maphash.Seed

	entries []uint64 // hash>>32<<32 | slot+1; 0: free
	mask    uint64
	n       int // slots
	hashes  []uint64
	words   []uint64 // n*stride
	ends    []int    // of each slot's bytes
	bytes   []byte
	null    int // single: slot of NULL, or -1
	peak    int // slots of a usual tick, for shrinking

	// of the rows of one call
	spots    []int
	touched  uint64
	rowWords []uint64
	rowHash  []uint64
	slots    []int32
	canon    []record.Column
	keys     []*record.Column
	few      *fewKeys // what the last slots lie in, if their keys were few
	rest     int      // calls until it is tried again whether they are
	coded    *codedKeys
}

// Len returns the number of slots.
func (t *GroupTable) Len() int { return t.n }

type keyColumn struct {
	typ  record.Type
	word int // where its words begin
}

const minEntries = 1 << 7 // thousands of views have a table in each partition

// NewGroupTable returns a table for keys of schema s. If exact is set, equal values with different representations, such as
// 1.0 and 1.00, are different keys.
func NewGroupTable(s record.Schema, exact bool) *GroupTable {
	t := &GroupTable{exact: exact, null: -1, hseed: maphash.MakeSeed(), entries: make([]uint64, minEntries)}
	t.mask = minEntries - 1
	t.seed = maphash.String(t.hseed, "words")
	t.stride = (len(s) + 63) / 64
	if len(s) == 1 && wordsOf(s[0].Type) == 1 && !s[0].Type.Varlen() {
		t.single, t.stride = true, 0
	}
	for _, f := range s {
		t.cols = append(t.cols, keyColumn{f.Type, t.stride})
		t.stride += wordsOf(f.Type)
		t.varlen = t.varlen || f.Type.Varlen()
	}
	t.canon = make([]record.Column, len(s))
	t.keys = make([]*record.Column, len(s))
	return t
}

// wordsOf returns the words of a key column of type t.
func wordsOf(t record.Type) int {
	switch t {
	case record.IntervalT:
		return 2
	case record.Unknown:
		return 0
	}
	return 1
}

// Assign returns the slot of each row of in, by its columns cols. The slice is valid until the next call.
func (t *GroupTable) Assign(in *record.Delta, cols []int) ([]int32, error) {
	for k, c := range cols {
		t.keys[k] = &in.Cols[c]
	}
	if in.N >= fewLeast && len(cols) > 0 {
		if slots, ok, err := t.assignCoded(in.N); ok {
			return slots, err
		}
		if slots, ok, err := t.assignFew(in.N); ok {
			return slots, err
		}
	}
	return t.assignKeys(in.N)
}

// assignKeys is assign for the n rows of t.keys, each looked for by itself.
func (t *GroupTable) assignKeys(n int) ([]int32, error) {
	if !t.exact {
		for k := range t.keys {
			t.keys[k] = Canonical(t.keys[k], &t.canon[k])
		}
	}
	t.slots = buffer.Resize(t.slots, n)
	t.rowHash = buffer.Resize(t.rowHash, n)
	if t.single {
		t.assignSingle(n)
		return t.slots, nil
	}
	t.rowWords = buffer.Resize(t.rowWords, n*t.stride)
	t.pack(n)
	t.hashRows(n)
	t.warm(n)
	var err error
	switch {
	case t.varlen:
		err = t.probeVarlen(n)
	case t.stride == 3: // one word and a window's start
		t.probe3(n)
	case t.stride == 4: // one word and a pane
		t.probe4(n)
	default:
		t.probeWords(n)
	}
	return t.slots, err
}

// Canonical returns c with one representation for equal values. The result is either c or scratch.
func Canonical(c, scratch *record.Column) *record.Column {
	switch c.Type {
	case record.Numeric:
		return number.CanonicalNumerics(c, scratch)
	case record.JSONB:
		return jsonfn.CanonicalColumn(c, scratch)
	case record.Double:
		return canonicalDoubles(c, scratch)
	case record.IntervalT:
		return canonicalIntervals(c, scratch)
	}
	if c.Type.HasForms() {
		return canonicalArrays(c, scratch)
	}
	return c
}

// canonicalArrays returns c with the values in its arrays and rows in canonical form.
func canonicalArrays(c, scratch *record.Column) *record.Column {
	scratch.Type = c.Type
	scratch.Reset()
	var buf []byte
	for i := range c.N {
		if c.Null(i) {
			scratch.AppendNull()
			continue
		}
		buf = record.AppendNormal(buf[:0], c.Type, c.At(i))
		scratch.AppendBytes(buf)
	}
	return scratch
}

// canonicalDoubles returns c without negative zeros.
func canonicalDoubles(c, scratch *record.Column) *record.Column {
	same := true
	for _, v := range c.Floats[:c.N] {
		same = same && !(v == 0 && math.Signbit(v))
	}
	if same {
		return c
	}
	scratch.Type = record.Double
	scratch.Reset()
	for _, v := range c.Floats[:c.N] {
		if v == 0 {
			v = 0
		}
		scratch.Floats = append(scratch.Floats, v)
	}
	scratch.N, scratch.Validity = c.N, c.Validity
	return scratch
}

// canonicalIntervals returns c with as many whole months and days as fit.
func canonicalIntervals(c, scratch *record.Column) *record.Column {
	scratch.Type = record.IntervalT
	scratch.Reset()
	for _, v := range c.Intervals[:c.N] {
		scratch.Intervals = append(scratch.Intervals, number.CanonicalInterval(v))
	}
	scratch.N, scratch.Validity = c.N, c.Validity
	return scratch
}

// FloatBits returns the bits of a double, with one representation for all NaNs.
func FloatBits(v float64) uint64 {
	if v != v {
		return 0x7ff8000000000001
	}
	return math.Float64bits(v)
}

// pack fills rowWords from the key columns.
func (t *GroupTable) pack(n int) {
	rw, stride := t.rowWords, t.stride
	// The first words are a bit for each NULL, which only packNulls sets.
	for w := range (len(t.cols) + 63) / 64 {
		for i := range n {
			rw[i*stride+w] = 0
		}
	}
	for k := range t.cols {
		c, at := t.keys[k], t.cols[k].word
		switch c.Type.Layout() {
		case record.LayoutInts:
			for i, v := range c.Ints[:n] {
				rw[i*stride+at] = uint64(v)
			}
		case record.LayoutBools:
			for i, v := range c.Bools[:n] {
				rw[i*stride+at] = 0
				if v {
					rw[i*stride+at] = 1
				}
			}
		case record.LayoutFloats:
			for i, v := range c.Floats[:n] {
				rw[i*stride+at] = FloatBits(v)
			}
		case record.LayoutIntervals:
			for i, v := range c.Intervals[:n] {
				rw[i*stride+at] = uint64(uint32(v.Months))<<32 | uint64(uint32(v.Days))
				rw[i*stride+at+1] = uint64(v.Micros)
			}
		case record.LayoutBytes:
			off := c.Offsets[:n+1]
			for i := range n {
				rw[i*stride+at] = uint64(off[i+1] - off[i])
			}
		}
		if c.Validity != nil || c.Type == record.Unknown {
			t.packNulls(k, n)
		}
	}
}

// packNulls gives NULLs of key column k the word zero and their bit.
func (t *GroupTable) packNulls(k, n int) {
	c := t.keys[k]
	for i := range n {
		if c.Type == record.Unknown || c.Null(i) {
			row := t.rowWords[i*t.stride : (i+1)*t.stride]
			row[k>>6] |= 1 << (k & 63)
			for w := range wordsOf(c.Type) {
				row[t.cols[k].word+w] = 0
			}
		}
	}
}

// AppendKeys appends the keys of slots [lo, hi) to cols, a column for each column of the key.
func (t *GroupTable) AppendKeys(cols []record.Column, lo, hi int) {
	if lo >= hi {
		return
	}
	// Columns of a fixed width, one after the other, then those of variable width row by row: their bytes follow each other in a slot, so that where one
	// begins is known only after the one before.
	for k := range t.cols {
		if t.cols[k].typ.Varlen() || cols[k].Type.Layout() == record.LayoutInts && t.appendInts(&cols[k], k, lo, hi) {
			continue
		}
		for s := lo; s < hi; s++ {
			t.appendFixed(&cols[k], k, s)
		}
	}
	if !t.varlen {
		return
	}
	if hi-lo > ChunkRows {
		t.makeRoom(cols, lo, hi)
	}
	for s := lo; s < hi; s++ {
		at := t.begin(s)
		for k := range t.cols {
			if !t.cols[k].typ.Varlen() {
				continue
			}
			if t.isNull(k, s) {
				cols[k].AppendNull()
				continue
			}
			n := int(t.words[s*t.stride+t.cols[k].word])
			cols[k].AppendBytes(t.bytes[at : at+n])
			at += n
		}
	}
}

// makeRoom grows the columns of variable width for slots [lo, hi) at once.
func (t *GroupTable) makeRoom(cols []record.Column, lo, hi int) {
	for k := range t.cols {
		if !t.cols[k].typ.Varlen() {
			continue
		}
		size := 0
		for s := lo; s < hi; s++ {
			if !t.isNull(k, s) {
				size += int(t.words[s*t.stride+t.cols[k].word])
			}
		}
		cols[k].Bytes, cols[k].Offsets = buffer.Grow(cols[k].Bytes, size), buffer.Grow(cols[k].Offsets, hi-lo)
	}
}

// appendInts is appendFixed for column k of slots [lo, hi), as long as nothing is NULL. False: something is, and nothing was appended.
func (t *GroupTable) appendInts(c *record.Column, k, lo, hi int) bool {
	if c.Validity != nil || t.single && t.null >= lo && t.null < hi {
		return false
	}
	n := len(c.Ints)
	out := buffer.Grow(c.Ints, hi-lo)[:n+hi-lo]
	if t.single {
		for i, w := range t.words[lo:hi] {
			out[n+i] = int64(w)
		}
	} else {
		nulls, at := uint64(0), t.cols[k].word
		for i := range hi - lo {
			row := t.words[(lo+i)*t.stride : (lo+i+1)*t.stride]
			nulls |= row[k>>6]
			out[n+i] = int64(row[at])
		}
		if nulls&(1<<(k&63)) != 0 {
			return false
		}
	}
	c.Ints, c.N = out, c.N+hi-lo
	return true
}

func (t *GroupTable) isNull(k, s int) bool {
	if t.single {
		return s == t.null
	}
	return t.words[s*t.stride+k>>6]&(1<<(k&63)) != 0
}

func (t *GroupTable) appendFixed(c *record.Column, k, s int) {
	if t.isNull(k, s) {
		c.AppendNull()
		return
	}
	w := t.words[s*t.stride+t.cols[k].word]
	switch c.Type.Layout() {
	case record.LayoutInts:
		c.AppendInt(int64(w))
	case record.LayoutBools:
		c.AppendBool(w != 0)
	case record.LayoutFloats:
		c.AppendFloat(math.Float64frombits(w))
	case record.LayoutIntervals:
		micros := t.words[s*t.stride+t.cols[k].word+1]
		c.AppendInterval(record.Interval{Months: int32(w >> 32), Days: int32(uint32(w)), Micros: int64(micros)})
	}
}

// Reset discards the keys, and frees memory if a typical tick needs far less.
func (t *GroupTable) Reset() {
	t.Release()
	t.coded.forget()
	t.peak = max(t.n, t.peak-t.peak/8)
	switch {
	case len(t.entries) > minEntries && len(t.entries) > 16*max(t.peak, minEntries/16):
		t.entries = make([]uint64, minEntries)
		t.mask = minEntries - 1
		t.words, t.hashes, t.ends, t.bytes = nil, nil, nil, nil
	case t.n < len(t.entries)/16:
		for s, h := range t.hashes {
			t.forget(h, s)
		}
	default:
		buffer.Clear(t.entries)
	}
	t.words, t.hashes, t.ends = t.words[:0], t.hashes[:0], t.ends[:0]
	if cap(t.bytes) > buffer.KeptBytes && cap(t.bytes) > 16*len(t.bytes) {
		t.bytes = nil
	}
	t.bytes = t.bytes[:0]
	t.n, t.null = 0, -1
}

// forget frees the entry of slot s. No entry is looked for any more, so that holes do no harm.
func (t *GroupTable) forget(h uint64, s int) {
	if s == t.null {
		return
	}
	for e := h & t.mask; ; e = (e + 1) & t.mask {
		if uint32(t.entries[e]) == uint32(s+1) {
			t.entries[e] = 0
			return
		}
	}
}

// SetLen sets the number of slots without storing keys, for a caller that numbers the groups of a tick itself. That caller
// must not call Assign until the next Reset.
func (t *GroupTable) SetLen(n int) { t.n = n }

// AssignSingleGroup is Assign for a table without key columns: all rows have slot 0.
func (t *GroupTable) AssignSingleGroup(rows int) []int32 {
	t.n = 1
	t.slots = buffer.Resize(t.slots, rows)
	clear(t.slots)
	return t.slots
}

// What a tick's groups take in memory, in bytes, about. A history is ended in pieces by it, and a statement refused: what isn't counted grows without a bound.

// Memory returns the approximate size of the table in bytes.
func (t *GroupTable) Memory() int64 {
	return int64(8*(cap(t.entries)+cap(t.hashes)+cap(t.words)+cap(t.ends)) + cap(t.bytes))
}
