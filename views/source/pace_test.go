package source

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
)

func TestDelayFollowsTheSpan(t *testing.T) {
	for _, c := range []struct {
		name         string
		nodes, width int
		gap          ids.Tick
		want         time.Duration
	}{
		{"a narrow view", 100, 16, 10_000, 0},
		{"a wide view", 100, 512, 10_000, 30 * time.Millisecond},
		{"a wide view after a pause", 100, 512, 250_000, 0},
		{"ticks that are spaced for the view, and come early", 12, 32, 4_600, 0},
		{"a small cluster", 5, 32, 256, 0},
	} {
		s := &Source{view: &graph.View{Partitions: c.width}, plan: &graph.Source{Slots: make(graph.Slots, c.width)}}
		s.light.Store(true)
		const closed = 25*40_000 + 10_000
		if got := s.delay(c.nodes, closed-c.gap, closed); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
