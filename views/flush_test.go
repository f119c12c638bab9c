package views

import (
	"testing"
	"time"
)

// TestPaceFlushes has flushes take more and less than a twentieth of the time: they wait longer, within a bound, and no longer than needed.
func TestPaceFlushes(t *testing.T) {
	p := &flushPacer{interval: time.Second}
	turn := func(n int, took time.Duration) time.Duration {
		for range n {
			p.spent.Store(int64(took))
			p.adjust(500 * time.Millisecond)
		}
		return time.Duration(p.delay.Load())
	}
	for _, c := range []struct {
		turns int
		took  time.Duration
		want  time.Duration
	}{
		{3, 10 * time.Millisecond, 0},
		{2, 50 * time.Millisecond, 500 * time.Millisecond},
		{3, 20 * time.Millisecond, 500 * time.Millisecond}, // neither much nor little
		{50, 100 * time.Millisecond, 3 * time.Second},
		{1, time.Millisecond, 2750 * time.Millisecond},
		{50, 0, 0},
	} {
		if got := turn(c.turns, c.took); got != c.want {
			t.Errorf("after %d turns with flushes of %v they wait for %v more, not %v", c.turns, c.took, got, c.want)
		}
	}
}
