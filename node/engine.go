package node

import (
	"context"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/registry"
	registrystore "github.com/millrace/millrace/server/registry/store"
	"github.com/millrace/millrace/service/governor"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/trace"
	"github.com/millrace/millrace/views"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/quarantine"
	"github.com/millrace/millrace/views/shipping"
)

// composeEngine creates the coordinator, the partitions and the view runtime.
func (n *Node) composeEngine() (err error) {
	if err := n.ports.openGossip(n.scope.Serving(), n.cfg); err != nil {
		return err
	}
	if n.coord, err = n.newCoordinator(); err != nil {
		return err
	}
	n.applied.Follow(n.coord, n.started)
	if err := n.ports.checkExposure(n.cfg, n.coord.Founds, n.log); err != nil {
		return err
	}
	n.id = n.coord.ID()
	if err := n.stores.writeStamp(n.id); err != nil {
		return err
	}
	n.peers = peers.NewPool(n.id, n.cfg.MaxMessageBytes, n.ports.dialer, n.coord.StampCalls(), n.log)
	n.tracer = trace.NewRecorder(n.cfg.Traces, n.cfg.TraceShare, n.name(), n.log)
	n.registry = registry.New(&registrystore.Table{Applied: &n.applied, Tables: &n.tables, StatementTimeout: n.cfg.StatementTimeout})
	n.avroStreams = &registrystore.Streams{Applied: &n.applied, Coord: n.coord, MaxStaleness: n.cfg.MaxStaleness}
	n.avro = registry.NewPinner(n.registry, n.avroStreams, n.log.With("part", "registry"))
	n.composeEncryption()
	if n.host, err = n.newHost(); err != nil {
		return err
	}
	n.resources = n.newResources()
	n.stores.state.Throttle(n.resources.BackgroundPart)
	n.stores.log.Throttle(n.resources.BackgroundPart)
	failed := make(chan struct{}, 1)
	if n.runtime, err = n.newRuntime(failed); err != nil {
		return err
	}
	n.governor = governor.New(governor.Deps{
		Self: n.id, Applied: &n.applied, Coord: n.coord, Peers: n.peers, Views: n.runtime.Status(), Resources: n.resources, Failed: failed,
		LogStore: n.stores.log, StateStore: n.stores.state, ProcessCPU: n.processCPU, Chores: &n.chores, Log: n.log.With("part", "governor"),
	})
	n.views = newViewStates(func(st *internalv1.ClusterState) {
		n.host.Current(ids.StreamID(st.NextObjectId)) // first, because views ask where the logs start
		n.runtime.Configure(st)
		n.generator.Wake() // a view may be the first to read a generated stream
		n.applied.Changed.Ring()
	})
	n.readiness = &monitor.Readiness{Applied: &n.applied, Coord: n.coord, Startup: n.views, LogStore: n.stores.log}
	n.loops = append(n.loops, n.host.Run, n.runtime.Run, n.views.run, n.governor.Run, n.avro.Run, n.tracer.Export, n.measureVitals,
		func(ctx context.Context) error { return n.stores.explain(n.coord.Run(ctx)) },
		func(ctx context.Context) error { return n.stores.watch(ctx, n.applied.HasPeers) },
		func(ctx context.Context) error { return n.stores.refreshStamp(ctx, n.id, n.coord.Applied) },
		func(ctx context.Context) error { return n.ports.reloadCerts(ctx, n.log) },
	)
	return nil
}

