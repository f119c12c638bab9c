package columnar

import "math/bits"

// With these, a Bloom filter answers wrongly for about 1.3 % of absent values.
const (
	bloomBitsPerValue = 9
	bloomProbes       = 6
)

// bloom is a Bloom filter with double hashing (Kirsch and Mitzenmacher, 2006). It must not be empty.
type bloom []byte

func newBloom(values int) bloom { return make(bloom, values*bloomBitsPerValue/8+8) }

func (b bloom) bit(hash uint64, probe int) uint64 {
	bit, _ := bits.Mul64(hash+uint64(probe)*bits.RotateLeft64(hash, 32), uint64(len(b))*8)
	return bit
}

func (b bloom) add(hash uint64) {
	for probe := range bloomProbes {
		bit := b.bit(hash, probe)
		b[bit/8] |= 1 << (bit % 8)
	}
}

func (b bloom) mayContain(hash uint64) bool {
	for probe := range bloomProbes {
		if bit := b.bit(hash, probe); b[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}
