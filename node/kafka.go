package node

import (
	"context"

	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/rowguard"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/grpcserver"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/parser"
)

// composeKafka creates the Kafka server, and the links on which other nodes reach it.
func (n *Node) composeKafka() (err error) {
	address := n.cfg.KafkaAdvertise
	if address == "" {
		if address, err = reachable(n.ports.kafka.Addr(), n.cfg.Advertise); err != nil {
			return err
		}
	}
	cfg := kafka.DefaultConfig()
	cfg.MaxConnections, cfg.MaxBatchBytes = n.cfg.MaxKafkaConnections, ingest.MaxBatchBytes
	cfg.MaxRequestBytes = int(min(n.cfg.IngestBytes, int64(cfg.MaxRequestBytes)))
	cfg.AnswerBytes, cfg.MaxTransactionBytes = n.cfg.IngestBytes, max(n.budget.Total/10, n.cfg.QueryMemoryBytes)
	n.servers.kafka = kafka.New(kafka.Deps{
		Config: cfg, Self: n.id, Address: address, Log: n.log.With("part", "kafka"), Chores: &n.chores, JournalBytes: n.cfg.CompactBytes,
		Logs: n.host, Viewed: n.runtime.Reads, State: n.applied.State, Changed: n.applied.NextState, Sync: n.applied.Sync, Fresh: n.applied.Fresh, Term: n.coord.Term, Peers: n.peers, Ends: n.commits, Ready: n.readiness.Ready,
		Queues: n.queues, Intake: n.appender.Admission, Pace: n.appender.Throttle, RowKey: n.appender.KeyExtractor, AdmitAvro: n.avro.Admit,
		Rows:      rowguard.Guard{FindKey: n.sessions.FindKey, Timeout: n.cfg.StatementTimeout},
		ViewTopic: n.topics.View, AwaitChanges: n.topics.AwaitRows,
		Certs: n.ports.certs, TLS: n.ports.mode, Logins: n.gate.Logins, Policy: n.applied.Policy, Denied: n.audit.Refused, AuditRead: n.audit.Read,
		Observe: n.metrics.KafkaServed, Refused: &n.metrics.Refusals,
		SQL: func(ctx context.Context, text string) error { return runAsClient(ctx, n.sessions, text) },
		Propose: func(ctx context.Context, cmd *internalv1.Command) (*internalv1.CommandResult, error) {
			if err := n.audit.Attribute(cmd, access.From(ctx)); err != nil {
				return nil, err
			}
			return n.coord.Propose(ctx, cmd)
		},
		Disk: func() (total, free uint64, err error) {
			u, err := n.stores.fs.GetDiskUsage(n.cfg.DataDir)
			return u.TotalBytes, u.AvailBytes, err
		},
	})
	n.servers.links = &grpcserver.Links{Self: n.id, Scope: n.scope, Peers: n.peers, Broker: n.servers.kafka}
	return nil
}

// runAsClient runs statements with the privileges of the client of ctx.
func runAsClient(ctx context.Context, sessions *session.Server, text string) error {
	parsed, err := parser.Parse(text)
	if err != nil {
		return err
	}
	for _, st := range parsed {
		if _, err := session.New(sessions, access.From(ctx)).Do(ctx, st, result.Rows(func(*record.Delta) {})); err != nil {
			return err
		}
	}
	return nil
}