func (n *Node) newCoordinator() (*coordinator.Coordinator, error) {
	cfg := coordinator.DefaultConfig()
	cfg.Ticks.Step = progress.TickStep
	if cfg.Ticks.Clock = n.cfg.Env.TestClock; cfg.Ticks.Clock != nil {
		cfg.Ticks.Hold = time.Nanosecond // each tick moves the time, so there must be few
	}
	grpcAddress, err := reachable(n.ports.shared.Addr(), n.cfg.Advertise)
	if err != nil {
		return nil, err
	}
	httpAddress, err := reachable(n.ports.http.Addr(), n.cfg.Advertise)
	if err != nil {
		return nil, err
	}
	if cfg.PG, err = reachable(n.ports.pg.Addr(), n.cfg.Advertise); err != nil {
		return nil, err
	}
	cfg.Name, cfg.Zone, cfg.GRPC, cfg.HTTP = n.name(), n.cfg.Zone, grpcAddress, httpAddress
	cfg.Weight, cfg.AddsPartitions = n.cfg.Weight, n.cfg.AddsPartitions
	cfg.Detection.ReplaceAfter, cfg.Detection.AbsentAfter = n.cfg.ReplaceAfter, min(cfg.Detection.AbsentAfter, n.cfg.ReplaceAfter)
	cfg.Encrypted = n.cfg.Encryption.Enabled()
	cfg.Join, cfg.Partitions, cfg.Replicas = n.cfg.Join, n.cfg.Partitions, n.cfg.Replicas
	cfg.Moves.CopiesPerNode, cfg.Moves.QuickCopies = n.cfg.CopiesPerNode, max(cfg.Moves.QuickCopies, n.cfg.CopiesPerNode)
	cfg.Gossip, cfg.Stream = n.ports.gossip, n.ports.shared.Raft
	cfg.Knock, cfg.WallOffset = coordinator.KnockOn(n.cfg.Env.network()), n.cfg.Env.WallOffset
	cfg.Dial = func(addr string) (*grpc.ClientConn, error) {
		return peers.Dial(n.ports.dialer, n.coord.StampCalls(), addr, n.cfg.MaxMessageBytes, peers.WindowBytes)
	}
	if cfg.Access, err = n.cfg.firstAccess(); err != nil {
		return nil, err
	}
	if n.cfg.Env.PreviousRelease {
		cfg.Version = catalog.PreviousVersion
	}
	cfg.Check = n.checkDefinitions
	cfg.VerifyLog = func(ctx context.Context, p *internalv1.PartitionConfig) error {
		return n.host.Repairer().VerifyLog(ctx, p)
	}
	cfg.LogEnds = func(ctx context.Context, node ids.NodeID, p ids.PartitionID) (uint64, error) {
		positions, err := n.host.LogEnds(ctx, node, []ids.PartitionID{p})
		if err != nil {
			return 0, err
		}
		return positions[0].Rank(), nil
	}
	return coordinator.New(cfg, n.stores.log, n.log.With("part", "coordinator"))
}

// checkDefinitions implements coordinator.Config.Check. It rejects new definitions in st on which configure would fail on every node.
func (n *Node) checkDefinitions(was, st *internalv1.ClusterState) error {
	c, err := catalogcache.Check(was, st, n.applied.Snapshot())
	if err != nil {
		return err
	}
	err = n.runtime.Check(was, st, c.Streams)
	switch fault.KindOf(err) {
	case fault.Corrupted, fault.Internal, fault.NotFound: // these kinds describe stored data, but here the input is at fault
		if err != nil {
			return fault.Wrap(fault.Invalid, err, "the view cannot be run")
		}
	}
	return err
}

// name returns the node's configured name. The default is the host name and the gRPC port, which distinguishes nodes on one machine.
func (n *Node) name() string {
	if n.cfg.Name != "" {
		return n.cfg.Name
	}
	host, err := os.Hostname()
	if err != nil || !nameForm.MatchString(host) {
		host = "node"
	}
	_, port, _ := net.SplitHostPort(n.ports.shared.Addr().String())
	return fmt.Sprintf("%.50s-%s", host, port)
}

func (n *Node) columnFileLimits() columnscan.Limits {
	return columnscan.Limits{Rows: n.cfg.ColumnFileRows, Bytes: min(n.budget.Total/128, 4<<20)}
}

