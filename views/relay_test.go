package views

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/test/kit/poll"
)

// mutedConn drops the exchange's responses while muted is set, as if the other node hung.
type mutedConn struct {
	grpc.ClientConnInterface
	muted *atomic.Bool
	asked *askedReports
}

type mutedStream struct {
	grpc.ClientStream
	muted *atomic.Bool
	asked *askedReports
}

func (c mutedConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(ctx, d, method, opts...)
	return mutedStream{s, c.muted, c.asked}, err
}

func (s mutedStream) RecvMsg(m any) error {
	for {
		err := s.ClientStream.RecvMsg(m)
		if _, ok := m.(*internalv1.PullResponse); err != nil || !ok || !s.muted.Load() {
			return err
		}
	}
}

// askedReports records which reports each stream of the exchange has requested last.
type askedReports struct{ streams sync.Map }

func (s mutedStream) SendMsg(m any) error {
	if req, ok := m.(*internalv1.PullRequest); ok && (req.Hello != nil || req.Reports != 0) {
		s.asked.streams.Store(s.ClientStream, max(req.Reports, internalv1.ClosedReports_CLOSED_REPORTS_DIRECT))
	}
	return s.ClientStream.SendMsg(m)
}

// count returns the number of open streams that ask for direct and for relayed reports.
func (a *askedReports) count() (direct, relayed int) {
	for stream, reports := range a.streams.Range {
		switch {
		case stream.(grpc.ClientStream).Context().Err() != nil:
		case reports == internalv1.ClosedReports_CLOSED_REPORTS_DIRECT:
			direct++
		case reports == internalv1.ClosedReports_CLOSED_REPORTS_RELAYED:
			relayed++
		}
	}
	return direct, relayed
}

// TestRelay: only the streams to and from the relay carry ticks without rows, and no other node depends on the relay.
func TestRelay(t *testing.T) {
	t.Parallel()
	const nodes, relay = 6, 5
	c := newTestCluster(t, nodes, nodes, nil)
	var muted atomic.Bool
	var asked askedReports
	c.peers = func(p Peers) Peers {
		return peersFunc(func(to ids.NodeID) (grpc.ClientConnInterface, error) {
			conn, err := p.Conn(to)
			if to == c.nodes[relay].id {
				return mutedConn{conn, &muted, &asked}, err
			}
			return mutedConn{conn, new(atomic.Bool), &asked}, err
		})
	}
	for _, n := range c.nodes {
		c.stop(n)
		c.start(n)
	}
	rng, v := rand.New(rand.NewPCG(1, 1)), perKey()
	m := c.createView(100, v, false)
	// No tick closes meanwhile, because nodes bypass a relay that is slow to report one.
	poll.Until(t, "all nodes use the relay", func() bool {
		direct, relayed := asked.count()
		return direct == nodes-1 && relayed == nodes-1
	})
	c.fill(rng, 3, 5)
	c.append(2, c.tick+1000, randomEvents(rng, c.tick, 5))
	c.closeTick(c.tick+1000, rng.Perm(nodes))
	c.check(100, v, m, c.tick)

	othersLearn := func(what string, partitions ...int) {
		c.closeTick(c.tick+1000, partitions)
		for _, i := range partitions {
			poll.Until(t, what, func() bool {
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
