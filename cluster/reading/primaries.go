package reading

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
	"github.com/millrace/millrace/views/progress"
)

// This file asks primaries for their progress. It sends one request to each node that stores a part of an input, and none to the others. A read
// therefore costs the same in a cluster of any size, and a failed partition blocks only the reads of what it stores.

// placement lists the partitions of each node, in ascending order. It is never modified once it is complete.
type placement = map[ids.NodeID][]ids.PartitionID

// cachedPrimaries is the placement of all primaries in a catalog.
type cachedPrimaries struct {
	catalog *catalogcache.Snapshot
	nodes   placement
}

// primaries returns the partitions that each node is the primary of.
func (gw *Gateway) primaries(c *catalogcache.Snapshot) (placement, error) {
	if cached := gw.cached.Load(); cached != nil && cached.catalog == c {
		return cached.nodes, nil
	}
	if len(c.State.Partitions) == 0 {
		return nil, fault.New(fault.Unavailable, "this node has not received the cluster state yet")
	}
	nodes := placement{}
	for _, p := range c.State.Partitions {
		if p.Primary == "" {
			return nil, fault.New(fault.Unavailable, "partition %d currently has no primary", p.Id)
		}
		nodes[ids.NodeID(p.Primary)] = append(nodes[ids.NodeID(p.Primary)], ids.PartitionID(p.Id))
	}
	gw.cached.Store(&cachedPrimaries{c, nodes})
	return nodes, nil
}

// RowInputs is InputsOf for a plan that KeyedRelation accepts. A snapshot for them needs only the partition of the row.
func RowInputs(c *catalogcache.Snapshot, p *plan.Plan) []Input {
	inputs := InputsOf(p)
	if scan := onlyScan(p); scan != nil && len(inputs) == 1 {
		if parts, ok := placedIn(c, scan); ok && len(parts) == 1 {
			inputs[0].row, inputs[0].inOne = parts[0], true
		}
	}
	return inputs
}

// partitionsOf returns the partitions from which an input is read, in ascending order. It returns nil for all of the cluster's.
func partitionsOf(c *catalogcache.Snapshot, in Input) (parts []ids.PartitionID) {
	id := ids.StreamID(in.Object)
	switch view, stream := c.Views[id], c.Streams[id]; {
	case in.inOne:
		return []ids.PartitionID{in.row}
	case in.View && view != nil && c.ViewWidth(in.Object) < c.Partitions():
		parts = c.ViewPartitions(in.Object)
	// The cluster writes some internal streams in every partition, whatever their width.
	case !in.View && stream != nil && !stream.Internal && c.PartitionsOf(stream.Stream) < c.Partitions():
		layout := catalog.Layout(c.State, c.LogOf(stream.Stream))
		for i := range layout.Partitions {
			p, _ := layout.Place(i)
			parts = append(parts, p)
		}
	}
	slices.Sort(parts)
	return slices.Compact(parts)
}

// restrict returns the placement of some partitions, which are sorted. For nil, it returns nodes itself.
func restrict(nodes placement, parts []ids.PartitionID) placement {
	if parts == nil {
		return nodes
	}
	out := placement{}
	for node, all := range nodes {
		for _, p := range all {
			if _, ok := slices.BinarySearch(parts, p); ok {
				out[node] = append(out[node], p)
			}
		}
	}
	return out
}

// Reached returns the newest tick at which the primaries can read an input now. Unlike Readable, it does not retry.
func (gw *Gateway) Reached(ctx context.Context, in Input) (ids.Tick, error) {
	snap, err := gw.tryReadable(ctx, []Input{in}, 0)
	if err != nil {
		return 0, err
	}
	return snap.Tick, nil
}

// question asks one node about one input.
type question struct {
	input Input
	parts []ids.PartitionID
}

