package node

import (
	"cmp"
	"context"
	"os"
	"runtime"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/changelog"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/deadletters"
	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/horizon"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/rowlocks"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/cluster/truncate"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/service/audit"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/sso"
	"github.com/millrace/millrace/service/subscribers"
	"github.com/millrace/millrace/service/widener"
)

// compose creates the components from the bottom up and connects them. Nothing runs yet.
func (n *Node) compose() error {
	for _, step := range []func() error{n.composeEngine, n.composeAuth, n.composeReads} {
		if err := step(); err != nil {
			return err
		}
	}
	n.composeWrites()
	if err := n.composeKafka(); err != nil { // before the sources, which migrate their positions from it
		return err
	}
	n.horizons = horizon.New(horizon.Deps{Self: n.id, Catalog: &n.applied, Consensus: n.coord, Logs: n.host, Kafka: n.servers.kafka, Peers: n.peers})
	n.composeServices()
	n.composeTimeSeries()
	if err := n.composeScrub(); err != nil {
		return err
	}
	n.composeVerifier()
	n.composeMonitor()
	n.sessions.Init(n.sessionConfig())
	n.composeServers()
	n.linkHost()
	n.coord.SetLoad(n.load)
	n.coord.OnState(n.configure)
	n.coord.OnTick(n.ticked)
	return nil
}

// composeAuth creates the audit log and the gate. The stores are locked by now, so no other process owns the admin file.
func (n *Node) composeAuth() error {
	n.audit = audit.New(audit.Deps{Node: n.coord.Name(), Applied: &n.applied, Chores: &n.chores, Logger: n.log})
	token, _ := access.NewToken()
	n.gate = &auth.Gate{
		Applied: &n.applied, Scope: n.scope, Logins: access.NewLogins(n.admit, n.applied.Policy, n.audit.Record, token), Audit: n.audit,
		Certs: n.ports.certs, TLS: n.ports.mode, Providers: &sso.Verifier{Applied: &n.applied}, Coord: n.coord,
	}
	n.gate.Logins.JWTs = n.gate.Providers
	maintenance := &auth.Maintenance{Applied: &n.applied, Coord: n.coord, Chores: &n.chores, Log: n.log, StatementTimeout: n.cfg.StatementTimeout}
	n.loops = append(n.loops, maintenance.Run, n.gate.Providers.Run)
	n.adminToken = true
	return writeAdmin(n.cfg, n.ports.shared.Addr(), token)
}

// newIdleMeter returns a function that measures idle processors, or nil if the node shares its process.
func (n *Node) newIdleMeter() func() float64 {
	if !n.cfg.Env.OwnsProcess {
		return nil
	}
	meter := &resource.IdleMeter{Processors: groupProcessors(os.DirFS("/"), float64(runtime.GOMAXPROCS(0)))}
	meter.Idle() // the first call has no result
	return meter.Idle
}

