package reading

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views"
)

// Limits are the settings of reads.
type Limits struct {
	MaxStaleness      time.Duration // of what a node that is cut off answers with
	StatementTimeout  time.Duration // for which a statement waits for others
	SubscribeProgress time.Duration // longest time between two messages of a subscription
	MaxMessageBytes   int           // between nodes
	QueryMemoryBytes  int64         // of the rows that one statement may hold
	ColumnFile        columnscan.Limits
	JoinFilterRows    int64 // of the relations whose scans wait for join filters
	SpreadRows        int64 // that a gateway receives from a scan before it spreads the query over all nodes
}

// Deps is what reads need of their node.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Views   *views.Runtime
	Logs    *partition.Host
	Peers   queryPeers
	Limits  Limits
	Memory  *Memory
	Spill   *Spill
	Readers *Readers
	Log     *slog.Logger
	Written func() ids.Tick // the newest tick of what any session here was acknowledged
	Awaits  func() ids.Tick // tells that somebody waits for ticks; see coordinator.AwaitTicks

	Demand *derived.Demand // learns what is worth sealing; may be nil

	AvroSource func(context.Context) formats.AvroSource
	// Valid, if not nil, is notified of offsets of a stream's own log, from up to to, whose records have all been decoded. It must not block.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)

	Serving      context.Context // ends when the node stops taking calls
	WhileServing func(context.Context) (context.Context, context.CancelFunc)
	Guarded      func(func() error) func() error // keeps a panic from ending the node
}

// queryPeers are the connections to other nodes.
type queryPeers interface {
	QueryConn(ids.NodeID) (grpc.ClientConnInterface, error)
}

// reading is what reads rows, and what it needs for that.
type reading struct {
	*catalogcache.Applied
	id      ids.NodeID
	runtime *views.Runtime
	host    *partition.Host
	peers   queryPeers
	cfg     Limits
	queries *Memory
	spill   *Spill
	readers *Readers
	log     *slog.Logger
	written func() ids.Tick
	awaits  func() ids.Tick
	demand  *derived.Demand
	avro    func(context.Context) formats.AvroSource
	valid   func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)

	serving      context.Context
	whileServing func(context.Context) (context.Context, context.CancelFunc)
	guarded      func(func() error) func() error

	followerCursors atomic.Int64 // see maxFollowerCursors

	copies   columnCopies
	workers  workers
	reached  reachedTicks
	zoned    zoneCounts
	recent   recentLayouts
	sought   recentLayouts // of views: the layouts that statements have begun to find
	lookups  lookupStreams
	gateway  Gateway
	reads    Partitions
	follower Follower
}

// New returns what finds a tick and asks the partitions' nodes, what reads the partitions here, and what follows changes.
func New(d Deps) (Gateway, Partitions, Follower) {
	n := &reading{
		Applied: d.Applied, id: d.Self, runtime: d.Views, host: d.Logs, peers: d.Peers, cfg: d.Limits, queries: d.Memory, spill: d.Spill, readers: d.Readers,
		log: d.Log, written: d.Written, awaits: d.Awaits, demand: cmp.Or(d.Demand, &derived.Demand{}), avro: d.AvroSource, valid: d.Valid, serving: d.Serving, whileServing: d.WhileServing, guarded: d.Guarded,
	}
	n.gateway, n.reads, n.follower = Gateway{n}, Partitions{n}, Follower{n}
	return n.gateway, n.reads, n.follower
}

func (n *reading) catalog() *catalogcache.Snapshot { return n.Current.Load() }
