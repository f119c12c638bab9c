package exchange

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/progress"
)

// narrowWidth is the width of all simulated objects but the first stream and its view, which have every partition.
const narrowWidth = 8

// scaleSim runs placement, the reports of closed ticks and the groups' frontiers for a cluster, without rows or I/O.
// Each stream has one view of its width.
type scaleSim struct {
	t         *testing.T
	nodes     []*scaleNode
	byID      map[ids.NodeID]*scaleNode
	primaries []*scaleNode
	tick      ids.Tick
}

type scaleNode struct {
	id      ids.NodeID
	parts   []ids.PartitionID
	closed  *closedticks.Tracker
	routes  reportRoutes
	holding holding
	groups  map[ids.StreamID]*progress.Group[struct{}]
	out     map[*scaleNode]*closedticks.Reporter
	steps   map[*scaleNode][]*internalv1.Step // held; Feed is the stream and Bytes the source partition
	cost    scaleCost
}

// scaleCost is the messages and bytes that a node has sent, and the steps that it has received.
type scaleCost struct{ messages, bytes, steps int }

func (s *scaleSim) width(stream ids.StreamID) int {
	if stream == 1 {
		return len(s.primaries)
	}
	return narrowWidth
}

func newScaleSim(t *testing.T, nodes, partitions, objects int) *scaleSim {
	s := &scaleSim{t: t, byID: map[ids.NodeID]*scaleNode{}, tick: 1_800_000_000_000_000}
	var members []ring.Node
	for i := range nodes {
		n := &scaleNode{
			id: ids.NodeID(nodeName(i)), closed: closedticks.NewTracker(), groups: map[ids.StreamID]*progress.Group[struct{}]{},
			out: map[*scaleNode]*closedticks.Reporter{}, steps: map[*scaleNode][]*internalv1.Step{},
		}
		s.nodes, s.byID[n.id], members = append(s.nodes, n), n, append(members, ring.Node{ID: n.id})
	}
	var configs []*internalv1.PartitionConfig
	for p, replicas := range ring.Assign(members, partitions, 3) {
		n := s.byID[replicas[0]]
		n.parts, s.primaries = append(n.parts, ids.PartitionID(p)), append(s.primaries, n)
		configs = append(configs, &internalv1.PartitionConfig{Primary: string(n.id)})
	}
	for _, n := range s.nodes {
		n.closed.Resize(partitions)
		n.routes.self = n.id
		n.routes.configure(configs)
		for _, to := range s.nodes {
			n.out[to] = &closedticks.Reporter{}
		}
		for stream := ids.StreamID(1); int(stream) <= objects/2 && int(n.parts[0]) < s.width(stream); stream++ {
			cut := progress.Cut{Tick: s.tick, Positions: make([]progress.Position, s.width(stream))}
			at := progress.Standing{Done: s.tick, NextDue: progress.DueNever, NextTick: progress.MaxTick}
			shape := progress.Shape{Created: s.tick, Sources: make([]progress.Source, s.width(stream))}
			n.groups[stream] = progress.NewGroup(shape, []*progress.Target[struct{}]{progress.NewTarget[struct{}](ids.Slot(n.parts[0]), at, cut)})
		}
	}
	s.run(func(ids.PartitionID) []ids.StreamID { return nil }, nil) // the first reports say that any stream may have records
	return s
}

// run closes a tick in which the partitions have records of some streams, and returns the cost of all nodes and the highest of one.
// The lost node, if there is one, does nothing.
func (s *scaleSim) run(records func(ids.PartitionID) []ids.StreamID, lost *scaleNode) (total, most scaleCost) {
	s.tick += 80_128
	live := slices.DeleteFunc(slices.Clone(s.nodes), func(n *scaleNode) bool { return n == lost })
	for _, n := range live {
		n.cost = scaleCost{}
	}
	for _, n := range live {
		for _, p := range n.parts {
			s.closePartition(n, p, records(p), live)
			s.send(n, n.holding.due(false, n.closed.Lowest()), live)
		}
		s.send(n, n.holding.due(true, n.closed.Lowest()), live)
	}
	for _, n := range live {
		s.send(n, n.holding.expire(), live)
	}
	for _, n := range live {
		c := n.cost
		total = scaleCost{total.messages + c.messages, total.bytes + c.bytes, total.steps + c.steps}
		most = scaleCost{max(most.messages, c.messages), max(most.bytes, c.bytes), max(most.steps, c.steps)}
	}
	return total, most
}

