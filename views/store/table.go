package store

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math/bits"

	"github.com/millrace/millrace/internal/buffer"
)

// ArenaChunk is how much memory a large table takes at a time for keys and values, in bytes.
const ArenaChunk = 256 << 10

// LeastChunk is up to how many bytes a table is small: thousands of views have few rows each.
const LeastChunk = 4 << 10

// firstChunk is the first piece of memory that a table takes, in bytes; each is twice as large as the one before.
const firstChunk = 512

// table is a hash table from bytes to bytes for very many small entries: the entries hold no pointers, keys and values
// lie in large chunks. An entry is never taken out; that it was deleted is a fact worth keeping until it is written.
// Entries are found again by their index, in the order they were added. Not safe for concurrent use.
type table struct {
	seed    maphash.Seed
	slots   []uint64 // hash>>32<<32 | index into entries + 1; 0: free; a power of two
	entries []entry
	chunks  [][]byte
	next    int   // first free byte of the last chunk
	bytes   int   // memory in use, about
	last    int32 // the entry that was found or added last + 1; 0: none
	gaps    [gapClasses]uint64
	spots   []uint64 // of warm
	touched byte
}

// Where a value was that has outgrown its place is a gap, for other values to lie in: those that grow again and again would leave twice their size behind.
// Gaps of 2^k to 2^(k+1)-1 bytes are a list: gaps[k] is the first one + 1, 0 if there is none. A gap begins with the next one, in the same form, and its size.
const (
	gapClasses = 24
	gapHead    = 12
)

type entry struct {
	hash             uint64
	key, value       uint64 // chunk<<32 | position
	keyLen, valueLen uint32
	valueCap         uint32
	dirty            bool
	recalled         bool // it had a value before it came into this table
	absent           bool // deleted, or known not to be there
}

const entryBytes = 56 // an entry and its share of the slots

func newTable() *table { return &table{seed: maphash.MakeSeed()} }

// successor returns an empty table in which keys have the same hashes.
func (t *table) successor() *table { return &table{seed: t.seed} }

func (t *table) hash(key []byte) uint64 { return maphash.Bytes(t.seed, key) }

func (t *table) at(ref uint64, n uint32) []byte {
	chunk, pos := ref>>32, ref&0xffffffff
	return t.chunks[chunk][pos : pos+uint64(n) : pos+uint64(n)]
}

func (t *table) key(i int32) []byte { return t.at(t.entries[i].key, t.entries[i].keyLen) }

func (t *table) value(i int32) []byte { return t.at(t.entries[i].value, t.entries[i].valueLen) }

// alloc returns room for n bytes.
func (t *table) alloc(n int) uint64 {
	if len(t.chunks) == 0 || t.next+n > len(t.chunks[len(t.chunks)-1]) {
		size := firstChunk // most tables stay small
		if len(t.chunks) > 0 {
			size = min(2*len(t.chunks[len(t.chunks)-1]), ArenaChunk)
		}
		t.chunks = append(t.chunks, newChunk(max(size, n)))
		t.next = 0
	}
	ref := uint64(len(t.chunks)-1)<<32 | uint64(t.next)
	t.next += n
	t.bytes += n
	return ref
}

// place returns room for a value of n bytes or more, and how much it is.
func (t *table) place(n int) (ref uint64, room uint32) {
	// The first gap of the class that n is in may be large enough, any of the next one is.
	for class := bits.Len(uint(n)) - 1; n >= gapHead && class < min(bits.Len(uint(n))+1, gapClasses); class++ {
		if ref = t.gaps[class]; ref == 0 {
			continue
		}
		head := t.at(ref-1, gapHead)
		if size := binary.LittleEndian.Uint32(head[8:]); int(size) >= n {
			t.gaps[class] = binary.LittleEndian.Uint64(head)
			return ref - 1, size
		}
	}
	return t.alloc(n), uint32(n)
}

// leave makes a gap of where a value was.
func (t *table) leave(ref uint64, size uint32) {
	class := bits.Len32(size) - 1
	if size < gapHead || class >= gapClasses {
		return
	}
	head := t.at(ref, gapHead)
	binary.LittleEndian.PutUint64(head, t.gaps[class])
	binary.LittleEndian.PutUint32(head[8:], size)
	t.gaps[class] = ref + 1
}

// find returns the index of key's entry, or -1.
func (t *table) find(key []byte) int32 {
	if len(t.slots) == 0 {
		return -1
	}
	if i := t.last - 1; i >= 0 && bytes.Equal(t.key(i), key) {
		return i // what is written was mostly read just before
	}
	h := t.hash(key)
	mask := uint64(len(t.slots) - 1)
	for s := h & mask; ; s = (s + 1) & mask {
		x := t.slots[s]
		if x == 0 {
			return -1
		}
		if x>>32 != h>>32 { // entries lie anywhere in memory: only the right one is looked at
			continue
		}
		i := int32(uint32(x))
		if e := &t.entries[i-1]; bytes.Equal(t.at(e.key, e.keyLen), key) {
			t.last = i
			return i - 1
		}
	}
}

