package progress

import "testing"

// A source that moves after it has sent all records of a backfill ends it with mere progress, or with a later tick.
func TestPositionWithoutFinalStep(t *testing.T) {
	end := Position{Offset: 20, HasEvent: true, MaxEvent: 7}
	for _, next := range []Step[int]{{Through: 100, At: end}, {Tick: 101, Part: true, Through: 100, At: Position{Offset: 25}}} {
		g := NewGroup[int](Shape{Created: 100, Sources: []Source{{}}}, nil)
		g.Open(0, 1000)
		g.Receive(&Step[int]{Tick: 100, Part: true, At: end})
		g.Open(0, 1000)
		_, e := g.Receive(&next)
		if got := g.Reached(0); g.Done() != 100 || got.Offset != end.Offset || got.MaxEvent != end.MaxEvent || len(e.Credit) > 0 {
			t.Errorf("after %+v: position %+v at tick %d, credit %v", next, got, g.Done(), e.Credit)
		}
	}
}