// composeReads creates the components that read rows, records and statistics across the cluster.
func (n *Node) composeReads() error {
	spill, err := reading.OpenSpill(reading.SpillDir(n.cfg.DataDir), func() uint64 { return n.stores.state.Metrics().DiskFreeBytes })
	if err != nil {
		return err
	}
	spill.Encrypt = n.cfg.Encryption.Enabled()
	n.queries = &reading.Memory{Each: n.cfg.QueryMemoryBytes, Governor: n.resources}
	readers := reading.NewReaders(n.cfg.MaxReaders)
	n.gateway, n.reads = reading.New(reading.Deps{
		Self: n.id, Applied: &n.applied, Views: n.runtime.Reader(), Logs: n.host, Peers: n.peers, Memory: n.queries, Spill: spill, Log: n.log,
		Limits: reading.Limits{
			MaxStaleness: n.cfg.MaxStaleness, StatementTimeout: n.cfg.StatementTimeout,
			MaxMessageBytes: n.cfg.MaxMessageBytes, QueryMemoryBytes: n.cfg.QueryMemoryBytes,
			ColumnFile: n.columnFileLimits(), JoinFilterRows: n.cfg.JoinFilterRows, SpreadRows: n.cfg.SpreadRows,
		},
		Demand: &n.demand, AvroSource: n.avro.Source, Valid: n.valid.Add, Awaits: n.coord.AwaitTicks, AwaitsOne: n.coord.AwaitOneTick, Guarded: n.scope.Guarded,
	})
	n.avroStreams.Gateway = n.gateway
	n.follower = subscribe.NewFollower(subscribe.Config{
		Self: n.id, Catalog: &n.applied, Views: n.runtime.Reader(), Logs: n.host, Gateway: n.gateway, Partitions: n.reads, Readers: readers, Scope: n.scope,
		Written: n.written.Newest, AvroSource: n.avro.Source, MaxStaleness: n.cfg.MaxStaleness, StatementTimeout: n.cfg.StatementTimeout,
		ProgressInterval: n.cfg.SubscribeProgress, QueryMemoryBytes: n.cfg.QueryMemoryBytes,
	})
	n.tableReader = &reading.TableReader{Gateway: n.gateway, Leader: n.coord, Written: &n.written}
	n.sealer = derived.NewSealer(derived.Deps{
		Self: n.id, Applied: &n.applied, Logs: n.host, Peers: n.peers, Demand: &n.demand, Limits: n.columnFileLimits(), Log: n.log,
		Avro: n.avro.Source, Valid: n.valid.Add, Summarize: n.reads.SummarizeRange, Guarded: n.scope.Guarded,
	})
	n.loops = append(n.loops, n.buildDerivedFiles)
	n.records = &logreader.Reader{Self: n.id, Applied: &n.applied, Scope: n.scope, Peers: n.peers, Logs: n.host, Reads: n.reads, Readers: readers, Governor: n.resources, Avro: n.avro}
	n.fanout = fanout.New(fanout.Config{
		Catalog: &n.applied, Scope: n.scope, Gateway: n.gateway, Follower: n.follower, Logs: n.records, Memory: n.queries, Readers: readers, Written: n.written.Newest,
		MaxSubscribers: n.cfg.MaxSubscribers, MaxStaleness: n.cfg.MaxStaleness, StatementTimeout: n.cfg.StatementTimeout,
	})
	n.deadLetters, err = deadletters.New(deadletters.Deps{
		Self: n.id, Applied: &n.applied, Logs: n.host, Peers: n.peers, Store: n.stores.state, Valid: &n.valid, Viewed: n.runtime.Reads, Avro: n.avro.Source, Log: n.log,
	})
	if err != nil {
		return err
	}
	n.connectors = &connectors.Runners{Applied: &n.applied, Peers: n.peers} // composeServices adds the runners
	n.stats = &stats.Collector{
		Self: n.id, Applied: &n.applied, Peers: n.peers, Coord: n.coord, Logs: n.host, Views: n.runtime.Status(), DeadLetters: n.deadLetters, Connectors: n.connectors,
	}
	n.viewCheck = &viewcheck.Checker{Applied: &n.applied, Gateway: n.gateway, Stats: n.stats, Leader: n.coord, MaxStaleness: n.cfg.MaxStaleness}
	n.loops = append(n.loops, func(ctx context.Context) error { return n.deadLetters.Run(ctx, &n.chores) })
	return nil
}

// buildDerivedFiles builds column files and series files, and maintains the column copies, until ctx ends.
func (n *Node) buildDerivedFiles(ctx context.Context) error {
	s := derived.Scheduler{Pacer: derived.NewPacer(n.host, n.newIdleMeter(), n.resources.BackgroundPart), Urgent: []derived.Builder{n.series}}
	s.Paced = []derived.Builder{n.reads.CopyKeeper()}
	if n.cfg.Env.TestClock == nil { // column files cannot store watermark markers
		s.Paced = append(s.Paced, n.sealer)
	}
	return s.Run(ctx, &n.chores)
}

