package store

import (
	"math/bits"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/invariants"
)

// A busy target begins a table and gives one up with nearly each flush. Left to the collector, that would be as much garbage as there is state, and as
// many pages that are new to the process. So large tables hand their memory on; what nobody takes goes with the second collection.

var (
	freeChunks  sync.Pool     // of *[ArenaChunk]byte
	freeIndexes [32]sync.Pool // of *tableIndex, by the logarithm of its slots
)

// tableIndex is the slots of a table with room for the entries that they take.
type tableIndex struct {
	slots   []uint64
	entries []entry
}

// newChunk returns n bytes, whose contents are undefined.
func newChunk(n int) []byte {
	if n == ArenaChunk {
		if c, ok := freeChunks.Get().(*[ArenaChunk]byte); ok {
			return c[:]
		}
	}
	return make([]byte, n)
}

// newIndex returns so many free slots, a power of two, and no entries.
func newIndex(slots int) tableIndex {
	if x, ok := freeIndexes[bits.Len(uint(slots-1))].Get().(*tableIndex); ok {
		clear(x.slots)
		return *x
	}
	return tableIndex{make([]uint64, slots), make([]entry, 0, slots/4*3)}
}

// freeIndex hands the table's slots and entries on. It needs others afterwards.
func (t *table) freeIndex() {
	if n := len(t.slots); n >= roomySlots {
		freeIndexes[bits.Len(uint(n-1))].Put(&tableIndex{t.slots, t.entries[:0]})
	}
}

// free empties the table and hands its memory on: nobody may have a key or value of it.
func (t *table) free() {
	t.freeIndex()
	for _, c := range t.chunks {
		if invariants.Enabled { // whoever still reads it should see that it isn't his
			buffer.Fill(c, 0xa5)
		}
		if len(c) == ArenaChunk {
			freeChunks.Put((*[ArenaChunk]byte)(c))
		}
	}
	*t = table{seed: t.seed}
}
