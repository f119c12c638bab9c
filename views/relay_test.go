package views

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// mutedConn drops the exchange's responses while muted is set, as if the other node hung.
type mutedConn struct {
	grpc.ClientConnInterface
	muted *atomic.Bool
}

type mutedStream struct {
	grpc.ClientStream
	muted *atomic.Bool
}

func (c mutedConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	return mutedStream{s, c.muted}, err
}

func (s mutedStream) RecvMsg(m any) error {
	for {
		err := s.ClientStream.RecvMsg(m)
		if _, ok := m.(*internalv1.PullResponse); err != nil || !ok || !s.muted.Load() {
			return err
		}
	}
}

// outletsAsked counts the cluster's outlets by the reports that their readers ask for.
func (c *testCluster) outletsAsked() map[internalv1.ClosedReports]int {
	asked := map[internalv1.ClosedReports]int{}
	for _, n := range c.nodes {
		for _, o := range *n.rt.outlets.Load() {
			asked[max(o.wantedReports(), reportsDirect)]++
		}
	}
	return asked
}

// TestRelay: only the streams to and from the relay carry ticks without rows, and no other node depends on the relay.
func TestRelay(t *testing.T) {
	const nodes, relay = 6, 5
	c := newTestCluster(t, nodes, nodes, nil)
	var muted atomic.Bool
	c.peers = func(p Peers) Peers {
		return peersFunc(func(to ids.NodeID) (grpc.ClientConnInterface, error) {
			conn, err := p.Conn(to)
			if to == c.nodes[relay].id {
				conn = mutedConn{conn, &muted}
			}
			return conn, err
		})
	}
	for _, n := range c.nodes {
		c.stop(n)
		c.start(n)
	}
	rng, v := rand.New(rand.NewPCG(1, 1)), perKey()
	m := c.createView(100, v, false)
	c.fill(rng, 3, 5)
	c.check(100, v, m, c.tick)
	if asked := c.outletsAsked(); asked[reportsDirect] != nodes*(nodes-1) {
		t.Fatalf("before the upgrade, the streams are %v", asked)
	}
	c.raiseVersion()
	eventually(t, "all nodes use the relay", func() bool {
		c.closeTick(c.tick+1000, rng.Perm(nodes))
		c.check(100, v, m, c.tick)
		asked := c.outletsAsked()
		return asked[reportsDirect] == nodes-1 && asked[reportsRelayed] == nodes-1
	})
	c.append(2, c.tick+1000, randomEvents(rng, c.tick, 5))
	c.closeTick(c.tick+1000, rng.Perm(nodes))
	c.check(100, v, m, c.tick)

	othersLearn := func(what string, partitions ...int) {
		c.closeTick(c.tick+1000, partitions)
		for _, i := range partitions {
			eventually(t, what, func() bool {
				all := true
				for _, p := range partitions {
					c.nodes[i].rt.closed.Each([]ids.PartitionID{ids.PartitionID(p)}, func(_ int, closed ids.Tick) { all = all && closed == c.tick })
				}
				return all
			})
		}
	}
	othersLearn("ticks are relayed while a node closes none", 1, 2, 3, 4, 5)
	muted.Store(true)
	othersLearn("ticks are reported while the relay hangs", 0, 1, 2, 3, 4)
}

func TestReportRoutes(t *testing.T) {
	var partitions []*internalv1.PartitionConfig
	for p := range 10 {
		partitions = append(partitions, &internalv1.PartitionConfig{Primary: nodeName(p % 5)})
	}
	r, now := reportRoutes{self: "n0"}, time.Unix(1000, 0)
	expect := func(when string, want ...internalv1.ClosedReports) {
		t.Helper()
		if got := []internalv1.ClosedReports{r.reports("n1"), r.reports("n2"), r.reports("n4")}; !slices.Equal(got, want) {
			t.Fatalf("%s: %v, want %v", when, got, want)
		}
	}
	r.configure(partitions[:4], true)
	expect("with four nodes", reportsDirect, reportsDirect, reportsDirect)
	r.configure(partitions, true)
	r.heard("n4", 100, []uint32{0, 1, 2, 3, 4, 5, 7, 8, 9})
	r.heard("n1", 100, []uint32{6})
	r.check(100, now)
	expect("while the relay lags for n1", reportsDirect, reportsWithData, reportsRelayed)
	r.heard("n4", 100, []uint32{6})
	r.check(100, now.Add(directFor/2))
	expect("just after that", reportsDirect, reportsWithData, reportsRelayed)
	r.check(100, now.Add(directFor))
	expect("later", reportsWithData, reportsWithData, reportsRelayed)
}
