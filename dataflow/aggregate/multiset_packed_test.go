package aggregate

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/rowtest"
)

// TestPackedLists holds the union of packed lists, and what it counts as new, against maps.
func TestPackedLists(t *testing.T) {
	rowtest.EachSeed(t, func(t *testing.T, rng *rand.Rand) {
		m := &multiset{filters: make([]int, 1+rng.IntN(maxPackedFilters))}
		m.grow(1)
		random := func() map[int64]uint8 {
			out := map[int64]uint8{}
			for range rng.IntN(40) {
				v := rng.Int64N(60) - 30
				switch rng.IntN(8) {
				case 0:
					v = int64(rng.Uint64())
				case 1:
					v = []int64{math.MinInt64, math.MaxInt64}[rng.IntN(2)]
				}
				out[v] = uint8(1 + rng.IntN(1<<len(m.filters)-1))
			}
			return out
		}
		pack := func(values map[int64]uint8) (list []byte) {
			before := int64(0)
			for _, v := range slices.Sorted(maps.Keys(values)) {
				list = m.appendPacked(list, before, v, values[v])
				before = v
			}
			return list
		}
		one, other := random(), random()
		want, totals := maps.Clone(one), make([]int64, len(m.filters))
		for v, passed := range other {
			for f := range totals {
				totals[f] += int64(passed &^ one[v] >> f & 1)
			}
			want[v] |= passed
		}
		got, err := m.unite([]byte("before"), pack(one), pack(other), 0)
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != "before"+string(pack(want)) {
			t.Fatalf("%v and %v give %x, not %x", one, other, got, pack(want))
		}
		if !slices.Equal(m.totalsOf(0), totals) {
			t.Errorf("%v, to which %v comes: %v new ones, not %v", one, other, m.totalsOf(0), totals)
		}
		// What is cut off, or goes on forever, is an error, and never read beyond its end.
		if list := pack(want); len(list) > 0 {
			broken := append(slices.Clip(list[:rng.IntN(len(list))]), 0xff)
			_, _ = m.unite(nil, broken, pack(other), -1) // whatever it says: it copies what it needn't read
			if err := m.eachPacked(broken, func([]byte, []int64) error { return nil }); err == nil && len(m.filters) == 1 {
				t.Errorf("%x is taken for a list", broken)
			}
		}
	})
}
