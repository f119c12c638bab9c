package columnar

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// distinct finds the distinct values of a column of integers or bytes. NULL counts as a value.
type distinct struct {
	first []int32 // the first row of each value
	codes []int64 // for each row, its value's index in first
	slots []slot  // a hash table, which grows so that few values stay in the processor's cache
	moved []slot  // for grow
	null  int64   // the code of NULL, or -1

	recent [1 << recentBits]recentValue // with hurry, saves most lookups of short values
}

// recentValue is the code of a value that fits in two words.
type recentValue struct {
	words [2]uint64
	code  int64 // plus 1; 0: none
}

const recentBits = 9

// shortWords returns an integer, or up to 15 bytes and their number. It returns false for longer values, and near the end of the column's memory.
func shortWords(c *record.Column, row int, varlen bool) (low, high uint64, ok bool) {
	if !varlen {
		return uint64(c.Ints[row]), 0, true
	}
	from := int(c.Offsets[row])
	size := uint(int(c.Offsets[row+1]) - from)
	if size > 15 || from+16 > len(c.Bytes) {
		return 0, 0, false
	}
	b := c.Bytes[from : from+16]
	low, high = binary.LittleEndian.Uint64(b)&(1<<(8*size)-1), binary.LittleEndian.Uint64(b[8:])&(1<<(8*(max(size, 8)-8))-1)
	return low, high | uint64(size)<<56, true
}

type slot struct {
	hash uint32
	code int32 // plus 1; 0: the slot is free
}

const (
	firstSlots = 1 << 10
	// sampledRows is how many rows show whether a column could have a dictionary.
	sampledRows = 2048
)

// find sets first and codes. With hurry, it returns false if the first rows make a dictionary unlikely. first then includes all later rows, and
// codes is undefined.
func (d *distinct) find(c *record.Column, hurry bool) bool {
	d.first, d.codes, d.null = d.first[:0], buffer.Resize(d.codes, c.N), -1
	d.slots = buffer.Resize(d.slots, firstSlots)
	clear(d.slots)
	// The seeds keep chosen values from colliding, and do not affect the result.
	seed, factor, varlen := maphash.MakeSeed(), rand.Uint64()|1, c.Type.Varlen()
	repeats := false // the last two rows were equal, so the next one is compared before it is hashed
	if hurry {
		clear(d.recent[:])
	}
	for i := range c.N {
		if hurry && i == sampledRows && (len(d.first) > i-i/16 || !varlen && len(d.first) > maxIntDictionary) {
			for row := i; row < c.N; row++ {
				d.first = append(d.first, int32(row))
			}
			return false
		}
		if c.Null(i) {
			if d.null < 0 {
				d.null, d.first = int64(len(d.first)), append(d.first, int32(i))
			}
			d.codes[i], repeats = d.null, false
			continue
		}
		var recent *recentValue
		if hurry {
			if low, high, ok := shortWords(c, i, varlen); ok {
				recent = &d.recent[(low^high*0xbf58_476d_1ce4_e5b9)*0x9e37_79b9_7f4a_7c15>>(64-recentBits)]
				if recent.code > 0 && recent.words[0] == low && recent.words[1] == high {
					d.codes[i], repeats = recent.code-1, false
					continue
				}
				recent.words = [2]uint64{low, high}
			}
		}
		switch {
		case !varlen:
			high, low := bits.Mul64(uint64(c.Ints[i])^factor, factor)
			d.codes[i] = d.code(c, i, uint32((high^low)*factor>>32))
		case repeats && bytes.Equal(c.At(i), c.At(i-1)):
			d.codes[i] = d.codes[i-1]
		default:
			d.codes[i] = d.code(c, i, uint32(maphash.Bytes(seed, c.At(i))))
			repeats = i > 0 && d.codes[i] == d.codes[i-1]
		}
		if recent != nil {
			recent.code = d.codes[i] + 1
		}
	}
	return true
}

// code returns the code of a row's value, which is not NULL.
func (d *distinct) code(c *record.Column, row int, hash uint32) int64 {
	mask := uint32(len(d.slots) - 1)
	at := hash & mask
	for ; d.slots[at].code != 0; at = (at + 1) & mask {
		if s := d.slots[at]; s.hash == hash {
			if other := int(d.first[s.code-1]); c.Type == record.BigInt && c.Ints[row] == c.Ints[other] || c.Type != record.BigInt && bytes.Equal(c.At(row), c.At(other)) {
				return int64(s.code - 1)
			}
		}
	}
	d.first = append(d.first, int32(row))
	if d.slots[at] = (slot{hash, int32(len(d.first))}); 4*len(d.first) > len(d.slots) && len(d.slots) < 2*c.N {
		d.grow(min(8*len(d.slots), 2<<bits.Len(uint(c.N))))
	}
	return int64(len(d.first) - 1)
}

// grow moves the entries to a table of a size that is a power of 2.
func (d *distinct) grow(size int) {
	d.moved = append(d.moved[:0], d.slots...)
	d.slots = buffer.Resize(d.slots, size)
	clear(d.slots)
	for _, s := range d.moved {
		if s.code != 0 {
			at := s.hash & uint32(size-1)
			for d.slots[at].code != 0 {
				at = (at + 1) & uint32(size-1)
			}
			d.slots[at] = s
		}
	}
}

// hashValue returns the hash by which a value of integers or bytes is stored in a Bloom filter.
func hashValue(v record.Value) uint64 {
	if v.Type.Varlen() {
		return xxhash.Sum64(v.Bytes)
	}
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], uint64(v.Int))
	return xxhash.Sum64(b[:])
}