// composeWrites creates the components that change logs across the cluster.
func (n *Node) composeWrites() {
	n.queues = &queues.Service{Deps: queues.Deps{
		Self: n.id, Applied: &n.applied, Logs: n.host, Peers: n.peers, Avro: n.avro.Source, ShareOptions: kafka.ShareOptions, Log: n.log.With("part", "queues"),
		MemoryBytes: n.budget.Queues, LogBytes: cmp.Or(min(n.cfg.CompactBytes, queues.MaxLogBytes), queues.MaxLogBytes), Timeout: n.cfg.StatementTimeout,
	}}
	n.commits = commits.New(commits.Deps{
		Self: n.id, Logs: n.queues.Gate(), State: n.applied.State, Changed: n.applied.NextState, Peers: n.peers, Log: n.log.With("part", "commits"),
		Newest:  func() ids.Tick { t, _ := n.applied.Clock.Newest(); return t },
		Propose: n.coord.Propose, JournalBytes: n.cfg.CompactBytes,
	})
	n.queues.Commits, n.rowLocks = n.commits, rowlocks.New(n.id, &n.applied, n.peers)
	n.appender = ingest.New(ingest.Deps{
		Limits: ingest.Limits{
			MaxRecordBytes: n.cfg.MaxRecordBytes, MaxMessageBytes: n.cfg.MaxMessageBytes, ConnInFlightBytes: n.cfg.ConnInFlightBytes,
			StatementTimeout: n.cfg.StatementTimeout, MaxStaleness: n.cfg.MaxStaleness,
		},
		Self: n.id, Applied: &n.applied, Scope: n.scope, Log: n.log, Logs: n.host, Peers: n.peers, Commits: n.commits,
		Admission: ingest.NewAdmission(n.cfg.IngestBytes, n.cfg.ConnInFlightBytes), Rates: ingest.NewRates(&n.applied, n.coord),
		Auth: n.gate, Audit: n.audit, Keys: n.tableReader, Policies: n.sessions, Avro: n.avro,
		Metrics: n.metrics, Tracer: n.tracer, Refusals: &n.metrics.Refusals,
	})
	n.producers = commits.NewProducers(n.appender)
	n.tables = systable.Store{
		Applied: &n.applied, Coord: n.coord, Reader: n.tableReader, Memory: n.queries, Commits: n.commits, Producers: n.producers, Appender: trustedAppender{n.appender},
		MaxRecordBytes: n.cfg.MaxRecordBytes, MaxStaleness: n.cfg.MaxStaleness, StatementTimeout: n.cfg.StatementTimeout,
	}
	n.dedup = ingest.NewDeduplicator(n.appender, &n.tables)
	n.subscribers = &subscribers.Store{Self: n.id, Applied: &n.applied, Tables: &n.tables}
	n.truncator = &truncate.Truncator{Self: n.id, Applied: &n.applied, Peers: n.peers, Logs: n.host, Views: n.runtime.Durability(), StatementTimeout: n.cfg.StatementTimeout}
	changes := changelog.New(n.runtime.Reader(), n.host, n.log.With("part", "changelog"))
	n.topics = &changelog.Topics{Self: n.id, Applied: &n.applied, Writer: changes, Stats: n.stats}
	n.widener = widener.New(widener.Deps{Applied: &n.applied, Coord: n.coord, Logs: n.host.Widening(), Log: n.log})
	n.loops = append(n.loops, n.commits.Run, n.queues.Run, changes.Run, func(ctx context.Context) error { return n.audit.Run(ctx, &n.tables) })
}

// trustedAppender appends without checking privileges, for callers that have done so or act as the node.
type trustedAppender struct{ *ingest.Appender }

func (a trustedAppender) Append(ctx context.Context, req *millracev1.AppendRequest) (*millracev1.AppendResponse, error) {
	return a.Appender.Append(auth.Trusted(ctx), req)
}

// configure passes a cluster state to every component that depends on it. The coordinator calls it in Raft order, and it must not block.
func (n *Node) configure(st *internalv1.ClusterState) {
	// Components know only the current rules. They keep the empty state, and so leave their stored data alone, until the first leader has migrated
	// the catalog. It does that before it issues a tick.
	if catalog.AwaitsMigration(st) {
		return
	}
	c, err := catalogcache.New(st, n.applied.Snapshot(), n.now)
	if err != nil {
		n.fail(fault.Wrap(fault.Corrupted, err, "catalog at Raft index %d", st.Index))
		return
	}
	if err := n.erasures.CheckDirectory(st, n.coord.HistoryStart()); err != nil {
		n.fail(err)
		return
	}
	if st.ClusterId != "" {
		// A full disk must not stop the node. Until the mark is written, an earlier release stops at the Raft log instead.
		if err := n.stores.log.MarkUpgraded(catalog.Upgraded(st)); err != nil {
			n.log.Warn("could not record the new format in the data directory; retrying at the next catalog change", "error", err)
		} else {
			n.stores.state.AllowIngestion()
		}
	}
	n.peers.Configure(st)
	n.governor.Configure(st) // before any statement or view of this state begins
	n.runtime.Announce(st)   // before a statement of this state can trim a log, and before the host closes its ticks
	n.applied.Current.Store(c)
	n.tracer.Join(st.ClusterId)
	n.location.Configure(st) // before the host, which uses the archive
	n.host.Configure(st)
	n.sinks.Configure(c) // before the views, which delete the changes that no sink needs
	n.views.take(st)     // after the host, whose logs the views read
	n.appender.Configure(c)
	n.producers.Configure(c)
	n.sessions.Configure(c)
	n.deadLetters.Configure(c)
	n.metrics.Configure(c)
	n.generator.Configure(c)
	n.sources.Set(n.sourceJobs(c))
	n.topics.Configure(c)
	n.alerts.Configure(c)
	n.eventTimes.Configure(c)
	n.applied.AnnounceState()
}

// ticked passes a tick, and the Raft index that is in effect at it, to the components.
func (n *Node) ticked(t ids.Tick, index uint64) {
	n.applied.Clock.Note(t, index)
	n.views.ticked(index) // before the host, which tells the view runtime what the tick closes
	n.host.Tick(t, index)
	n.applied.Changed.Ring() // logObserver.Closed does not run on a node without primaries
	now := time.Now()
	n.chores.Awake(now)
	if n.cfg.OnTick != nil {
		n.cfg.OnTick(now, n.resources)
	}
}
