package views

import (
	"testing"

	"github.com/millrace/millrace/views/graph"
)

// TestProgressOverView: a view over another one tells how many of that one's rows it has read, and is at nothing while these aren't there.
func TestProgressOverView(t *testing.T) {
	s := &source{plan: &graph.Source{InputView: 100}, up: &target{}, view: &view{View: &graph.View{Created: 10}}, readers: []*reader{{}}}
	want := func(share float64) {
		t.Helper()
		if got := progressOf([]*source{s}); got != share {
			t.Errorf("progress %v, want %v", got, share)
		}
	}
	want(0)
	s.baseRows.Add(400)
	s.baseRead.Add(100)
	want(.25)
	s.readers[0].pos.Through = 10
	want(1)
}
