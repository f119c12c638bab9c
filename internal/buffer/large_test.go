package buffer

import (
	"slices"
	"strings"
	"testing"
)

func TestPieces(t *testing.T) {
	n := piece[int64]()
	for _, length := range []int{0, 1, n - 1, n, n + 1, 3*n + 7} {
		s := make([]int64, length)
		for i := range s {
			s[i] = int64(i + 1)
		}
		grown := Grow(s, 5)
		if !slices.Equal(grown, s) || cap(grown) < length+5 {
			t.Fatalf("%d elements: grown to a capacity of %d, or changed", length, cap(grown))
		}
		if again := Grow(grown, 5); &again[:1][0] != &grown[:1][0] {
			t.Errorf("%d elements are moved though there is room", length)
		}
		if more := Extend(s, length+3); !slices.Equal(more, append(slices.Clone(s), 0, 0, 0)) {
			t.Errorf("%d elements aren't extended by three zeros", length)
		}
		if Clear(s); slices.ContainsFunc(s, func(v int64) bool { return v != 0 }) {
			t.Errorf("%d elements aren't cleared", length)
		}
	}
}

func TestCommonPrefix(t *testing.T) {
	long := strings.Repeat("x", 8<<20) // a quadratic search would not end
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "a", 0}, {"a", "b", 0}, {"ab", "abc", 2}, {"abc", "ab", 2}, {"abc", "abd", 2}, {long + "a" + long, long + "b" + long, len(long)}} {
		if got := CommonPrefix([]byte(c.a), []byte(c.b)); got != c.want {
			t.Errorf("%.9q and %.9q share %d bytes, want %d", c.a, c.b, got, c.want)
		}
	}
}
