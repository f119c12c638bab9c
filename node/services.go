package node

import (
	"context"
	"maps"
	"net"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/alerts"
	"github.com/millrace/millrace/service/archive"
	"github.com/millrace/millrace/service/backups"
	"github.com/millrace/millrace/service/erasure"
	"github.com/millrace/millrace/service/eventtimes"
	"github.com/millrace/millrace/service/generator"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/replacer"
	"github.com/millrace/millrace/service/sinks"
	"github.com/millrace/millrace/service/sources"
	"github.com/millrace/millrace/session/connectorddl"
)

// composeServices creates the background services.
func (n *Node) composeServices() {
	n.binder = connectorddl.NewBinder(n.cfg.Connectors, n.log)
	n.sources = n.newSources()
	n.sinks = sinks.NewRunner(sinks.Deps{
		Self: n.id, Applied: &n.applied, Startup: n.views, Scope: n.scope, Chores: &n.chores, Log: n.log,
		Tables: &n.tables, SQL: n.sessions, Binder: n.binder, Coord: n.coord, Views: n.runtime.Durability(), Changelogs: n.sources, Subscribers: n.subscribers,
		Written: &n.written, Gateway: n.gateway, Follower: n.follower, Records: n.records,
		StatementTimeout: n.cfg.StatementTimeout, MaxStaleness: n.cfg.MaxStaleness,
	})
	n.connectors.Sources, n.connectors.Sinks = n.sources, n.sinks
	n.generator = generator.New(generator.Deps{Self: n.id, Applied: &n.applied, Scope: n.scope, Coord: n.coord, Logs: n.host, Views: n.runtime.Status()})
	n.alerts = alerts.New(alerts.Deps{
		Self: n.id, Started: n.started, Applied: &n.applied, Startup: n.views, Tables: &n.tables, Follower: n.follower, Clock: n.host, Now: n.now,
		Network: n.cfg.Env.network(), Chores: &n.chores, Metrics: n.metrics, Tracer: n.tracer, Log: n.log, ExternalLabels: n.cfg.externalLabels(),
		SQL: n.sessions, Scope: n.scope,
	})
	n.replacer = replacer.New(replacer.Deps{Applied: &n.applied, Coord: n.coord, Stats: n.stats, Sinks: n.sinks, Rows: n.gateway, Log: n.log, StatementTimeout: n.cfg.StatementTimeout})
	n.eventTimes = eventtimes.New(eventtimes.Deps{Applied: &n.applied, Coord: n.coord, Logs: n.gateway, Log: n.log})
	n.backups = backups.New(backups.Deps{
		Self: n.id, Applied: &n.applied, Scope: n.scope, Log: n.log, Audit: n.gate, Peers: n.peers, Coord: n.coord, Kafka: n.servers.kafka,
		Logs: n.host, Views: n.runtime, Gateway: n.gateway, LogStore: n.stores.log,
	})
	n.activity = &activity.Cluster{Tracker: activity.NewTracker(n.resources), Applied: &n.applied, Peers: n.peers}
	n.archive = &archive.Service{Deps: archive.Deps{
		Self: n.id, Applied: &n.applied, Coord: n.coord, Peers: n.peers, Logs: n.host, Location: &n.location, Log: n.log.With("part", "archive"), Grace: n.cfg.ArchiveGrace,
	}}
	n.erasures = erasure.New(erasure.Deps{
		Self: n.id, Applied: &n.applied, Scope: n.scope, Coord: n.coord, Peers: n.peers, Stats: n.stats, SQL: n.sessions, Changelogs: n.sources, Sinks: n.sinks,
		Logs: n.host, Views: n.runtime.Durability(), Topics: n.topics.Writer, Archive: n.archive, LogStore: n.stores.log, StateStore: n.stores.state, StatementTimeout: n.cfg.StatementTimeout,
		DropColumnCopies: n.runtime.Reader().Copies().DropAll,
	})
	runner := jobs.NewRunner(jobs.Deps{
		Steps: n.jobSteps(), Applied: &n.applied, Coord: n.coord, Views: n.replacer, Logs: n.widener, Stats: n.stats, Snapshots: n.sources, Log: n.log.With("part", "jobs"),
		Erasures: n.erasures, Projects: n.sessions, Upgrades: n.sessions, StatementTimeout: n.cfg.StatementTimeout,
	})
	n.loops = append(n.loops, n.archive.Run, n.sinks.Run, n.generator.Run, n.alerts.Run, runner.Run, n.eventTimes.Run,
		func(ctx context.Context) error { return n.governor.RestoreKeys(ctx, n.sessions) })
}

