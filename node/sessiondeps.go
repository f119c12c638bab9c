package node

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/truncate"
	"github.com/millrace/millrace/coordinator"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/server/registry"
	"github.com/millrace/millrace/service/alerts"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/service/widener"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/admin"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/project"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/session/show"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/plancache"
	"github.com/millrace/millrace/sql/syntax"
)

// sessionConfig connects the sessions to the other components.
func (n *Node) sessionConfig() session.Config {
	statements := plancache.New()
	engine := txn.NewEngine(txn.Config{
		Limits: txn.Limits{
			MaxRecordBytes: n.cfg.MaxRecordBytes, MaxStaleness: n.cfg.MaxStaleness, StatementTimeout: n.cfg.StatementTimeout,
			TransactionBytes: n.budget.Transaction, BulkBytes: 8 * n.budget.Total,
		},
		Catalog: &n.applied, Statements: statements, Gateway: n.gateway, Horizons: n.horizons, Memory: n.queries, Written: &n.written, Queues: n.queues, RowLocks: n.rowLocks,
		Leader: n.coord, Committer: n.commits, Producers: n.producers, Groups: commits.NewGroups(n.commits, n.producers, &n.applied, n.appender),
		Appender: sessionAppender{trustedAppender{n.appender}, n.truncator}, Quotas: n.appender.Rates, Auditor: n.audit,
		Jobs: &jobs.Client{
			Steps: n.jobSteps(), Applied: &n.applied, Coord: n.coord, Lifetime: n.scope, StatementTimeout: n.cfg.StatementTimeout,
			Process: &internalv1.Session{Node: string(n.id), Incarnation: n.coord.Incarnation()},
		},
	})
	cluster := &sessionCluster{applied: &n.applied, coord: n.coord, peers: n.peers, gateway: n.gateway, runners: n.connectors, engine: engine, widener: n.widener}
	return session.Config{
		MaxConnections: n.cfg.MaxPGConnections, HasTLS: n.cfg.Certs != "", Encryption: n.keys.Status, ClusterEncrypted: n.coord.Encrypted,
		Log: n.log, Catalog: &n.applied, Statements: statements, Follower: n.follower, Fanout: n.fanout, Lifetime: n.scope, Member: n.coord, Auditor: n.audit, Metrics: n.metrics,
		Engine: engine, Tables: &n.tables, Cluster: cluster, Registry: sessionRegistry{n.registry}, Stats: n.stats, Census: n.stats, Monitor: sessionMonitor{n.monitor, n.alerts, n.servers.kafka},
		Activity: n.activity.Tracker, PromQL: n.promQL, Erasures: n.erasures, ViewCheck: n.viewCheck, Verifier: n.verifier,
		Lists: show.Lists{Resources: n.monitor, Backups: n.backups, Statements: n.activity, Usage: n.governor, Logs: n.servers.kafka, Subjects: sessionRegistry{n.registry}, Queues: n.queues, Rules: n.rules, Subscribers: n.subscribers, Verifications: n.verifier},
		Projects: project.Config{
			Catalog: &n.applied, Leader: n.coord, Stats: n.stats, Logs: n.truncator, Views: n.replacer, Records: n.records, Gateway: n.gateway, Memory: n.queries,
			Offline: n.cfg.Env.TestClock != nil,
		},
		Queues: queuesql.Config{Catalog: &n.applied, Queues: n.queues, Changelogs: n.sources, Serving: n.scope.Serving()},
		Admin: admin.Config{
			Catalog: &n.applied, Auditor: n.audit, Statements: n.activity, Groups: sessionGroups{n.servers.kafka}, Receivers: n.alerts,
		},
		Connectors: connectorddl.Config{Binder: n.binder, Sources: n.sources, Cluster: cluster, Stats: n.stats},
	}
}

// sessionAppender implements txn.Appender.
type sessionAppender struct {
	trustedAppender
	truncator *truncate.Truncator
}

