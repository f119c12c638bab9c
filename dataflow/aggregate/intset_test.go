package aggregate

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestIntSet(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var s intSet
	for _, n := range []int{0, 1, minRadixSort - 1, 5000, 3 * minUnsorted} {
		for _, shift := range []int{0, 30, 50, 63} { // from the whole range to two values
			var all []int64
			for range n {
				v := int64(rng.Uint64()) >> shift
				all, s.values = append(all, v), append(s.values, v)
				s.added()
			}
			if slices.Sort(all); !slices.Equal(s.sort(), slices.Compact(all)) {
				t.Errorf("the set of %d values of %d bits is wrong", n, 64-shift)
			}
			s.reset()
		}
	}
}
