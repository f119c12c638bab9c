package reading

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// Limits are the settings of reads.
type Limits struct {
	MaxStaleness     time.Duration // of what a node that is cut off answers with
	StatementTimeout time.Duration // for which a statement waits for others
	MaxMessageBytes  int           // between nodes
	QueryMemoryBytes int64         // of the rows that one statement may hold
	ColumnFile       columnscan.Limits
	JoinFilterRows   int64 // of the relations whose scans wait for join filters
	SpreadRows       int64 // that a gateway receives from a scan before it spreads the query over all nodes
}

// Deps is what reads need of their node.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Views   Views
	Logs    Logs
	Peers   queryPeers
	Limits  Limits
	Memory  *Memory
	Spill   *Spill
	Log     *slog.Logger
	Awaits  func() ids.Tick // tells that somebody waits for ticks; see coordinator.AwaitTicks

	AwaitsOne func() ids.Tick // see coordinator.AwaitOneTick

	Demand *derived.Demand // learns what is worth sealing; may be nil

	AvroSource func(context.Context) formats.AvroSource
	// Valid, if not nil, is notified of offsets of a stream's own log, from up to to, whose records have all been decoded. It must not block.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)

	Guarded func(func() error) func() error // keeps a panic from ending the node
}

// queryPeers are the connections to other nodes.
type queryPeers interface {
	QueryConn(ids.NodeID) (grpc.ClientConnInterface, error)
}

func queryClient(peers queryPeers, node ids.NodeID) (internalv1.QueryClient, error) {
	conn, err := peers.QueryConn(node)
	if err != nil {
		return nil, err
	}
	return internalv1.NewQueryClient(conn), nil
}

// New returns the two sides of a node's reads. The Gateway calls the Partitions directly for this node's share of a query.
func New(d Deps) (*Gateway, *Partitions) {
	spread := &workers{self: d.Self, peers: d.Peers, queries: d.Memory, spill: d.Spill, log: d.Log, guarded: d.Guarded}
	local := &Partitions{
		self: d.Self, applied: d.Applied, views: d.Views, host: d.Logs, queries: d.Memory, spill: d.Spill, log: d.Log, guarded: d.Guarded,
		columnFile: d.Limits.ColumnFile, demand: cmp.Or(d.Demand, &derived.Demand{}), avro: d.AvroSource, valid: d.Valid, workers: spread,
	}
	return &Gateway{
		self: d.Self, applied: d.Applied, views: d.Views, host: d.Logs, peers: d.Peers, cfg: d.Limits, queries: d.Memory, spill: d.Spill,
		log: d.Log, awaits: d.Awaits, awaitsOne: d.AwaitsOne, guarded: d.Guarded, local: local, workers: spread,
	}, local
}
