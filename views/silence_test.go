package views

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/test/kit/poll"
)

// exchangeTap stands between the nodes of a cluster.
type exchangeTap struct {
	deaf   atomic.Bool  // Passed doesn't arrive
	passed atomic.Int64 // messages that had any
}

func newTappedCluster(t *testing.T, tap *exchangeTap) *testCluster {
	c := newTestCluster(t, 3, 5, nil)
	c.peers = func(p Peers) Peers {
		return peersFunc(func(n ids.NodeID) (grpc.ClientConnInterface, error) {
			conn, err := p.Conn(n)
			return tappedConn{conn, tap}, err
		})
	}
	for _, n := range c.nodes {
		c.stop(n)
		c.start(n)
	}
	return c
}

type tappedConn struct {
	grpc.ClientConnInterface
	tap *exchangeTap
}

func (c tappedConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, desc, method, opts...)
	return tappedStream{s, c.tap}, err
}

type tappedStream struct {
	grpc.ClientStream
	tap *exchangeTap
}

func (s tappedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if resp, ok := m.(*internalv1.PullResponse); ok && len(resp.Passed) > 0 {
		if s.tap.passed.Add(1); s.tap.deaf.Load() {
			resp.Passed = nil
		}
	}
	return err
}

// emptyTicks closes ticks without records, and checks a view at each.
func (c *testCluster) emptyTicks(n int, gap ids.Tick, id ids.StreamID, v testView, m *model) {
	c.t.Helper()
	for range n {
		c.closeTick(c.tick+gap, []int{4, 0, 2, 1, 3})
		c.check(id, v, m, c.tick)
	}
}

// TestSilentStages: a view of several stages follows ticks without records though no node hears of the others' stages, and they say little.
func TestSilentStages(t *testing.T) {
	tap := &exchangeTap{}
	c, v, rng := newTappedCluster(t, tap), deep(), rand.New(rand.NewPCG(1, 1))
	m := c.createView(100, v, false)
	for range 3 {
		c.fill(rng, 3, 10)
		c.check(100, v, m, c.tick)
		began, before := time.Now(), tap.passed.Load()
		tap.deaf.Store(true)
		c.emptyTicks(100, 1000, 100, v, m)
		tap.deaf.Store(false)
		const pairs = 6
		if told, most := tap.passed.Load()-before, pairs*int64(5+time.Since(began)/time.Second); told > most {
			t.Errorf("%d messages told how far silent stages are, want %d at most", told, most)
		}
	}
}

// TestWatchedElsewhere: who reads one partition needs no further tick, though the other nodes have no reader of their own.
func TestWatchedElsewhere(t *testing.T) {
	t.Parallel()
	c, v := newTestCluster(t, 3, 5, nil), reachedCounts()
	c.tick = 10_000_000 // a multiple of the gap between the reports for unwatched views
	m := c.createView(100, v, false)
	c.emptyTicks(1, 10, 100, v, m)
	for range 3 {
		for _, n := range c.nodes {
			poll.Until(t, "nobody watches", func() bool { return !n.rt.all.Load().views[100].watchers.any() })
		}
		c.closeTick(c.tick+10, []int{0, 1, 2, 3, 4})
		poll.Until(t, "the tick can be read", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), watchedFor)
			defer cancel()
			_, err := c.primary(0).rt.Reader().BeginRead(ctx, 100, []ids.PartitionID{0}, c.tick)
			return err == nil
		})
	}
}

// sameRows is a view with the rows of another one, in other partitions.
func sameRows(over ids.StreamID, of testView) testView {
	s := of.plan.Output
	return testView{name: "same_rows", naive: of.naive, plan: &plan.Plan{Version: plan.Version, Output: s, Key: of.plan.Key, Stages: []plan.Stage{
		{Ops: []plan.Op{scanView(over, s...)}, Exchange: &plan.Exchange{Key: []int{len(s) - 1}}},
		{Ops: []plan.Op{inputOf(0, s)}},
	}}}
}

// reachedCounts: SELECT k, count(*) FROM s WHERE ts <= now() GROUP BY k
func reachedCounts() testView {
	in, out := record.Schema{text("k"), stamp("ts")}, record.Schema{text("k"), bigint("c")}
	with := record.Schema{text("k"), stamp("ts"), {Name: "reached", Type: record.Boolean}}
	return testView{
		name: "reached_counts",
		plan: &plan.Plan{Version: plan.Version, Output: out, Key: []int{0}, Stages: []plan.Stage{
			{Exchange: &plan.Exchange{Key: []int{0}}, Ops: []plan.Op{
				scanOp(in...),
				{Kind: plan.OpReached, Inputs: []int{0}, Schema: with, Reached: &plan.Reached{Time: 1}},
				{Kind: plan.OpFilter, Inputs: []int{1}, Schema: with, Filter: &plan.Filter{Pred: plan.Expr{Kind: plan.ExprCol, Type: record.Boolean, Col: 2}}},
			}},
			{Ops: []plan.Op{inputOf(0, with), grouped(0, out, []int{0}, countStar)}},
		}},
		naive: func(m *model, k ids.Tick) map[string]int64 {
			counts := map[string]int64{}
			m.each(k, func(e *event) {
				if e.ts <= plan.NowAt(int64(k)) {
					counts[e.k]++
				}
			})
			return pairs(counts)
		},
	}
}

// TestRowsWithoutRecords: rows that come as partitions become idle, or as time passes, aren't taken for silence by the stages and views behind.
func TestRowsWithoutRecords(t *testing.T) {
	for _, v := range []testView{finals(0), reachedCounts()} {
		t.Run(v.name, func(t *testing.T) {
			c := newTestCluster(t, 3, 5, nil)
			c.createView(100, v, false)
			above := sameRows(100, v)
			m := c.createView(101, above, false)
			c.emptyTicks(1, 1000, 101, above, m)
			tick := c.tick + 1000
			for p := range 5 { // partition 0 holds the watermark back
				c.append(ids.PartitionID(p), tick, []event{{k: "a", n: 1, ts: int64(tick) + int64(p)*testIdle}})
			}
			c.closeTick(tick, []int{0, 1, 2, 3, 4})
			before := len(v.naive(m, tick))
			c.emptyTicks(60, testIdle/10, 101, above, m)
			if len(v.naive(m, c.tick)) <= before {
				t.Fatal("no rows have come without records")
			}
		})
	}
}
