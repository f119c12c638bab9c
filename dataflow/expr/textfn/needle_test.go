package textfn

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// TestNeedle compares the search for texts with that of package bytes.
func TestNeedle(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	some := func(n int) []byte {
		b := make([]byte, n)
		for i := range b {
			b[i] = "ab_\xc3"[rng.IntN(4)]
		}
		return b
	}
	for range 50_000 {
		text, s := some(rng.IntN(5)), some(rng.IntN(40))
		n := NewNeedle(string(text))
		if got, want := n.Index(s), bytes.Index(s, text); got != want {
			t.Fatalf("%q in %q at %d, not %d", text, s, got, want)
		}
	}
}