func (a sessionAppender) Ends(ctx context.Context, stream uint64) ([]uint64, ids.Tick, error) {
	return a.truncator.Ends(ctx, stream)
}

// sessionCluster implements ddl.Cluster and connectorddl.Cluster.
type sessionCluster struct {
	applied *catalogcache.Applied
	coord   *coordinator.Coordinator
	peers   *peers.Pool
	gateway *reading.Gateway
	runners *connectors.Runners
	engine  *txn.Engine
	widener *widener.Widener
}

func (c *sessionCluster) DrainTable(ctx context.Context, log uint64, width int) (*internalv1.Command, error) {
	return c.widener.Drain(ctx, log, width)
}

func (c *sessionCluster) AwaitWriters(ctx context.Context, index uint64) (all bool) {
	_, silent := peers.AskAll(ctx, c.peers, c.applied.Snapshot(), c.engine.Limits().StatementTimeout, func(ctx context.Context, client internalv1.QueryClient) (*internalv1.ProgressResponse, error) {
		if client == nil {
			return &internalv1.ProgressResponse{}, c.engine.AwaitWriters(ctx, index)
		}
		return client.Progress(ctx, &internalv1.ProgressRequest{Settled: index})
	})
	return len(silent) == 0
}

func (c *sessionCluster) RetryConnector(ctx context.Context, object uint64) {
	c.runners.Retry(ctx, object)
}
func (c *sessionCluster) RequireUpgrade(feature string) error { return c.coord.RequireUpgrade(feature) }

func (c *sessionCluster) QueryClient(id ids.NodeID) (internalv1.QueryClient, error) {
	return c.gateway.QueryClient(id)
}

// sessionMonitor implements show.Monitor.
type sessionMonitor struct {
	*monitor.Monitor
	alerts *alerts.Service
	kafka  *kafka.Server
}

func (m sessionMonitor) Describe(ctx context.Context) (*millracev1.DescribeResponse, error) {
	return m.Monitor.Describe(ctx, false)
}

func (m sessionMonitor) ReceiverResults(ctx context.Context) (map[string]alerts.ReceiverResult, error) {
	return m.alerts.ReceiverResults(ctx)
}

func (m sessionMonitor) Groups(ctx context.Context) ([]show.GroupRow, error) {
	rows, err := m.kafka.Groups(ctx)
	out := make([]show.GroupRow, len(rows))
	for i, r := range rows {
		out[i] = show.GroupRow(r)
	}
	return out, err
}

// sessionRegistry presents the schema registry to DDL, which does not import the protocol servers.
type sessionRegistry struct{ *registry.Registry }

func (r sessionRegistry) Subject(ctx context.Context, name string) (*ddl.Subject, error) {
	s, err := r.Registry.Subject(ctx, name)
	if s == nil || err != nil {
		return nil, err
	}
	return &ddl.Subject{Format: s.Format, ID: s.ID, Avro: s.Avro, Schema: s}, nil
}

func (sessionRegistry) Relations(subject string) (topic, table string) {
	return registry.TopicOf(subject), internaltable.Registry
}

func (r sessionRegistry) Versions(ctx context.Context, subject string) ([]show.SchemaVersion, error) {
	versions, err := r.Registry.Versions(ctx, subject)
	out := make([]show.SchemaVersion, len(versions))
	for i, v := range versions {
		out[i] = show.SchemaVersion(v)
	}
	return out, err
}

// sessionGroups implements admin.Groups.
type sessionGroups struct{ kafka *kafka.Server }

func (g sessionGroups) ResetOffsets(ctx context.Context, who access.Identity, st *syntax.ResetOffsets) ([]admin.OffsetChange, error) {
	changes, err := g.kafka.ResetOffsets(ctx, who, st)
	out := make([]admin.OffsetChange, len(changes))
	for i, c := range changes {
		out[i] = admin.OffsetChange(c)
	}
	return out, err
}
