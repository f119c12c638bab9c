package views

import (
	"math/rand/v2"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// TestHeavyTick has a stage work on one tick until it is told to give it up, while a reader of its output looks for a place. The cluster
// changes meanwhile, positions become durable, figures are told, and then the node stops: none of these waits for the tick.
func TestHeavyTick(t *testing.T) {
	c := newTestCluster(t, 1, 2, nil)
	c.createView(10, histogram(), false)
	c.fill(rand.New(rand.NewPCG(1, 2)), 5, 20)
	eventually(t, "the view is live", func() bool { return c.live(1) })
	n := c.nodes[0]
	rt := n.runtime()
	var s *source
	for _, o := range rt.all.Load().outputs {
		s = o
	}
	if s == nil {
		t.Fatal("no stage reads another one's output")
	}

	began, given := make(chan struct{}), make(chan struct{})
	go func() { // as operators do
		defer close(given)
		s.up.mu.Lock()
		defer s.up.mu.Unlock()
		close(began)
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		for s.up.watch(0) == nil && t.Context().Err() == nil {
			<-poll.C
		}
	}()
	<-began
	s.mu.Lock()
	for _, r := range s.readers { // they were full, and have room again
		if r.scan != nil {
			r.scan.readers, r.scan = without(r.scan.readers, r), nil
		}
	}
	s.mu.Unlock()
	rt.sched.Wake(s)
	eventually(t, "the source waits for the stage, and nobody for the source", func() bool {
		if !s.mu.TryLock() {
			return false
		}
		defer s.mu.Unlock()
		return len(s.seekers) > 0
	})

	within := func(what string, fn func()) {
		t.Helper()
		done := make(chan struct{})
		go func() { defer close(done); fn() }()
		select {
		case <-done:
		case <-time.After(wait):
			t.Fatalf("%s waits for the tick", what)
		}
	}
	within("a change of the cluster", func() { c.change(func(*internalv1.ClusterState) {}) })
	within("what makes positions durable", rt.makeDurable)
	within("a look at the figures", func() { rt.Stats() })
	select {
	case <-given:
		t.Fatal("the tick was given up before the node stopped")
	default:
	}
	within("the end of the node", func() { c.stop(n) })
}
