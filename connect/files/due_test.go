package files

import (
	"testing"
	"time"
)

// TestDueByClocks: a file is due by its age whichever way this machine's clock is wrong, and not while it is young.
func TestDueByClocks(t *testing.T) {
	begun := time.Unix(1_800_000_000, 0)
	for _, off := range []time.Duration{0, -time.Hour, time.Hour} {
		r := rolling{age: 10 * time.Minute}
		due := time.Duration(-1)
		for passed := time.Duration(0); passed <= time.Hour && due < 0; passed += time.Second {
			tick, first := uint64(begun.Add(passed).UnixMicro()), uint64(0)
			if passed == 0 {
				first = tick
			}
			r.took(tick, first, begun.Add(passed+off))
			if r.old(begun.Add(passed+off), 0) {
				due = passed
			}
		}
		if due != r.age {
			t.Errorf("with a clock that is %v off a file is written after %v, not %v", off, due, r.age)
		}
	}
}