func (s *scaleSim) closePartition(n *scaleNode, p ids.PartitionID, streams []ids.StreamID, live []*scaleNode) {
	c := ticks.Closing{Partition: p, Epoch: 1, Tick: s.tick}
	for _, stream := range streams {
		c.Data = append(c.Data, ticks.Data{Stream: stream, Tick: s.tick})
		at := progress.Position{Offset: 1 << 30, Through: s.tick, LastTick: s.tick}
		step := &internalv1.Step{Feed: uint64(stream), Bytes: int64(p), Tick: uint64(s.tick), Through: uint64(s.tick), Position: at.Proto()}
		for _, to := range live {
			if to.groups[stream] != nil {
				n.steps[to], n.holding.held = append(n.steps[to], step), n.holding.held|sendSteps
			}
		}
	}
	n.closed.CloseLocal(c)
	if n.holding.closedHere(s.tick, len(n.parts)); n.routes.relay == n.id {
		n.holding.held |= sendRelayed
	}
}

// send delivers the messages that a node's senders make.
func (s *scaleSim) send(n *scaleNode, kinds sendKinds, live []*scaleNode) {
	for _, to := range live {
		reports := to.routes.reports(n.id)
		if kinds&reportKind(reports) == 0 && (kinds&sendSteps == 0 || len(n.steps[to]) == 0) {
			continue
		}
		m := &internalv1.PullResponse{Steps: n.steps[to]}
		delete(n.steps, to)
		for _, st := range m.Steps {
			to.cost.steps++
			to.groups[ids.StreamID(st.Feed)].Receive(&progress.Step[struct{}]{
				Source: int(st.Bytes), Tick: s.tick, Through: s.tick, At: progress.PositionOf(st.Position),
			})
		}
		if to == n {
			continue
		}
		if m.Closed = n.out[to].Next(n.closed, reports, n.parts); len(m.Closed)+len(m.Steps) > 0 {
			n.cost.messages, n.cost.bytes = n.cost.messages+1, n.cost.bytes+proto.Size(m)
		}
		for _, c := range m.Closed {
			if _, err := to.closed.ApplyReport(c); err != nil {
				s.t.Fatal(err)
			}
		}
		if to.routes.relay == to.id && len(m.Closed) > 0 {
			to.holding.held |= sendRelayed
			s.send(to, to.holding.due(false, to.closed.Lowest()), live)
		}
	}
}

// complete reports whether a stream's view has all of the last tick on every node but the lost one.
func (s *scaleSim) complete(stream ids.StreamID, lost *scaleNode) bool {
	parts := make([]ids.PartitionID, s.width(stream))
	for p := range parts {
		parts[p] = ids.PartitionID(p)
	}
	return !slices.ContainsFunc(s.nodes, func(n *scaleNode) bool {
		g := n.groups[stream]
		if g == nil || n == lost {
			return false
		}
		n.closed.EachWithData(stream, parts, g.Close)
		g.Advance()
		return g.Done() != s.tick
	})
}

// TestScale counts the exchange's messages for one tick, and checks that they stay within a bound per node.
func TestScale(t *testing.T) {
	sizes, partitions, objects := []int{10, 20, 40}, 256, 200
	in := func(below ids.PartitionID, first ids.StreamID, streams int) func(ids.PartitionID) []ids.StreamID {
		return func(p ids.PartitionID) (out []ids.StreamID) {
			for i := 0; i < streams && p < below; i++ {
				out = append(out, first+ids.StreamID(i))
			}
			return out
		}
	}
	for _, nodes := range sizes {
		s := newScaleSim(t, nodes, partitions, objects)
		all := ids.PartitionID(partitions)
		s.run(in(all, 1, 1), nil)
		s.run(in(narrowWidth, 2, objects/2-1), nil)
		s.run(in(0, 0, 0), nil)
		other := s.nodes[slices.IndexFunc(s.nodes, func(n *scaleNode) bool { return n.parts[0] >= narrowWidth && n.routes.relay != n.id })]
		for _, c := range []struct {
			name    string
			records func(ids.PartitionID) []ids.StreamID
			lost    *scaleNode
			bound   int
		}{
			{"no records", in(0, 0, 0), nil, 2 * nodes},
			{"one batch", in(1, 1, 1), nil, 3 * nodes},
			{"all partitions", in(all, 1, 1), nil, nodes * (nodes + 2)},
			{"50 narrow streams", in(narrowWidth, 2, 50), nil, 2*nodes + narrowWidth*narrowWidth},
			{"a node is lost", in(narrowWidth, 2, 50), other, 2*nodes + narrowWidth*narrowWidth},
		} {
			s.run(c.records, c.lost) // a stream that has been silent first catches up on its reports
			total, most := s.run(c.records, c.lost)
			t.Logf("%3d nodes, %-17s: all %+v, busiest %+v", nodes, c.name, total, most)
			if total.messages > c.bound {
				t.Errorf("%d nodes, %s: %d messages, want at most %d", nodes, c.name, total.messages, c.bound)
			}
			if narrow, wide := s.complete(2, c.lost), s.complete(1, c.lost); !narrow || wide != (c.lost == nil) {
				t.Errorf("%d nodes, %s: the narrow view has the tick: %v; the wide one: %v", nodes, c.name, narrow, wide)
			}
		}
	}
}
