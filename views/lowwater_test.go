package views

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// TestUnconfiguredViewHoldsLog creates views that the runtime has only heard of. TRUNCATE must not remove their input before they start.
func TestUnconfiguredViewHoldsLog(t *testing.T) {
	const alias, other, first = 90, 91, 100
	raw, err := plan.Marshal(perKey().plan)
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		input uint64
		want  ids.Offset
	}{
		"reader of the stream":              {uint64(testStream), 0},
		"reader of a stream over its topic": {alias, 0},
		"reader of another stream":          {other, math.MaxUint64},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 1, 1, nil)
			c.change(func(st *internalv1.ClusterState) {
				over, unrelated := streamDef(), streamDef()
				over.Id, over.Log, unrelated.Id = alias, uint64(testStream), other
				st.Streams, st.NextObjectId = append(st.Streams, &internalv1.StreamDef{Stream: over}, &internalv1.StreamDef{Stream: unrelated}), first
			})
			c.unconfigured = c.nodes[0]
			c.change(func(st *internalv1.ClusterState) {
				st.Views, st.NextObjectId = []*internalv1.ViewDef{{Id: first, Name: "v", Plan: raw, CreatedTick: uint64(c.tick), DependsOn: []uint64{tc.input}}}, first+1
			})
			if low, _ := c.nodes[0].rt.Durability().LowWater(testStream, 0); low != tc.want {
				t.Errorf("the log is needed from offset %d, want %d", low, tc.want)
			}
		})
	}
}

// TestLogIsReleasedAfterBackfill flushes a target in its backfill while a later tick waits for it, and again right after that tick. It must
// then store the tick's positions without any further input.
func TestLogIsReleasedAfterBackfill(t *testing.T) {
	c := newTestCluster(t, 1, 1, func(cfg *Config) { cfg.FlushInterval, cfg.DirtyBytes = time.Hour, 256 })
	def := streamDef()
	def.Truncated = true
	c.change(func(st *internalv1.ClusterState) {
		st.Streams = []*internalv1.StreamDef{{Stream: def, CreatedTick: uint64(streamCreated)}}
	})
	c.ahead = 1000 // the backfill cannot end before the next tick
	c.createView(100, perKey(), false)
	rt := c.nodes[0].rt
	target := rt.all.Load().targets[0]
	g := target.group
	g.mu.Lock()
	target.at.Blocked = true // until the next call of house
	g.mu.Unlock()
	c.fill(rand.New(rand.NewPCG(1, 1)), 1, 200)
	poll.Until(t, "the tick waits for the target", func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.state.Done() >= c.tick
	})
	if err := target.house(time.Now(), true); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, "the target has applied the tick", func() bool { return target.done() >= c.tick })
	poll.Until(t, "the log is released", func() bool {
		if err := target.house(time.Now(), true); err != nil {
			t.Fatal(err)
		}
		rt.Durability().ReleaseLogs()
		low, _ := rt.Durability().LowWater(testStream, 0)
		return low == c.logs.ends[0]
	})
}

func TestDroppedViewHoldsNoLog(t *testing.T) {
	c := newTestCluster(t, 1, 1, func(cfg *Config) { cfg.FlushInterval = time.Hour })
	c.createView(100, perKey(), false)
	durability := c.nodes[0].rt.Durability()
	if low, _ := durability.LowWater(testStream, 0); low != 0 {
		t.Fatalf("a new view needs the log from offset %d", low)
	}
	c.unconfigured = c.nodes[0]
	c.change(func(st *internalv1.ClusterState) { st.Views = nil })
	if low, _ := durability.LowWater(testStream, 0); low != math.MaxUint64 {
		t.Errorf("the dropped view needs the log from offset %d", low)
	}
}
