package batch

import (
	"hash/maphash"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// fewKeys finds the keys of the rows of one call where they are few: the table is then asked once for each key, not for each row. Keys of several columns are
// numbered: each column in which rows differ refines the numbers, in a pass of its own; a window that all rows of a chunk are in does not.
//
// Nothing in it outlasts the use of what assign returns, so thousands of tables share a few that are in the processor's cache (fewPool).
type fewKeys struct {
	entries [256]fewKey // open addressing; half of it is used at most, so that a free one is always near
	used    []uint8     // of entries
	firsts  []int32     // the row that each key came with first
	rows    []int32     // the numbers of the rows' keys as far as the columns were looked at, from 1 on; in the end their slots
	cols    []record.Column
	slots   []int32 // by number
}

// fewKey is a value that was seen: an integer, or what a text that is no longer than 16 bytes consists of, or a longer one's hash.
type fewKey struct {
	a, b   uint64
	size   int32 // of a text; -1: NULL
	before int32 // the number by the columns before
	number int32 // 0: free. Of a table with one column it is the slot + 1
}

const (
	fewLeast = 256 // rows for which it pays
	fewMost  = 128 // keys
	fewRest  = 32  // calls without it after one that had more
)

var fewSeed = maphash.MakeSeed()

var fewPool = sync.Pool{New: func() any { return &fewKeys{} }}

// assignFew is assign for few keys. False: they are many, or of another kind.
func (t *GroupTable) assignFew(n int) ([]int32, bool, error) {
	if t.rest > 0 {
		t.rest--
		return nil, false, nil
	}
	if t.few == nil {
		t.few = fewPool.Get().(*fewKeys)
	}
	f := t.few
	f.rows = buffer.Resize(f.rows, n)
	// One column of integers needs no numbers: its values lead to the table's slots at once.
	if c := t.keys[0]; t.single && c.Type.Layout() == record.LayoutInts && c.Validity == nil {
		ok := f.find(t, c.Ints[:n])
		f.clear()
		if !ok {
			t.rest = fewRest
		}
		return f.rows, ok, nil
	}
	if !f.number(t.keys, n) {
		t.rest = fewRest
		return nil, false, nil
	}
	if len(f.cols) < len(t.keys) {
		f.cols = make([]record.Column, len(t.keys))
	}
	// The table is asked for the first row of each key alone, and the others get that one's slot.
	for k := range t.keys {
		f.cols[k].Gather(t.keys[k], f.firsts)
		t.keys[k] = &f.cols[k]
	}
	slots, err := t.assignKeys(len(f.firsts))
	f.slots = append(append(f.slots[:0], 0), slots...)
	for i, number := range f.rows {
		f.rows[i] = f.slots[number]
	}
	return f.rows, true, err
}

// Release frees the scratch space of the last Assign, whose result becomes invalid.
func (t *GroupTable) Release() {
	if t.few == nil {
		return
	}
	for k := range t.few.cols {
		t.few.cols[k].Trim()
	}
	fewPool.Put(t.few)
	t.few = nil
}

// clear frees all entries.
func (f *fewKeys) clear() {
	for _, e := range f.used {
		f.entries[e] = fewKey{}
	}
	f.used = f.used[:0]
}

// find sets rows to the slots of values in a table of one column.
func (f *fewKeys) find(t *GroupTable, v []int64) bool {
	rows, entries := f.rows[:len(v)], &f.entries
	for i, x := range v {
		e := uint8(uint64(x) * mixA >> 56)
		for entries[e].a != uint64(x) || entries[e].number == 0 {
			if entries[e].number > 0 {
				e++
				continue
			}
			if len(f.used) == fewMost {
				return false
			}
			f.used = append(f.used, e)
			entries[e] = fewKey{a: uint64(x), number: t.slotOf(x) + 1}
		}
		rows[i] = entries[e].number - 1
	}
	return true
}

// number gives the rows' keys numbers.
func (f *fewKeys) number(keys []*record.Column, n int) bool {
	buffer.Fill(f.rows, 1)
	f.firsts = append(f.firsts[:0], 0)
	for _, c := range keys {
		if constant(c, n) {
			continue
		}
		f.firsts = f.firsts[:0]
		ok := false
		switch layout := c.Type.Layout(); {
		case layout == record.LayoutInts && c.Validity == nil:
			ok = f.refineInts(c.Ints[:n])
		case layout == record.LayoutBytes:
			ok = f.refineTexts(c, n)
		}
		f.clear()
		if !ok {
			return false
		}
	}
	return true
}

// constant tells whether the n values of a column are known to be the same.
func constant(c *record.Column, n int) bool {
	if c.Validity != nil {
		return false
	}
	switch c.Type.Layout() {
	case record.LayoutInts:
		v, first, differ := c.Ints[:n], c.Ints[0], int64(0)
		if v[n-1] != first || v[n/2] != first {
			return false
		}
		for _, x := range v {
			differ |= x ^ first
		}
		return differ == 0
	case record.LayoutBytes:
		first := c.At(0)
		for i := n - 1; i > 0; i-- {
			if string(c.At(i)) != string(first) {
				return false
			}
		}
		return true
	}
	return false
}

// add takes the free entry e for the key of a row.
func (f *fewKeys) add(e uint8, key fewKey, row int) bool {
	if len(f.used) == fewMost {
		return false
	}
	f.used, f.firsts = append(f.used, e), append(f.firsts, int32(row))
	key.number = int32(len(f.firsts))
	f.entries[e] = key
	return true
}

func (f *fewKeys) refineInts(v []int64) bool {
	numbers := f.rows[:len(v)]
	for i, x := range v {
		before := numbers[i]
		for e := uint8((uint64(x) ^ uint64(before)<<32) * mixA >> 56); ; e++ {
			k := &f.entries[e]
			if k.number == 0 && !f.add(e, fewKey{a: uint64(x), before: before}, i) {
				return false
			}
			if k.a == uint64(x) && k.before == before {
				numbers[i] = k.number
				break
			}
		}
	}
	return true
}

func (f *fewKeys) refineTexts(c *record.Column, n int) bool {
	off, numbers := c.Offsets[:n+1], f.rows[:n]
	for i, before := range numbers {
		text := c.Bytes[off[i]:off[i+1]]
		key := fewKey{size: int32(len(text)), before: before}
		switch {
		case c.Validity != nil && !c.Validity.Valid(i):
			key.size = -1
		case len(text) > 16:
			key.a = maphash.Bytes(fewSeed, text)
		default:
			key.a, key.b = wordsOfShort(text)
		}
		for e := uint8((key.a ^ key.b*mixB ^ uint64(before)<<32) * mixA >> 56); ; e++ {
			k := &f.entries[e]
			if k.number == 0 && !f.add(e, key, i) {
				return false
			}
			if k.a == key.a && k.b == key.b && k.size == key.size && k.before == before && (key.size <= 16 || string(text) == string(c.At(int(f.firsts[k.number-1])))) {
				numbers[i] = k.number
				break
			}
		}
	}
	return true
}

// wordsOfShort returns what, with its length, a text of up to 16 bytes is known by.
func wordsOfShort(b []byte) (first, last uint64) {
	switch n := len(b); {
	case n >= 8:
		return load64(b), load64(b[n-8:])
	case n >= 4:
		return uint64(load32(b)), uint64(load32(b[n-4:]))
	case n > 0:
		return uint64(b[0])<<16 | uint64(b[n>>1])<<8 | uint64(b[n-1]), 0
	}
	return 0, 0
}
