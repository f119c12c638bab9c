package columnar

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// Every number of planes is tried with lengths around those of the processor's vectors.
func TestJoinPlanes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for count := range 9 {
		for n := 1; n <= 40; n++ {
			for _, factor := range []int64{1, 1000, math.MaxInt32, math.MaxUint32, math.MaxUint32 + 1, -3} {
				planes, base := make([]byte, count*n), int64(rng.Uint64())
				want := make([]int64, n)
				for i := range want {
					var number int64
					for p := range count {
						planes[p*n+i] = byte(rng.Uint32())
						number |= int64(planes[p*n+i]) << (8 * p)
					}
					want[i] = base + factor*number
				}
				wide, narrow := make([]int64, n), make([]int32, n)
				joinPlanes(wide, planes, base, factor)
				joinPlanes(narrow, planes, int32(base), int32(factor))
				if !slices.Equal(wide, want) || !slices.EqualFunc(narrow, want, func(a int32, b int64) bool { return a == int32(b) }) {
					t.Fatalf("%d planes with factor %d give %v and %v, want %v", count, factor, wide, narrow, want)
				}
			}
		}
	}
}

func TestHighestCode(t *testing.T) {
	for n := 1; n <= 40; n++ {
		for at := range n {
			codes := slices.Repeat([]int32{7}, n)
			if codes[at] = -2; highestCode(codes) != math.MaxUint32-1 {
				t.Fatalf("the highest of %v is %d", codes, highestCode(codes))
			}
		}
	}
}
