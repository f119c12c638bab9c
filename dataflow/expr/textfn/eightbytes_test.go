package textfn

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"unicode"
)

// TestEightBytes compares what handles eight bytes at a time with what goes from one to the next.
func TestEightBytes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	letters := []rune("@AMZ[`amz{/09\x00\x7f")
	for range 20_000 {
		text := make([]rune, random.IntN(30))
		for i := range text {
			text[i] = letters[random.IntN(len(letters))]
		}
		if len(text) > 0 && random.IntN(4) == 0 {
			text[random.IntN(len(text))] = 'É'
		}
		s := []byte(string(text))
		for first, f := range map[byte]func(rune) rune{'A': unicode.ToLower, 'a': unicode.ToUpper} {
			if got, want := appendCased([]byte("x"), s, first, f), appendMapped([]byte("x"), s, f); !bytes.Equal(got, want) {
				t.Fatalf("%q becomes %q, not %q", s, got, want)
			}
		}
		if got, want := isASCII(s), len(s) == len(text); got != want {
			t.Fatalf("%q is ASCII: %t", s, got)
		}
		n, want := 1+random.IntN(3), -1
		for i, left := 0, n; i < len(s) && left > 0; i++ {
			if s[i] == 'M' {
				if left--; left == 0 {
					want = i
				}
			}
		}
		if got := nthByte(s, 'M', int64(n)); got != want {
			t.Fatalf("M number %d of %q is at %d, not %d", n, s, got, want)
		}
		parts, part := bytes.Split(s, []byte("M")), ""
		if n < len(parts) {
			part = string(parts[n])
		}
		if from, to := partOfText(s, 'M', int64(n)); from >= 0 != (n < len(parts)) || from >= 0 && string(s[from:to]) != part {
			t.Fatalf("part %d of %q is at %d to %d, not %q", n, s, from, to, part)
		}
	}
}
