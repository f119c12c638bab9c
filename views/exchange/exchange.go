package exchange

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/source"
)

// Node is the view runtime around an Exchange.
type Node interface {
	// ClusterID is empty until the node has received the cluster state.
	ClusterID() string
	// Primaries returns the partitions whose primary is here, in order. It must not take a lock.
	Primaries() []ids.PartitionID
	// Source returns the source that another node requests, by its graph.Source.Index.
	Source(view ids.StreamID, index int, p ids.PartitionID, epoch ids.Epoch) (*source.Source, error)
	// Watch is called when a client on another node waits for a view.
	Watch(view ids.StreamID)
}

// Deps holds the dependencies of an Exchange. None of the callbacks may block.
type Deps struct {
	Self    ids.NodeID
	Node    Node
	Closed  *closedticks.Tracker
	Conn    func(ids.NodeID) (grpc.ClientConnInterface, error)
	Go      func(func()) // starts a goroutine for which the caller of New waits
	Backoff retry.Backoff
	Logger  *slog.Logger

	Idle     func() bool // reports, without a lock, whether the node has no live view work
	OnClosed func()      // called after reports of other nodes have been applied to Closed
	OnPassed func()      // called after a series of calls of Consumer.Passed
}

// Exchange is one node's end of the streams between nodes. It is safe for concurrent use, but the caller must serialize Configure,
// Remote and Connect.
type Exchange struct {
	ctx    context.Context
	deps   Deps
	router router
	holder holder

	watchings atomic.Uint64               // calls of BecameWatched
	receivers map[ids.NodeID]*receiver    // used by Remote and Connect
	pulling   atomic.Pointer[[]*receiver] // a snapshot of receivers

	mu      sync.Mutex                // serializes changes of senders; no other lock is held with it
	senders atomic.Pointer[[]*sender] // never modified in place
}

// New returns an exchange whose goroutines and streams end with ctx.
func New(ctx context.Context, deps Deps) *Exchange {
	x := &Exchange{ctx: ctx, deps: deps, receivers: map[ids.NodeID]*receiver{}}
	x.router.x, x.router.routes.self, x.holder.x = x, deps.Self, x
	x.senders.Store(&[]*sender{})
	x.pulling.Store(&[]*receiver{})
	return x
}

// Register adds the exchange's service to a gRPC server.
func (x *Exchange) Register(s grpc.ServiceRegistrar) {
	internalv1.RegisterExchangeServer(s, server{x: x})
}

// Configure chooses the routes of closed ticks for a new cluster state. They take effect with Connect.
func (x *Exchange) Configure(st *internalv1.ClusterState) { x.holder.configure(x.router.configure(st)) }

// Local returns the endpoint of a source on this node.
func (x *Exchange) Local(s *source.Source) Endpoint {
	return Endpoint{node: x.deps.Self, epoch: s.Epoch(), local: s}
}

// Remote returns the endpoint of a source on another node, and opens a stream to it. Start its feed before the next call of Connect.
func (x *Exchange) Remote(node ids.NodeID, epoch ids.Epoch) Endpoint {
	return Endpoint{node: node, epoch: epoch, receiver: x.open(node)}
}

func (x *Exchange) open(node ids.NodeID) *receiver {
	if x.receivers[node] == nil {
		x.receivers[node] = newReceiver(x, node)
	}
	return x.receivers[node]
}

// Connect opens streams to the given nodes and to those that the routes require, and closes all other streams without feeds.
func (x *Exchange) Connect(nodes []ids.NodeID) {
	needed := map[ids.NodeID]bool{}
	for _, node := range slices.Concat(nodes, x.router.needs()) {
		needed[node] = true
		x.open(node)
	}
	for node, l := range x.receivers {
		if l.idle() && !needed[node] {
			l.stop()
			delete(x.receivers, node)
		}
	}
	x.pulling.Store(new(slices.Collect(maps.Values(x.receivers))))
	x.router.route()
}

// Connected reports whether this node reads from any other.
func (x *Exchange) Connected() bool { return len(*x.pulling.Load()) > 0 }

// AnnounceWatch notifies the connected nodes that a client waits for a view.
func (x *Exchange) AnnounceWatch(view ids.StreamID) {
	for _, l := range *x.pulling.Load() {
		l.watched(view)
	}
}

// BecameWatched records that a view has gained its first watcher. From the next ReportOutputs on, its progress is reported for every tick.
func (x *Exchange) BecameWatched() { x.watchings.Add(1) }

// ReportOutputs sends the progress of local stages to the nodes that read them.
func (x *Exchange) ReportOutputs() {
	for _, o := range *x.senders.Load() {
		if o.reads.Load() > 0 {
			x.holder.steps(o)
		}
	}
}

// ReportClosed sends a tick that a local partition has closed. Wake the sources first, or the node would seem to have finished the tick.
func (x *Exchange) ReportClosed(tick ids.Tick) {
	x.holder.closedHere(tick)
	x.router.closedHere(tick)
}

// BecameIdle sends the steps that were held back until Deps.Idle became true.
func (x *Exchange) BecameIdle() { x.holder.idle() }

func (x *Exchange) addSender(o *sender) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ctx.Err() != nil {
		return false
	}
	x.senders.Store(new(append(slices.Clone(*x.senders.Load()), o)))
	return true
}

func (x *Exchange) removeSender(o *sender) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.senders.Store(new(slices.DeleteFunc(slices.Clone(*x.senders.Load()), func(other *sender) bool { return other == o })))
}