func (n *Node) newHost() (*partition.Host, error) {
	cfg := partition.DefaultConfig()
	cfg.Node, cfg.Coordinator, cfg.Now = n.id, n.coord, n.cfg.Env.now
	cfg.InFlightBytes, cfg.PartitionBytes = n.cfg.InFlightBytes, min(cfg.PartitionBytes, n.cfg.InFlightBytes)
	cfg.CacheBytes, cfg.CompactMemory = n.budget.Batches, min(cfg.CompactMemory, n.budget.Batches)
	cfg.BufferBytes, cfg.RebuiltBytes, cfg.Tiering.SealRecords = n.budget.Buffers, n.budget.Rebuilt, n.columnFileLimits().Shortest()
	cfg.GroupBytes, cfg.CopyWindow = int(min(int64(cfg.GroupBytes), n.budget.InFlight)), min(cfg.CopyWindow, n.budget.Backlog)
	cfg.CopyLimit = n.copyLimit(cfg.MaxBatchBytes)
	cfg.TickBytes = n.budget.Tick()
	cfg.CompactBytes, cfg.CompactDelay = n.cfg.CompactBytes, views.DefaultConfig().RetainTicks
	// Two fifths of the budget are for the two uploads, two for cached blocks, and one for blocks in flight.
	cfg.Tiering.Store, cfg.Tiering.SegmentBytes, cfg.Tiering.CacheBytes = n.location.Segments(), int(n.budget.Archive/5), 2*n.budget.Archive/5
	cfg.Damage, cfg.Links = n.damage, &n.hostLinks
	return partition.NewHost(cfg, n.stores.log, n.peers, n.log.With("part", "partition"))
}

// copyLimit returns the rate limiter for copying replicas to other nodes, or nil for no limit. Its burst admits a batch of maxBatch bytes.
func (n *Node) copyLimit(maxBatch int) *rate.Limiter {
	if n.cfg.CopyRate == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(n.cfg.CopyRate), max(maxBatch, int(n.cfg.CopyRate/10)))
}

func (n *Node) newResources() *resource.Governor {
	cfg := resource.Config{ViewBytes: n.budget.Views, QueryBytes: n.cfg.QueriesBytes}
	if n.cfg.Env.OwnsProcess {
		cfg.Processors, cfg.HeapBytes, cfg.ProcessBytes = runtime.GOMAXPROCS(0), n.budget.Heap, n.budget.Total
		cfg.WorkerBytes, cfg.IdleProcessors = javascript.WorkerBytes, n.newIdleMeter()
	}
	return resource.NewGovernor(cfg)
}

// processCPU returns the CPU time of the node and its JavaScript workers, or 0 if it is unknown.
func (n *Node) processCPU() time.Duration {
	if !n.cfg.Env.OwnsProcess {
		return 0
	}
	own := resource.ProcessCPU(os.Getpid())
	if own == 0 {
		return 0
	}
	return own + javascript.WorkerCPU()
}

// crashesDir is the directory of package quarantine in the data directory.
const crashesDir = "crashes"

// newRuntime returns the view runtime, which signals failed when a view fails.
func (n *Node) newRuntime(failed chan<- struct{}) (*views.Runtime, error) {
	cfg := views.DefaultConfig()
	cfg.NodeID, cfg.Workers = n.id, runtime.GOMAXPROCS(0)
	if n.cfg.Env.TestClock != nil {
		cfg.RetainTicks = math.MaxInt64 / 1000 // as a duration, it must not overflow
	}
	b := n.budget
	cfg.DirtyBytes, cfg.CacheBytes, cfg.ExchangeBytes, cfg.DecodedBytes = b.Dirty, b.State, b.Exchange, b.Decoded
	cfg.ChunkBytes = int(min(max(b.Exchange/64, minChunk), int64(cfg.ChunkBytes))) // each feed may exceed its share by one chunk
	cfg.ScratchBytes, cfg.RecentBytes, cfg.UndoBytes = b.Scratch, b.Changes, int(min(b.Statement/2, int64(cfg.UndoBytes)))
	cfg.Ship.BytesPerSecond, cfg.Ship.BacklogBytes = n.cfg.ShipRate, b.Backlog
	cfg.Ship.WindowBytes = min(cfg.Ship.WindowBytes, b.Backlog)
	var tracer views.Tracer
	if n.tracer.On() {
		tracer = n.tracer
	}
	var suspects views.Quarantine
	if n.cfg.Env.OwnsProcess {
		records, err := quarantine.Open(filepath.Join(n.cfg.DataDir, crashesDir), n.log)
		if err != nil {
			return nil, err
		}
		suspects = records
	}
	onFailure := func() {
		select {
		case failed <- struct{}{}:
		default:
		}
	}
	logs := logReader{n.host, &n.demand, &n.applied}
	return views.New(cfg, views.Deps{
		Resources: n.resources, Quarantine: suspects, OnFailure: onFailure,
		Tracer: tracer, Store: n.stores.state, Logs: logs, Sealed: logs, Tiered: logs, Peers: n.peers, Logger: n.log.With("part", "views"),
		Committed: func(p ids.PartitionID) (uint64, error) {
			at, err := n.host.Committed(p)
			return uint64(at), err
		},
		Restart: n.restartView, RetryInheritance: n.retryInheritance, AvroSource: n.avro.Request, Valid: n.valid.Add, Readable: n.metrics.Readable,
		Chores: &n.chores, OnReplicaNeeds: n.coord.NeedsChanged, Damage: n.damage,
		NewestTick: func() ids.Tick { tick, _ := n.coord.LastTick(); return tick },
	})
}

