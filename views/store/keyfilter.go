package store

import "math/bits"

// keyFilter is a set of keys, by their hashes, that may claim a key that it doesn't have, but never denies one: Bloom filters with all bits of a key in one word
// (Putze, Sanders and Singler, Cache-, Hash- and Space-Efficient Bloom Filters, 2007). It grows by adding a larger one. The zero value is empty.
type keyFilter struct {
	levels [][]uint64
	room   int // keys that the last level still takes
	bytes  int
}

const (
	// keysPerWord makes about one of 200 other keys pass a full level.
	keysPerWord = 4
	// filterGrowth is how much larger a level is than the one before: each costs a lookup a wait for memory.
	filterGrowth = 4
)

// filterBits are those of a key in its word.
func filterBits(hash uint64) uint64 {
	return 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63)
}

func filterWord(level []uint64, hash uint64) *uint64 {
	i, _ := bits.Mul64(hash, uint64(len(level)))
	return &level[i]
}

func (f *keyFilter) has(hash uint64) bool {
	want := filterBits(hash)
	for _, level := range f.levels {
		if *filterWord(level, hash)&want == want {
			return true
		}
	}
	return false
}

// addKeys adds the keys of which t has a value. False: it would take more than maxBytes, and some are missing.
func (f *keyFilter) addKeys(t *table, maxBytes int) bool {
	for i := range t.entries {
		e := &t.entries[i]
		if e.absent || f.has(e.hash) {
			continue
		}
		if f.room == 0 {
			least := len(t.entries)/keysPerWord + 1
			if n := len(f.levels); n > 0 {
				least = max(least, len(f.levels[n-1]))
			}
			words := min(filterGrowth*least, (maxBytes-f.bytes)/8)
			if words < least {
				return false
			}
			f.levels, f.room, f.bytes = append(f.levels, make([]uint64, words)), words*keysPerWord, f.bytes+8*words
		}
		*filterWord(f.levels[len(f.levels)-1], e.hash) |= filterBits(e.hash)
		f.room--
	}
	return true
}
