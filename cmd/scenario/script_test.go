package scenario

import (
	"slices"
	"testing"
)

// A rewritten script has the same commands, and expects what they returned.
func FuzzRewritten(f *testing.F) {
	for _, text := range []string{"sql\nSELECT 1\n----\n1\n", "# a\nfollow v\nadvance 1 day\n# b", "send s\n# data\n\n\nalerts\n ---- \n----", "sql\tSELECT 1", "\n", "x"} {
		f.Add(text, uint8(1))
		f.Add(text, uint8(3))
	}
	f.Fuzz(func(t *testing.T, text string, lines uint8) {
		s, err := Parse("a.test", text)
		if err != nil {
			return
		}
		for i, c := range s.Commands {
			c.Actual = []string{"# row", "----", "sql"}[:(int(lines)+i)%4]
		}
		again, err := Parse("a.test", s.Rewritten())
		if err != nil || !slices.EqualFunc(s.Commands, again.Commands, func(a, b *Command) bool {
			return a.String() == b.String() && slices.Equal(a.Input, b.Input) && slices.Equal(a.Actual, b.Expected)
		}) {
			t.Errorf("%q is rewritten as %q: %v", text, s.Rewritten(), err)
		}
	})
}