// warmSlots is the size from which a table is unlikely to be in the CPU cache, which it shares with the tables of all other partitions.
const warmSlots = 1 << 11

// warm reads what find will read for each of the keys: its slot, its entry, its key and the value behind. When the table is large each of these waits for
// memory. Here the waits overlap, as no key's depend on another one's.
func (t *table) warm(keys [][]byte) {
	if len(t.slots) < warmSlots {
		return
	}
	t.spots = buffer.Resize(t.spots, len(keys))
	mask, sum := uint64(len(t.slots)-1), byte(0)
	for i, key := range keys {
		t.spots[i] = t.hash(key)
	}
	for _, h := range t.spots {
		sum += byte(t.slots[h&mask])
	}
	found := t.spots[:0]
	for _, h := range t.spots {
		for s := h & mask; t.slots[s] != 0; s = (s + 1) & mask {
			if x := t.slots[s]; x>>32 == h>>32 {
				found = append(found, uint64(uint32(x)-1))
				break
			}
		}
	}
	for _, i := range found {
		sum += byte(t.entries[i].key) + byte(t.entries[i].valueLen) // an entry can span two cache lines
	}
	for _, i := range found {
		if e := &t.entries[i]; e.keyLen > 0 && e.valueLen > 0 {
			sum += t.at(e.key, 1)[0] + t.at(e.value, 1)[0]
		}
	}
	t.touched = sum // or the compiler would see that nobody needs the sum
}

// add appends an entry for key, which has none, without a value.
func (t *table) add(key []byte) int32 {
	if len(t.entries)*4 >= len(t.slots)*3 {
		t.grow()
	}
	h := t.hash(key)
	ref := t.alloc(len(key))
	copy(t.at(ref, uint32(len(key))), key)
	t.entries = append(t.entries, entry{hash: h, key: ref, keyLen: uint32(len(key)), absent: true})
	t.bytes += entryBytes
	i := int32(len(t.entries))
	t.enter(h, i)
	t.last = i
	return i - 1
}

func (t *table) enter(h uint64, i int32) {
	mask := uint64(len(t.slots) - 1)
	s := h & mask
	for t.slots[s] != 0 {
		s = (s + 1) & mask
	}
	t.slots[s] = h>>32<<32 | uint64(i)
}

// roomySlots is the size of a table from which on entries get room with the slots. By itself append copies what is large four times as often, to new
// memory each time.
const roomySlots = 1 << 12

// reserve makes room for n entries in a table that has fewer: growing step by step would copy them and find their slots several times.
func (t *table) reserve(n int) {
	if n > len(t.entries) && n >= roomySlots {
		for size := 2 * roomySlots; ; size *= 2 {
			if (len(t.entries)+n)*4 < size*3 {
				if size > len(t.slots) {
					t.growTo(size)
				}
				return
			}
		}
	}
}

func (t *table) grow() { t.growTo(max(64, 2*len(t.slots))) }

// growTo gives the table so many slots, a power of two.
func (t *table) growTo(slots int) {
	if slots < roomySlots {
		t.slots = make([]uint64, slots)
	} else {
		x := newIndex(slots)
		x.entries = append(x.entries, t.entries...)
		t.freeIndex()
		t.slots, t.entries = x.slots, x.entries
	}
	for i := range t.entries {
		t.enter(t.entries[i].hash, int32(i+1))
	}
}

// put sets the value of entry i.
func (t *table) put(i int32, value []byte) {
	e := &t.entries[i]
	was, room := e.value, e.valueCap
	if len(value) > int(room) {
		n := len(value)
		if room > 0 {
			n += n / 2 // it grew once, it may again
		}
		e.value, e.valueCap = t.place(n)
	}
	e.valueLen, e.absent = uint32(len(value)), false
	copy(t.at(e.value, e.valueLen), value)
	if e.valueCap != room { // not before: value may lie there
		t.leave(was, room)
	}
}

// extend adds more to the value of entry i.
func (t *table) extend(i int32, more []byte) {
	e := &t.entries[i]
	n := e.valueLen + uint32(len(more))
	old, was, room := t.value(i), e.value, e.valueCap
	if n > room {
		e.value, e.valueCap = t.place(int(n + n/2))
		copy(t.at(e.value, n), old)
	}
	copy(t.at(e.value, n)[e.valueLen:], more)
	e.valueLen, e.absent = n, false
	if e.valueCap != room {
		t.leave(was, room)
	}
}

// reset empties the table; it keeps its memory unless that is much.
func (t *table) reset() {
	if t.bytes > ArenaChunk {
		t.free()
		return
	}
	clear(t.slots)
	t.entries = t.entries[:0]
	if len(t.chunks) > 0 {
		t.chunks = t.chunks[len(t.chunks)-1:]
	}
	t.next, t.bytes, t.last, t.gaps = 0, 0, 0, [gapClasses]uint64{}
}
