package window

import (
	"bytes"
	"cmp"
	"testing"

	"pgregory.net/rapid"
)

func TestAbbreviationsKeepTheOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		prefix, least := make([]byte, rapid.IntRange(0, 70).Draw(t, "prefix")), rapid.IntRange(0, 12).Draw(t, "least")
		keys := rapid.SliceOf(rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 255}), least, 12)).Draw(t, "keys")
		all := abbreviate(len(keys), func(i int) []byte { return append(prefix, keys[i]...) })
		decisive := max(0, min(least, 8, abbreviatedBytes-len(prefix)))
		for _, a := range all {
			for _, b := range all {
				x, y, got := keys[a.row], keys[b.row], cmp.Compare(a.key, b.key)
				if got != bytes.Compare(x, y) && (got != 0 || !bytes.Equal(x[:decisive], y[:decisive])) {
					t.Fatalf("the abbreviations of %x and %x compare as %d", x, y, got)
				}
			}
		}
	})
}