func (n *Node) jobSteps() jobs.Steps {
	return jobs.Steps{Tables: n.sessions, Streams: n.truncator, BeforeStep: n.cfg.BeforeJobStep}
}

// composeMonitor creates the monitor, after everything that it observes.
func (n *Node) composeMonitor() {
	p := &n.ports
	n.monitor = monitor.New(monitor.Deps{
		Self: n.id, Applied: &n.applied, Chores: &n.chores, Log: n.log, StatementTimeout: n.cfg.StatementTimeout,
		Started: n.started, DataDir: n.cfg.DataDir, MemoryLimit: n.budget.Total,
		Metrics: n.metrics, Readiness: n.readiness, Coord: n.coord, Versions: n.coord, Peers: n.peers, Stats: n.stats, Tables: &n.tables, SQL: n.sessions,
		Security: monitor.Security{Certs: p.certs, TLS: p.mode, Dialer: p.dialer, Gossip: p.gossip, Exposed: p.addresses().exposed(), Key: n.keys.Status},
		Logs:     n.host, Views: n.runtime.Status(), LogStore: n.stores.log, StateStore: n.stores.state, DeadLetters: n.deadLetters,
		Connectors: n.connectors, Alerts: n.alerts, Backups: n.backups, Archive: n.archive, Governor: n.governor, Queues: n.queues, Rules: n.rules, Scrubs: n.scrubs, Verifier: n.verifier,
	})
	n.metrics.Add(monitor.Memory{Ledger: n.memoryLedger, Admission: n.appender.Admission, Queries: n.queries, Readers: n.records.Readers}.Report)
	n.metrics.Add(func(s *monitor.Scrape) {
		same, other := n.gateway.ZoneQueries()
		s.Put("zone_queries_total", float64(same), "same_zone")
		s.Put("zone_queries_total", float64(other), "other_zone")
		reads, rounds := n.horizons.Counts()
		s.Put("strict_reads_total", float64(reads))
		s.Put("strict_rounds_total", float64(rounds))
		monitor.ReportQueues(s, n.queues.LocalStatus())
	})
	n.loops = append(n.loops, n.monitor.RunSampler, n.monitor.RunProblemTable)
}

const (
	// batchOverhead is the space, in bytes, that a batch needs besides a record's key, value and headers. Compression may add another sixth to
	// incompressible data.
	batchOverhead = 1 << 20
	// maxSourceTransaction bounds one commit of a source on any node, in bytes, so that it completes within the time limit of package commits.
	maxSourceTransaction = 256 << 20
)

// newSources returns the runner for the streams and tables that are read from other systems.
func (n *Node) newSources() *sources.Runner {
	dial := func(ctx context.Context, node ids.NodeID) (net.Conn, error) {
		return n.servers.links.DialKafka(ctx, node, "source")
	}
	return sources.New(sources.Deps{
		SQL: n.sessions, Binder: n.binder, Tables: &n.tables, Applied: &n.applied, Commits: n.commits, Gateway: n.gateway, Follower: n.follower,
		Legacy:  kafka.PositionReader{Server: n.servers.kafka, Dial: dial},
		TempDir: reading.SpillDir(n.cfg.DataDir), MaxRecord: ingest.MaxBatchBytes - ingest.MaxBatchBytes/6 - batchOverhead,
		MaxTransaction: min(n.budget.Transaction, maxSourceTransaction), Log: n.log.With("part", "sources"),
	})
}

// sourceJobs returns the sources that belong on this node.
func (n *Node) sourceJobs(c *catalogcache.Snapshot) map[string]*sources.Job {
	local := sources.Jobs(c)
	if job := n.audit.Job(c); job != nil {
		local[job.Key] = job
	}
	maps.DeleteFunc(local, func(key string, _ *sources.Job) bool { return !c.Owns(n.id, key) })
	return local
}
