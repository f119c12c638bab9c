package views

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// TestSubscribePartitions: a subscription to several partitions gets the changes of all of them in the order of their ticks, however far behind it is.
func TestSubscribePartitions(t *testing.T) {
	c := newTestCluster(t, 1, 4, nil)
	rng := rand.New(rand.NewPCG(1, 1))
	c.createView(100, perKey(), false)
	first := c.tick
	c.fill(rng, 300, 60)
	half := c.tick
	all := []ids.PartitionID{0, 1, 2, 3}
	rows, done, pieces := map[string]int64{}, first, 0
	until := func(end ids.Tick) error {
		err := c.nodes[0].rt.Reader().Subscribe(context.Background(), 100, all, done, func(tick ids.Tick, d *record.Delta) error {
			if tick <= done {
				return fmt.Errorf("tick %d comes, and %d is done", tick, done)
			}
			if d != nil {
				addRows(rows, d)
				return nil
			}
			pieces++
			if done = tick; done >= end {
				return errSeen
			}
			return nil
		})
		if !errors.Is(err, errSeen) {
			return err
		}
		maps.DeleteFunc(rows, func(_ string, n int64) bool { return n == 0 })
		want, err := c.read(100, done)
		if err == nil && !maps.Equal(rows, want) {
			err = fmt.Errorf("at tick %d it has\n%s\ninstead of\n%s", done, show(rows), show(want))
		}
		return err
	}
	if err := until(half); err != nil {
		t.Fatal(err)
	}
	if pieces < 2 {
		t.Errorf("all came at once: the test needs more than subscribeBytes")
	}
	ended := make(chan error, 1)
	end := half + 200_000
	go func() { ended <- until(end) }()
	for c.tick < end {
		c.fill(rng, 1, 3)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}

// TestSubscribeEvery: who isn't in a hurry gets every change, once for each gap.
func TestSubscribeEvery(t *testing.T) {
	const gap = 100_000
	c := newTestCluster(t, 1, 2, nil)
	m := c.createView(100, perKey(), false)
	first := c.tick
	end := first - first%gap + 5*gap
	rows, done, rounds := map[string]int64{}, first, 0
	ended := make(chan error, 1)
	go func() {
		ended <- c.nodes[0].rt.Reader().SubscribeEvery(t.Context(), 100, []ids.PartitionID{0, 1}, first, gap, func(tick ids.Tick, d *record.Delta) error {
			if d != nil {
				addRows(rows, d)
				return nil
			}
			if done, rounds = tick, rounds+1; done >= end {
				return errSeen
			}
			return nil
		})
	}()
	for rng := rand.New(rand.NewPCG(1, 1)); c.tick < end; {
		c.fill(rng, 1, 3)
		c.check(100, perKey(), m, c.tick)
	}
	if err := <-ended; !errors.Is(err, errSeen) {
		t.Fatal(err)
	}
	maps.DeleteFunc(rows, func(_ string, n int64) bool { return n == 0 })
	if want := perKey().naive(m, done); !maps.Equal(rows, want) || rounds > 5 {
		t.Errorf("after %d rounds, of 5 at most, it has\n%s\nwant\n%s", rounds, show(rows), show(want))
	}
}

var errSeen = errors.New("seen")