// tryReadable returns a snapshot at the newest tick that the inputs have reached, once that is at least minTick.
func (gw *Gateway) tryReadable(ctx context.Context, inputs []Input, minTick ids.Tick) (*Snapshot, error) {
	c := gw.catalog()
	if err := checkInputs(c, inputs); err != nil {
		return nil, err
	}
	nodes, err := gw.primaries(c)
	if err != nil {
		return nil, err
	}
	// The snapshot has all primaries, because a statement may also read other tables at its tick. Such a read waits for the tick itself.
	snap, questions := &Snapshot{nodes: nodes}, map[ids.NodeID][]question{}
	for _, in := range inputs {
		parts := partitionsOf(c, in)
		for node, there := range restrict(nodes, parts) {
			questions[node] = append(questions[node], question{in, there})
		}
		switch {
		case parts == nil:
		case !in.View:
			snap.streams = append(snap.streams, narrowStream{in, parts})
		case c.Views[ids.StreamID(in.Object)].GetTable() == 0: // its inputs may have writes on nodes that are not asked
			snap.unclosed = gw.settledTick()
		}
	}
	var mu sync.Mutex
	err = eachNode(ctx, questions, func(ctx context.Context, node ids.NodeID, asked []question) error {
		// The tick may also be used for other inputs, later in a transaction, so it must never be a sub-tick; see views.TickStep.
		answers, err := gw.askAll(ctx, node, asked, progress.WholeTick(minTick))
		mu.Lock()
		defer mu.Unlock()
		for i := 0; i < len(answers) && err == nil; i++ {
			err = snap.addAnswer(c, asked[i], answers[i])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	snap.Tick -= snap.Tick % progress.TickStep
	return snap, gw.checkNotWidened(ctx, snap)
}

// checkInputs fails if an input no longer exists, or cannot be read as of its tick.
func checkInputs(c *catalogcache.Snapshot, inputs []Input) error {
	for _, in := range inputs {
		if id := ids.StreamID(in.Object); id != 0 && c.Streams[id] == nil && c.Views[id] == nil {
			return WasReplaced(in.Name) // planning again finds out whether it was dropped
		}
		if in.AsOf == 0 {
			continue
		}
		if first := catalog.ErasedBefore(c.State, c.Views[ids.StreamID(in.Object)]); in.AsOf < first {
			return fault.SQL(fault.NotFound, "72000", "%q can no longer be read as of tick %d, because rows were erased at tick %d", in.Name, in.AsOf, first).
				WithReason(views.ReasonTickNotRetained)
		}
	}
	return nil
}

// eachNode calls f concurrently for each node, and returns the first error.
func eachNode(ctx context.Context, questions map[ids.NodeID][]question, f func(context.Context, ids.NodeID, []question) error) error {
	if len(questions) == 1 { // a goroutine would cost as much as a lookup by key
		for node, asked := range questions {
			return f(ctx, node, asked)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	for node, asked := range questions {
		g.Go(func() error { return f(ctx, node, asked) })
	}
	return g.Wait()
}

// askAll returns a node's answers to some questions, in their order.
func (gw *Gateway) askAll(ctx context.Context, node ids.NodeID, asked []question, minTick ids.Tick) (answers []*internalv1.ProgressResponse, err error) {
	requests := make([]*internalv1.ProgressRequest, len(asked))
	for i, q := range asked {
		requests[i] = &internalv1.ProgressRequest{
			Object: q.input.Object, View: q.input.View, MinTick: uint64(minTick), Oldest: q.input.View && q.input.AsOf > 0, Partitions: PartitionNumbers(q.parts),
		}
	}
	// A node of the previous release answers only the first question of a request.
	for len(answers) < len(requests) {
		first := requests[len(answers)]
		first.More = requests[len(answers)+1:]
		resp, err := gw.AskProgress(ctx, node, first)
		if err != nil {
			return nil, err
		}
		answers = append(append(answers, resp), resp.More...)
	}
	return answers[:len(requests)], nil
}

// addAnswer lowers the snapshot's tick to that of an answer.
func (snap *Snapshot) addAnswer(c *catalogcache.Snapshot, q question, resp *internalv1.ProgressResponse) error {
	if !coversPartitions(resp.Partitions, q.parts) || int(resp.PartitionCount) > c.Partitions() {
		return fault.New(fault.NotPrimary, "partitions have moved")
	}
	if q.input.AsOf > 0 && q.input.View && uint64(q.input.AsOf) < resp.OldestTick {
		return NotRetained(q.input, ids.Tick(resp.OldestTick))
	}
	if resp.Tick != 0 && (snap.Tick == 0 || ids.Tick(resp.Tick) < snap.Tick) {
		snap.Tick = ids.Tick(resp.Tick)
	}
	snap.unclosed = max(snap.unclosed, ids.Tick(resp.UnclosedTick))
	return nil
}

// coversPartitions reports whether a sorted list has all the wanted partitions.
func coversPartitions(got []uint32, want []ids.PartitionID) bool {
	return !slices.ContainsFunc(want, func(p ids.PartitionID) bool {
		_, ok := slices.BinarySearch(got, uint32(p))
		return !ok
	})
}

// narrowStream is a stream that is stored in only some of the cluster's partitions.
type narrowStream struct {
	input Input
	parts []ids.PartitionID
}

// checkNotWidened fails if a narrow stream has more partitions at the snapshot's tick than were asked. This node's catalog may have been older than
// the tick, and the read would then miss the records in the new partitions.
func (gw *Gateway) checkNotWidened(ctx context.Context, snap *Snapshot) error {
	if len(snap.streams) == 0 {
		return nil
	}
	c, err := gw.applied.Covering(ctx, snap.Tick)
	if err != nil {
		return err
	}
	for _, s := range snap.streams {
		if !slices.Equal(partitionsOf(c, s.input), s.parts) {
			return fault.New(fault.NotPrimary, "the partitions of %q have changed; retry", s.input.Name)
		}
	}
	return nil
}

// nodesWith returns the nodes and partitions that store a stream or view at the snapshot's tick.
func (snap *Snapshot) nodesWith(c *catalogcache.Snapshot, object uint64) placement {
	for _, s := range snap.streams {
		if s.input.Object == object {
			return restrict(snap.nodes, s.parts)
		}
	}
	return WithinView(c, snap.nodes, object)
}

// settledTick returns a tick that includes the writes that any node acknowledged a moment ago, as far as this node can tell without asking. It needs
// no further tick to close. Gateway.awaits covers the writes in the open tick.
func (gw *Gateway) settledTick() ids.Tick {
	tick := gw.applied.Clock.ClosedBefore(aMoment - viewSnapshotReuse)
	return tick - tick%progress.TickStep
}

// NotRetained says that a view can't be read as of the tick that was asked for.
func NotRetained(in Input, oldest ids.Tick) error {
	return fault.SQL(fault.NotFound, "72000", "%q can no longer be read as of tick %d; the oldest available tick is %d (%s); use WITH (history = '...') to keep more history in a view",
		in.Name, in.AsOf, oldest, time.UnixMicro(int64(oldest)).UTC().Format("2006-01-02 15:04:05.000000Z07")).WithReason(views.ReasonTickNotRetained)
}

// AskProgress asks a node for the progress of partitions that it is the primary of.
func (gw *Gateway) AskProgress(ctx context.Context, node ids.NodeID, req *internalv1.ProgressRequest) (*internalv1.ProgressResponse, error) {
	if node == gw.self {
		return gw.local.Progress(ctx, req)
	}
	client, err := gw.QueryClient(node)
	if err != nil {
		return nil, err
	}
	resp, err := client.Progress(ctx, req)
	return resp, fault.FromGRPC(err)
}
