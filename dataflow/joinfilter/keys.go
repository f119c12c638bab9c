package joinfilter

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

const (
	// bloomBits is the least number of bits that a Bloom filter has for each key. About 1 % of the other values pass.
	bloomBits = 16
	// A bitmap of integers is exact, and faster. It is used up to this many bits for each key, and up to maxBitmapBits.
	bitmapBits, maxBitmapBits = 4096, 16 << 20
)

// applies reports whether columns of a type can be filtered. Equal values of these types have equal bytes.
func applies(t record.Type) bool {
	return t.Layout() == record.LayoutInts || t == record.Text || t == record.Bytea || t == record.UUID
}

// keyAt returns a value if it is an integer, and otherwise its hash. Nodes must agree on it.
func keyAt(c *record.Column, i int) int64 {
	if c.Type.Varlen() {
		return int64(xxhash.Sum64(c.At(i)))
	}
	return c.Ints[i]
}

// appendKeys appends the keys of a column's values, except for NULLs and immediate repetitions.
func appendKeys(keys []int64, c *record.Column, n int) []int64 {
	for i := range n {
		if key := keyAt(c, i); !c.Null(i) && (len(keys) == 0 || keys[len(keys)-1] != key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// bloomWord returns the position of a key's word in a filter of some bytes, which are a power of 2, and its bits in that word.
func bloomWord(key int64, bytes int) (at int, mask uint64) {
	hi, lo := bits.Mul64(uint64(key)^0x2d358dccaa6c78a5, 0x9e3779b97f4a7c15)
	h := (hi ^ lo) * 0xbf58476d1ce4e5b9
	return int(h>>8) & (bytes - 1) &^ 7, 1<<(h>>58) | 1<<(h>>52&63) | 1<<(h>>46&63)
}

// newFilter returns a filter that keys pass, and about how many of them are distinct.
func newFilter(keys []int64) (f plan.JoinFilter, distinct int) {
	f.Min, f.Max = math.MaxInt64, math.MinInt64
	for _, key := range keys {
		f.Min, f.Max = min(f.Min, key), max(f.Max, key)
	}
	if len(keys) == 0 {
		return f, 0
	}
	if span := uint64(f.Max - f.Min); span < min(bitmapBits*uint64(len(keys)), maxBitmapBits) {
		f.Bitmap = make([]byte, span/8+1)
		for _, key := range keys {
			at := uint64(key - f.Min)
			distinct += int(^f.Bitmap[at/8] >> (at % 8) & 1)
			f.Bitmap[at/8] |= 1 << (at % 8)
		}
		return f, distinct
	}
	f.Bloom = make([]byte, max(8, 1<<bits.Len(uint(len(keys)*bloomBits/8-1))))
	for _, key := range keys {
		at, mask := bloomWord(key, len(f.Bloom))
		if word := binary.LittleEndian.Uint64(f.Bloom[at:]); word&mask != mask {
			binary.LittleEndian.PutUint64(f.Bloom[at:], word|mask)
			distinct++
		}
	}
	return f, distinct
}

// Test sets passed[i] to whether the i-th value of a column may be among a filter's keys. NULL never is.
func Test(f *plan.JoinFilter, c *record.Column, passed []bool) {
	switch least, bitmap, bloom := f.Min, f.Bitmap, f.Bloom; {
	case len(bloom) >= 8:
		for i := range passed {
			at, mask := bloomWord(keyAt(c, i), len(bloom))
			passed[i] = binary.LittleEndian.Uint64(bloom[at:])&mask == mask
		}
	case c.Type.Varlen():
		for i := range passed {
			at := uint64(keyAt(c, i) - least)
			passed[i] = at/8 < uint64(len(bitmap)) && bitmap[at/8]>>(at%8)&1 != 0
		}
	default:
		for i, key := range c.Ints[:len(passed)] {
			at := uint64(key - least)
			passed[i] = at/8 < uint64(len(bitmap)) && bitmap[at/8]>>(at%8)&1 != 0
		}
	}
	for i := 0; i < len(passed) && c.Validity != nil; i++ {
		passed[i] = passed[i] && !c.Null(i)
	}
}

// Select is Test for integers without NULLs. It writes the positions of those that pass to rows, which is as long as keys, and returns their number.
func Select(f *plan.JoinFilter, keys []int64, rows []int32) (n int) {
	if bloom := f.Bloom; len(bloom) >= 8 {
		for i, key := range keys {
			at, mask := bloomWord(key, len(bloom))
			if binary.LittleEndian.Uint64(bloom[at:])&mask == mask {
				rows[n] = int32(i)
				n++
			}
		}
		return n
	}
	least, bitmap := f.Min, f.Bitmap
	for i, key := range keys {
		if at := uint64(key - least); at/8 < uint64(len(bitmap)) {
			rows[n] = int32(i)
			n += int(bitmap[at/8] >> (at % 8) & 1)
		}
	}
	return n
}

// Sieve applies the join filters of a scan. It is not safe for concurrent use.
type Sieve struct {
	Filters []plan.JoinFilter

	passed, one []bool
	rows        []int32
	kept        record.Delta
}

// Apply returns the rows that pass. They are valid until the next call.
func (s *Sieve) Apply(d *record.Delta) *record.Delta {
	if len(s.Filters) == 0 {
		return d
	}
	s.passed, s.one = buffer.Resize(s.passed, d.N), buffer.Resize(s.one, d.N)
	buffer.Fill(s.passed, true)
	for i := range s.Filters {
		Test(&s.Filters[i], &d.Cols[s.Filters[i].Column], s.one)
		for row, passed := range s.one {
			s.passed[row] = s.passed[row] && passed
		}
	}
	s.rows = s.rows[:0]
	for row, passed := range s.passed {
		if passed {
			s.rows = append(s.rows, int32(row))
		}
	}
	if len(s.rows) == d.N {
		return d
	}
	s.kept.Gather(d, s.rows, nil)
	return &s.kept
}
