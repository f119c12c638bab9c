package views

import (
	"math/rand/v2"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/source"
)

// TestHeavyTick has a stage work on one tick until it is told to give it up, while a reader of its output looks for a place. The cluster
// changes meanwhile, positions become durable, figures are told, and then the node stops: none of these waits for the tick.
func TestHeavyTick(t *testing.T) {
	c := newTestCluster(t, 1, 2, nil)
	c.createView(10, histogram(), false)
	c.fill(rand.New(rand.NewPCG(1, 2)), 5, 20)
	poll.Until(t, "the view is live", func() bool { return c.live(1) })
	n := c.nodes[0]
	rt := n.runtime()
	var s *source.Source
	for _, o := range rt.all.Load().outputs {
		s = o
	}
	if s == nil {
		t.Fatal("no stage reads another one's output")
	}

	up := s.Upstream().(*target)
	began, given := make(chan struct{}), make(chan struct{})
	go func() { // as operators do
		defer close(given)
		up.mu.Lock()
		defer up.mu.Unlock()
		close(began)
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		for up.ops.watch(0) == nil && t.Context().Err() == nil {
			<-poll.C
		}
	}()
	<-began
	r := s.NewReader(source.Request{Window: 1 << 20}, func(*shuffle.Step, int64) {}, func(source.Refusal) {})
	if err := r.Attach(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the source waits for the stage", func() bool {
		var stacks strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // a Builder does not fail
		return strings.Contains(stacks.String(), "(*target).Retained")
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
	within("the source's lock", r.Detach)
	within("a change of the cluster", func() { c.change(func(*internalv1.ClusterState) {}) })
	within("what makes positions durable", rt.durability.makeDurable)
	within("a look at the figures", func() { rt.Status().Stats() })
	select {
	case <-given:
		t.Fatal("the tick was given up before the node stopped")
	default:
	}
	within("the end of the node", func() { c.stop(n) })
}
