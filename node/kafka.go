package node

import (
	"context"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/grpcserver"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/service/monitor"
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
	cfg.AnswerBytes, cfg.MaxTransactionBytes = n.budget.Fetches, n.budget.Transaction
	n.servers.kafka = kafka.New(kafka.Deps{
		Config: cfg, Self: n.id, Address: address, Log: n.log.With("part", "kafka"), Chores: &n.chores, JournalBytes: n.cfg.CompactBytes,
		Catalog: &n.applied, Consensus: n.coord, Logs: n.host, Appender: n.appender, Peers: n.peers, Ends: n.commits, Queues: n.queues, ViewTopics: n.topics,
		Certs: n.ports.certs, TLS: n.ports.mode, Logins: n.gate.Logins, Roles: clientSessions{n.sessions}, Audit: n.audit,
		Status: brokerStatus{n.readiness, n.stores.fs, n.cfg.DataDir}, Metrics: n.metrics, Refused: &n.metrics.Refusals,
	})
	n.servers.links = &grpcserver.Links{Self: n.id, Scope: n.scope, Peers: n.peers, Broker: n.servers.kafka}
	return nil
}

// brokerStatus implements kafka.Status.
type brokerStatus struct {
	*monitor.Readiness
	fs      vfs.FS
	dataDir string
}

func (s brokerStatus) Disk() (total, free uint64, err error) {
	u, err := s.fs.GetDiskUsage(s.dataDir)
	return u.TotalBytes, u.AvailBytes, err
}

// clientSessions implements kafka.Roles.
type clientSessions struct{ server *session.Server }

func (c clientSessions) Execute(ctx context.Context, text string) error {
	parsed, err := parser.Parse(text)
	if err != nil {
		return err
	}
	for _, st := range parsed {
		if _, err := session.New(c.server, access.From(ctx)).Do(ctx, st, result.Rows(func(*record.Delta) {})); err != nil {
			return err
		}
	}
	return nil
}
