package number

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/record"
)

// TestAppendSmalls checks that many numbers are written as one by one.
func TestAppendSmalls(t *testing.T) {
	coefs := []int64{0, math.MinInt64, math.MaxInt64}
	for _, p := range Pow10[:19] {
		for d := int64(-1); d <= 1; d++ {
			coefs = append(coefs, int64(p)+d, -int64(p)+d)
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		coefs = append(coefs, rng.Int64()>>rng.IntN(64), -rng.Int64()>>rng.IntN(64))
	}
	valid := make(record.Bitmap, (len(coefs)+7)/8)
	for i := range valid {
		valid[i] = byte(rng.Uint32())
	}
	for scale := range MaxSmallScale + 1 {
		for _, valid := range []record.Bitmap{nil, valid} {
			ends := make([]int32, len(coefs))
			all := AppendSmalls([]byte("before"), ends, coefs, scale, valid)
			if string(all[:6]) != "before" || int(ends[len(ends)-1]) != len(all) {
				t.Fatalf("scale %d: %d bytes, the last number ends at %d", scale, len(all), ends[len(ends)-1])
			}
			from := int32(6)
			for i, v := range coefs {
				want := ""
				if valid.Valid(i) {
					want = string(AppendSmall(nil, v, scale))
				}
				if len(want) > MaxSmallBytes {
					t.Errorf("%s has %d bytes", want, len(want))
				}
				if got := string(all[from:ends[i]]); got != want {
					t.Errorf("%d with scale %d: %q, not %q", v, scale, got, want)
				}
				from = ends[i]
			}
		}
	}
}

func BenchmarkAppendSmalls(b *testing.B) {
	// Of all lengths, and so many that the processor can't learn their order.
	const n = 1 << 16
	rng := rand.New(rand.NewPCG(1, 2))
	coefs, ends := make([]int64, n), make([]int32, n)
	for i := range coefs {
		coefs[i] = 908 * rng.Int64N(int64(Pow10[3+rng.IntN(6)]))
	}
	var dst []byte
	b.Run("all", func(b *testing.B) {
		for b.Loop() {
			dst = AppendSmalls(dst[:0], ends, coefs, 3, nil)
		}
	})
	b.Run("each", func(b *testing.B) {
		for b.Loop() {
			dst = dst[:0]
			for i, v := range coefs {
				dst = AppendSmall(dst, v, 3)
				ends[i] = int32(len(dst))
			}
		}
	})
}
