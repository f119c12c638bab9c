package record

import (
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
)

func TestShortDouble(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for range 100_000 {
		text := strconv.FormatFloat((random.Float64()-0.5)*math.Pow10(random.IntN(20)-4), 'f', random.IntN(15), 64)
		want, _ := strconv.ParseFloat(text, 64)
		got, ok := shortDouble([]byte(text))
		if ok && math.Float64bits(got) != math.Float64bits(want) || !ok && len(text) <= 15 {
			t.Fatalf("%s: got %v, %v; want %v", text, got, ok, want)
		}
	}
}
