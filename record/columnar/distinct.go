package columnar

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/record"
)

// distinct finds the distinct values of a column of integers or bytes. NULL counts as a value.
type distinct struct {
	first []int32 // the first row of each value
	codes []int64 // for each row, its value's index in first
	slots []int32 // a hash table of indexes in first, plus 1
}

func (d *distinct) find(c *record.Column) {
	d.first, d.codes = d.first[:0], buffer.Resize(d.codes, c.N)
	d.slots = buffer.Resize(d.slots, 2<<bits.Len(uint(c.N)))
	clear(d.slots)
	// The seed keeps chosen values from colliding, and does not affect the result.
	seed, mask, varlen := maphash.MakeSeed(), uint64(len(d.slots)-1), c.Type.Varlen()
	null := int64(-1)
	for i := range c.N {
		if c.Null(i) {
			if null < 0 {
				null, d.first = int64(len(d.first)), append(d.first, int32(i))
			}
			d.codes[i] = null
			continue
		}
		var at uint64
		if varlen {
			at = maphash.Bytes(seed, c.At(i))
		} else {
			at = maphash.Comparable(seed, c.Ints[i])
		}
		for ; d.slots[at&mask] != 0; at++ {
			if other := int(d.first[d.slots[at&mask]-1]); varlen && bytes.Equal(c.At(i), c.At(other)) || !varlen && c.Ints[i] == c.Ints[other] {
				break
			}
		}
		if d.slots[at&mask] == 0 {
			d.first = append(d.first, int32(i))
			d.slots[at&mask] = int32(len(d.first))
		}
		d.codes[i] = int64(d.slots[at&mask] - 1)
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
