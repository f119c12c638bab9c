package views

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/test/kit/poll"
)

// TestBriefs compares the summaries that do not wait for a view's work with its rows.
func TestBriefs(t *testing.T) {
	c, v := newTestCluster(t, 1, 2, nil), perKey()
	m := c.createView(100, v, false)
	c.createView(101, overCounts(55), false) // its input does not exist
	c.fill(rand.New(rand.NewPCG(1, 1)), 5, 20)
	c.check(100, v, m, c.tick)
	rt := c.nodes[0].rt
	poll.Until(t, "the brief counts all rows", func() bool { return rt.Status().Briefs()[0].Rows == uint64(len(v.naive(m, c.tick))) })
	if b := rt.Status().Briefs(); len(b) != 2 || b[0].State != StateLive || b[0].Tick != c.tick || b[0].Busy == 0 || b[1].State != StateFailed {
		t.Errorf("the briefs at tick %d are %+v", c.tick, b)
	}
	if got := rt.Status().Troubled(c.tick); len(got) != 1 || got[0].View != 101 {
		t.Errorf("troubled views: %v, want the failed one", got)
	}
	if got := rt.Status().Troubled(c.tick + 1); len(got) != 2 {
		t.Errorf("views below a future tick: %v, want both", got)
	}
	if tick, read := rt.Status().Taken(testStream); !read || tick != c.tick {
		t.Errorf("the stream is consumed up to %d (%v), want %d", tick, read, c.tick)
	}
}
