package offsets

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

func FuzzSet(f *testing.F) {
	f.Add([]byte{9, 3, 0, 2, 2, 1, 10, 7, 200, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 5})
	f.Fuzz(func(t *testing.T, in []byte) {
		if s, err := Decode(in); err == nil && !slices.Equal(s, (&Builder{slices.Clone(s)}).Set()) {
			t.Fatalf("Decode has accepted %v", s)
		}
		var b Builder
		var want [270]bool
		for ; len(in) > 1; in = in[2:] {
			from, count := ids.Offset(in[0]), ids.Offset(in[1]%8)
			b.Add(from, from+count)
			for i := range count {
				want[from+i] = true
			}
		}
		s, err := Decode(b.Set().Encode())
		for o := range ids.Offset(265) {
			if err != nil || s.Has(o) != want[o] || s.Intersects(o, o+3) != slices.Contains(want[o:o+3], true) {
				t.Fatalf("offset %d in %v: %v", o, s, err)
			}
		}
	})
}
