package aggregate

import (
	"math/bits"
	"slices"

	"github.com/millrace/millrace/internal/buffer"
)

// intSet collects distinct integers. It sorts them in batches, which is several times as fast as a hash table followed by a sort.
type intSet struct {
	values  []int64
	sorted  int // the first values are sorted and distinct
	scratch []int64
}

// minUnsorted is how many values an intSet collects before it removes duplicates.
const minUnsorted = 1 << 16

// added is called after values were appended. The sorted part at least doubles between two sorts, unless most values are duplicates.
func (s *intSet) added() {
	if len(s.values)-s.sorted >= max(s.sorted, minUnsorted) {
		s.sort()
	}
}

// sort returns the distinct values in ascending order.
func (s *intSet) sort() []int64 {
	if len(s.values) == s.sorted {
		return s.values
	}
	least, greatest := s.values[0], s.values[0]
	for _, v := range s.values {
		least, greatest = min(least, v), max(greatest, v)
	}
	switch span := uint64(greatest - least); {
	case len(s.values) < minRadixSort:
		slices.Sort(s.values)
	case span/64 < uint64(len(s.values)):
		s.sortByBitmap(least, span)
	default:
		s.scratch = buffer.Resize(s.scratch, len(s.values))
		s.values, s.scratch = radixSort(s.values, s.scratch, span, func(v int64) uint64 { return uint64(v - least) })
	}
	s.values = slices.Compact(s.values)
	s.sorted = len(s.values)
	return s.values
}

func (s *intSet) sortByBitmap(least int64, span uint64) {
	s.scratch = buffer.Resize(s.scratch, int(span/64)+1)
	clear(s.scratch)
	for _, v := range s.values {
		bit := uint64(v - least)
		s.scratch[bit/64] |= 1 << (bit % 64)
	}
	s.values = s.values[:0]
	for i, word := range s.scratch {
		for w := uint64(word); w != 0; w &= w - 1 {
			s.values = append(s.values, least+int64(64*i+bits.TrailingZeros64(w)))
		}
	}
}

func (s *intSet) memory() int64 { return 2 * bytesOf(s.values) }

func (s *intSet) reset() {
	s.values, s.scratch, s.sorted = buffer.Shrink(s.values, len(s.values)), buffer.Shrink(s.scratch, len(s.values)), 0
}

const (
	// minRadixSort is the length from which radixSort is faster than a comparison sort.
	minRadixSort = 1024
	radixBits    = 11
)

// radixSort sorts items by a key that is at most highest. spare has the same length. It returns both slices, the sorted one first.
func radixSort[T any](items, spare []T, highest uint64, key func(T) uint64) (sorted, other []T) {
	for shift := 0; shift < bits.Len64(highest); shift += radixBits {
		var starts [1 << radixBits]int32
		for _, item := range items {
			starts[key(item)>>shift%(1<<radixBits)]++
		}
		next := int32(0)
		for digit, n := range starts {
			starts[digit], next = next, next+n
		}
		for _, item := range items {
			digit := key(item) >> shift % (1 << radixBits)
			spare[starts[digit]] = item
			starts[digit]++
		}
		items, spare = spare, items
	}
	return items, spare
}
