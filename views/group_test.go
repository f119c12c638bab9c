package views

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestClosedWithTimeDue: a target that is closed while time alone changes its rows is through with its work at once.
func TestClosedWithTimeDue(t *testing.T) {
	c := newTestCluster(t, 1, 1, nil)
	c.fill(rand.New(rand.NewPCG(1, 1)), 3, 20)
	v := fresh()
	m := c.createView(100, v, false)
	c.check(100, v, m, c.tick)
	of, err := c.nodes[0].rt.reader.find(100, 0)
	if err != nil {
		t.Fatal(err)
	}
	later := c.tick + 1_000_000
	if due := of.ops.nextTick(); due > later {
		t.Fatalf("nothing is due before %d", due)
	}
	of.close()
	ended := make(chan error, 1)
	go func() { ended <- of.process(&work{Through: later}) }()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(wait):
		t.Fatal("it goes on for ever")
	}
}
