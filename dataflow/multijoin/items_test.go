package multijoin

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestConsolidateAddresses(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		var items []item
		want := map[string]int64{}
		for range rng.IntN(300) {
			it := item{[]byte{byte(rng.IntN(4) * 85), byte(rng.IntN(4) * 85), byte(rng.IntN(4) * 85)}, rng.Int64N(4) - 1}
			items = append(items, it)
			want[string(it.data)] += it.weight
		}
		items = consolidate(items)
		if !slices.IsSortedFunc(items, func(a, b item) int { return bytes.Compare(a.data, b.data) }) {
			t.Fatalf("%v is not sorted", items)
		}
		for _, it := range items {
			if it.weight == 0 || it.weight != want[string(it.data)] {
				t.Fatalf("%x has the weight %d, want %d", it.data, it.weight, want[string(it.data)])
			}
			delete(want, string(it.data))
		}
		for address, weight := range want {
			if weight != 0 {
				t.Fatalf("%x is missing", address)
			}
		}
	}
}