// restartView implements views.Deps.Restart.
func (n *Node) restartView(ctx context.Context, view ids.StreamID, created ids.Tick) error {
	_, err := n.coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{
		Id: uint64(view), CreatedTick: uint64(created),
	}}})
	return err
}

// retryInheritance implements views.Deps.RetryInheritance.
func (n *Node) retryInheritance(ctx context.Context, view ids.StreamID, created ids.Tick) error {
	_, err := n.coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_RestartView{RestartView: &internalv1.RestartView{
		Id: uint64(view), CreatedTick: uint64(created), IfPending: true,
	}}})
	return err
}

// load returns the node's report to the leader.
func (n *Node) load() coordinator.Load {
	l := n.host.Load()
	out := coordinator.Load{
		Appends: l.Appends, AppendBytes: l.AppendBytes, PendingAppends: uint64(max(l.PendingAppends, 0)), PendingBytes: uint64(max(l.PendingBytes, 0)), CommitTime: l.CommitTime,
		TicksBehind: uint32(n.runtime.Delay() / coordinator.DefaultConfig().Ticks.Fast),
		Waiting:     n.applied.Changed.Waiting.Load() > 0, Subscribed: n.records.Readers.Count() > 0, DiskShort: n.stores.log.Short(), Appended: n.appender.Rates.Report(),
	}
	if v := n.vitals.Load(); v != nil {
		out.Vitals = *v
	}
	out.Latencies = n.host.FollowerLatencies()
	out.Needs = n.runtime.Recovery().ReplicaNeeds() // before Shipped, which must be at least as new
	type replica struct {
		p    ids.PartitionID
		node ids.NodeID
	}
	behind := map[replica]shipping.Replica{}
	for _, s := range n.runtime.Status().Shipped() {
		if s.Behind {
			behind[replica{s.Partition, s.Node}] = s
		}
	}
	note := func(p coordinator.Progress) {
		key := replica{p.Partition, p.Node}
		if s, ok := behind[key]; ok {
			p.ViewsBehind, p.StateDone, p.StateTotal = true, uint64(s.Done), uint64(s.Total)
			delete(behind, key)
		}
		out.Progress = append(out.Progress, p)
	}
	for _, r := range n.host.Unsettled() {
		if r.Held {
			out.Held = append(out.Held, coordinator.Held{Partition: r.Partition, Committed: uint64(r.Commit), Reason: r.Err.Error()})
		}
		if r.Refuses {
			out.Refusing = append(out.Refusing, r.Partition)
		}
		for _, learner := range r.Learners {
			note(coordinator.Progress{
				Partition: r.Partition, Node: learner.Node, Done: uint64(max(learner.Done, 0)), Total: uint64(max(learner.Total, 0)),
			})
		}
	}
	for key := range behind { // replicas whose logs are in sync but whose views are not
		note(coordinator.Progress{Partition: key.p, Node: key.node})
	}
	return out
}

// now returns the time by which silences, passwords and logins expire. That is the cluster's time, except on a single node: ticks that it once
// issued with a wrong clock would stay ahead for long.
func (n *Node) now() time.Time {
	if !n.applied.HasPeers() {
		return n.cfg.Env.now()
	}
	return n.host.Time()
}
