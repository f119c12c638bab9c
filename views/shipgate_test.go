package views

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
	"weak"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
	"github.com/millrace/millrace/views/shipping"
)

// TestShipHalfCopy: a replica that becomes the primary in the middle of a copy doesn't use it.
func TestShipHalfCopy(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 2, 2, func(cfg *Config) { cfg.Ship.ChunkBytes, cfg.Ship.WindowBytes = 100, 100 })
	rng := rand.New(rand.NewPCG(3, 1))
	c.loses(1)
	c.fill(rng, 5, 50)
	views, models, shards := shippedViews(c)
	c.fill(rng, 20, 50)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	half := shipping.Key{}
	gate := &shipGate{limit: 1, more: make(chan struct{})}
	c.stop(c.nodes[0])
	c.peers = gate.peers
	c.start(c.nodes[0])
	c.start(c.nodes[1])
	c.fill(rng, 1, 50)
	passed := time.Now()
	poll.Until(t, "a copy is under way", func() bool {
		for _, k := range shards {
			if m := c.markOf(c.nodes[1], k); m.Copying && m.Tick > 0 {
				half = k
				return true
			}
		}
		if time.Since(passed) > 2*time.Second { // it was refused, since the node had just begun, or its stream broke
			passed = time.Now()
			gate.let(1)
		}
		return false
	})
	c.move(half.Partition, 1)
	c.fill(rng, 3, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	gate.let(1 << 30)
	c.awaitShipped(t, shards)
	c.sameEverywhere(t, shards, false)
}

// shipGate lets so many chunks of copies through that aren't the last, then none until it is to let more.
type shipGate struct {
	mu    sync.Mutex
	limit int
	more  chan struct{} // closed when there is
}

func (g *shipGate) let(chunks int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.limit += chunks
	close(g.more)
	g.more = make(chan struct{})
}

// pass waits until a chunk may go.
func (g *shipGate) pass(ctx context.Context, last bool) error {
	for {
		g.mu.Lock()
		free, more := g.limit > 0, g.more
		if free && !last {
			g.limit--
		}
		g.mu.Unlock()
		if free {
			return nil
		}
		select {
		case <-more:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (g *shipGate) peers(p Peers) Peers {
	return peersFunc(func(n ids.NodeID) (grpc.ClientConnInterface, error) {
		c, err := p.Conn(n)
		return gatedConn{c, g}, err
	})
}

type gatedConn struct {
	grpc.ClientConnInterface
	g *shipGate
}

func (c gatedConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	if err != nil || method != internalv1.Shipping_Ship_FullMethodName {
		return s, err
	}
	return gatedStream{s, c.g}, nil
}

type gatedStream struct {
	grpc.ClientStream
	g *shipGate
}

func (s gatedStream) SendMsg(m any) error {
	if r, ok := m.(*internalv1.ShipRequest); ok && r.Piece != nil && len(r.Piece.Cursor) > 0 {
		if err := s.g.pass(s.Context(), r.Piece.Copied); err != nil {
			return err
		}
	}
	return s.ClientStream.SendMsg(m)
}

// TestDroppedFreed: nothing keeps in memory what ran of a dropped view, as the few bytes would that are kept of it for other replicas.
func TestDroppedFreed(t *testing.T) {
	c := newTestCluster(t, 3, 3, nil)
	views, _, shards := shippedViews(c)
	rng := rand.New(rand.NewPCG(6, 1))
	poll.Until(t, "something is kept for the replicas", func() bool {
		c.fill(rng, 2, 20)
		c.awaitShipped(t, shards)
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool {
			return n.rt.Status().ShipMetrics().BacklogBytes == 0
		})
	})
	ran := map[weak.Pointer[target]]string{}
	for _, n := range c.nodes {
		n.rt.reg.mu.Lock()
		for _, x := range n.rt.reg.targets {
			ran[weak.Make(x)] = fmt.Sprintf("partition %d of view %s", x.p, x.view.Name)
		}
		n.rt.reg.mu.Unlock()
	}
	if len(ran) < len(views) {
		t.Fatalf("%d views have %d targets", len(views), len(ran))
	}
	c.change(func(st *internalv1.ClusterState) { st.Views = nil })
	poll.Until(t, "nothing is left", func() bool {
		runtime.GC()
		maps.DeleteFunc(ran, func(p weak.Pointer[target], _ string) bool { return p.Value() == nil })
		return len(ran) == 0
	})
}

// TestShipDropped: what was shipped of a dropped view goes.
func TestShipDropped(t *testing.T) {
	c := newTestCluster(t, 3, 3, nil)
	rng := rand.New(rand.NewPCG(5, 1))
	c.createView(100, perKey(), false)
	v := filtered()
	m := c.createView(101, v, false)
	c.fill(rng, 10, 20)
	dropped := c.shardsOf(100)
	c.awaitShipped(t, append(c.shardsOf(101), dropped...))
	c.change(func(st *internalv1.ClusterState) { st.Views = st.Views[1:] })
	c.fill(rng, 10, 20)
	c.awaitShipped(t, c.shardsOf(101))
	for _, n := range c.nodes {
		for _, k := range dropped {
			if s := n.stored(t, k, true); s != "" {
				t.Errorf("%s has %s of a dropped view", n.id, s)
			}
		}
	}
	c.change(func(st *internalv1.ClusterState) { // a replica leaves
		st.Partitions[0].Epoch++
		st.Partitions[0].Replicas = []string{"n0", "n1"}
	})
	if s := c.nodes[2].stored(t, c.shardsOf(101)[0], true); s != "" {
		t.Errorf("a node that left has %s", s)
	}
	c.check(101, v, m, c.tick)
}
