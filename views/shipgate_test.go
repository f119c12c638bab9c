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

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// TestShipHalfCopy: a replica that becomes the primary in the middle of a copy doesn't use it.
func TestShipHalfCopy(t *testing.T) {
	c := newTestCluster(t, 2, 2, func(cfg *Config) { cfg.Ship.ChunkBytes, cfg.Ship.WindowBytes = 100, 100 })
	rng := rand.New(rand.NewPCG(3, 1))
	c.loses(1)
	c.fill(rng, 5, 50)
	views, models, lanes := shippedViews(c)
	c.fill(rng, 20, 50)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	half := laneKey{}
	gate := &shipGate{limit: 1, more: make(chan struct{})}
	c.stop(c.nodes[0])
	c.peers = gate.peers
	c.start(c.nodes[0])
	c.start(c.nodes[1])
	c.fill(rng, 1, 50)
	passed := time.Now()
	eventually(t, "a copy is under way", func() bool {
		for _, k := range lanes {
			if m := c.nodes[1].markOf(k); m.copying && m.tick > 0 {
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
	c.move(half.p, 1)
	c.fill(rng, 3, 20)
	for id, v := range views {
		c.check(id, v, models[id], c.tick)
	}
	gate.let(1 << 30)
	c.awaitShipped(t, lanes)
	c.sameEverywhere(t, lanes, false)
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

// TestShipFences: a batch of a primary that was deposed, of another view's time, or that doesn't fit, changes nothing.
func TestShipFences(t *testing.T) {
	c := newTestCluster(t, 2, 2, nil)
	rng := rand.New(rand.NewPCG(4, 1))
	v := perKey()
	m := c.createView(100, v, false)
	c.fill(rng, 10, 20)
	lanes := c.lanesOf(100)
	c.awaitShipped(t, lanes)
	k := lanes[0] // its primary is n0
	n := c.nodes[1]
	in := &n.rt.ship.in
	have := n.markOf(k)
	b := n.store.NewBatch()
	defer b.Close()
	lo, hi := laneRange(k)
	b.DeleteRange(lo, hi)
	piece := func(change func(*internalv1.ShipPiece)) *internalv1.ShipPiece {
		p := &internalv1.ShipPiece{Changes: b.Changes(), From: uint64(have.tick), To: uint64(have.tick + 1), Floor: uint64(have.floor), Born: uint64(have.born)}
		change(p)
		return p
	}
	before := n.stored(t, k, true)
	for name, try := range map[string]struct {
		from  ids.NodeID
		epoch ids.Epoch
		p     *internalv1.ShipPiece
	}{
		"an older epoch":    {"n0", 0, piece(func(*internalv1.ShipPiece) {})},
		"a newer epoch":     {"n0", 2, piece(func(*internalv1.ShipPiece) {})},
		"another sender":    {"n2", 1, piece(func(*internalv1.ShipPiece) {})},
		"a gap":             {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.From++ })},
		"the past":          {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.From, p.To = p.From-9, p.From-1 })},
		"another view":      {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Born++ })},
		"an earlier floor":  {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Floor-- })},
		"a chunk of a copy": {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Cursor = hi })},
		"damage":            {"n0", 1, piece(func(p *internalv1.ShipPiece) { p.Changes = append([]byte{}, p.Changes[:5]...) })},
	} {
		if _, err := in.apply(try.from, k, try.epoch, try.p); err == nil {
			t.Errorf("%s was taken", name)
		}
	}
	if n.stored(t, k, true) != before || n.markOf(k).tick != have.tick {
		t.Error("something was changed")
	}
	if _, err := in.apply("n0", lanes[1], 1, piece(func(*internalv1.ShipPiece) {})); fault.KindOf(err) != fault.NotFound {
		t.Errorf("the primary took a batch: %v", err)
	}
	c.fill(rng, 2, 20)
	c.check(100, v, m, c.tick)
}

// TestDroppedFreed: nothing keeps in memory what ran of a dropped view, as the few bytes would that are kept of it for other replicas.
func TestDroppedFreed(t *testing.T) {
	c := newTestCluster(t, 3, 3, nil)
	views, _, lanes := shippedViews(c)
	rng := rand.New(rand.NewPCG(6, 1))
	eventually(t, "something is kept for the replicas", func() bool {
		c.fill(rng, 2, 20)
		c.awaitShipped(t, lanes)
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool {
			n.rt.ship.backlogMu.Lock()
			defer n.rt.ship.backlogMu.Unlock()
			return len(n.rt.ship.live.entries) == 0
		})
	})
	ran := map[weak.Pointer[target]]string{}
	for _, n := range c.nodes {
		n.rt.mu.Lock()
		for _, x := range n.rt.targets {
			ran[weak.Make(x)] = fmt.Sprintf("partition %d of view %s", x.p, x.view.Name)
		}
		n.rt.mu.Unlock()
	}
	if len(ran) < len(views) {
		t.Fatalf("%d views have %d targets", len(views), len(ran))
	}
	c.change(func(st *internalv1.ClusterState) { st.Views = nil })
	eventually(t, "nothing is left", func() bool {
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
	dropped := c.lanesOf(100)
	c.awaitShipped(t, append(c.lanesOf(101), dropped...))
	c.change(func(st *internalv1.ClusterState) { st.Views = st.Views[1:] })
	c.fill(rng, 10, 20)
	c.awaitShipped(t, c.lanesOf(101))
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
	if s := c.nodes[2].stored(t, c.lanesOf(101)[0], true); s != "" {
		t.Errorf("a node that left has %s", s)
	}
	c.check(101, v, m, c.tick)
}
