package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/ingest"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/console"
	consolebackend "github.com/millrace/millrace/server/console/backend"
	"github.com/millrace/millrace/server/grpcserver"
	"github.com/millrace/millrace/server/httpserver"
	"github.com/millrace/millrace/server/httpsql"
	"github.com/millrace/millrace/server/kafka"
	"github.com/millrace/millrace/server/listener"
	"github.com/millrace/millrace/server/pgwire"
	"github.com/millrace/millrace/server/sqlservice"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/session"
)

// servers are the protocol servers of a node.
type servers struct {
	grpc     *grpcserver.Server
	refusing *grpc.Server // answers plaintext clients on a port that requires TLS
	links    *grpcserver.Links
	pg       *pgwire.Server
	kafka    *kafka.Server
	http     *httpserver.Server
}

// composeServers creates the PostgreSQL, HTTP and gRPC servers.
func (n *Node) composeServers() {
	n.servers.pg = n.newPG()
	cluster := &grpcserver.Cluster{Applied: &n.applied, Auth: n.gate, Coord: n.coord, Monitor: n.monitor, Views: n.runtime, Tiering: n.archive, Scrubs: n.scrubs}
	pages := console.New(console.Config{
		Node: n.coord.Name(), Hosts: n.cfg.ConsoleHosts, Serving: n.scope.Serving(), TempDir: reading.SpillDir(n.cfg.DataDir),
		DiskRoom:       func() int64 { return (int64(n.stores.state.Metrics().DiskFreeBytes) - n.cfg.DiskReserve) / 2 },
		IdleProcessors: n.newIdleMeter(),
	}, &consolebackend.Backend{
		Applied: &n.applied, Scope: n.scope, Auth: n.gate, Coord: n.coord, Cluster: cluster, Monitor: n.monitor, Stats: n.stats,
		SQL: n.sessions, Records: n.records, Readers: n.records.Readers, Avro: n.avro, Memory: n.queries, Queues: n.queues,
	}, n.log.With("part", "console"))
	n.servers.http = httpserver.New(httpserver.Deps{
		Applied: &n.applied, Auth: n.gate, Log: n.log, Probes: n.readiness, Metrics: n.metrics.Handler(), Console: pages, Registry: n.registry,
		SQL: n.sessions, Appender: n.appender, Dedup: n.dedup, Keys: &monitor.KeyCensus{Applied: &n.applied, LogStore: n.stores.log, StateStore: n.stores.state},
		Applications: httpsql.New(httpsql.Config{
			Sessions: n.sessions, Auth: n.gate, Scope: n.scope, Memory: n.queries,
			Origins: n.cfg.HTTPOrigins, KnownHost: pages.KnownHost, MaxStatementBytes: n.cfg.MaxStatementBytes, MaxRequestBytes: n.cfg.MaxMessageBytes,
		}),
		Prometheus: n.newPrometheusAPI(),
		PProf:      n.cfg.PProf, IngestBytes: n.cfg.IngestBytes, MaxRecordBytes: n.cfg.MaxRecordBytes, StatementTimeout: n.cfg.StatementTimeout,
	})

	s := grpcserver.New(grpcserver.Deps{Applied: &n.applied, Scope: n.scope, Auth: n.gate, Nodes: n.coord, Probes: n.readiness, Metrics: n.metrics, MaxMessageBytes: n.cfg.MaxMessageBytes, AppendBuffers: n.host.Buffers()})
	n.servers.grpc, n.servers.refusing = s, grpcserver.NewRefusing()

	// The services for clients.
	millracev1.RegisterIngestServer(s, &grpcserver.Ingest{Applied: &n.applied, Auth: n.gate, Appender: ingest.Frontend{Appender: n.appender, Dedup: n.dedup}})
	millracev1.RegisterLogServer(s, &grpcserver.Log{
		Applied: &n.applied, Auth: n.gate, Reader: n.records, Consumers: &logreader.Consumers{Reader: n.records, Groups: n.servers.kafka, Timeout: n.cfg.StatementTimeout},
	})
	millracev1.RegisterQueueServer(s, &sqlservice.Queue{Sessions: n.sessions, Gate: n.gate, Scope: n.scope})
	millracev1.RegisterSqlServer(s, &sqlservice.Service{
		Sessions: n.sessions, Catalog: &n.applied, Follower: n.follower, Subscribers: n.subscribers, Gate: n.gate, Activity: n.activity.Tracker,
		MaxStatementBytes: n.cfg.MaxStatementBytes,
	})
	millracev1.RegisterClusterServer(s, cluster)
	millracev1.RegisterBackupServer(s, &grpcserver.Backup{Backups: n.backups})
	n.servers.http.RegisterGRPC(s)

	// The services for other nodes.
	internalv1.RegisterAppendsServer(s, &grpcserver.Forwarded{Appender: n.appender})
	internalv1.RegisterLinksServer(s, n.servers.links)
	internalv1.RegisterQueryServer(s, &grpcserver.Query{
		Applied: &n.applied, Writers: n.sessions, Reads: n.reads, Horizons: n.horizons, Follower: n.follower, Reader: n.records, Truncator: n.truncator, Erasures: n.erasures,
		Statistics: n.stats, Monitor: n.monitor, Connectors: n.connectors, Sinks: n.sinks, Backup: n.backups, Activity: n.activity.Tracker, Governor: n.governor,
	})
	n.backups.Register(s)
	n.archive.Register(s)
	n.scrubs.Register(s)
	n.verifier.Register(s)
	n.coord.Register(s)
	n.host.Register(s)
	n.runtime.Register(s)
	n.servers.kafka.Register(s)
	n.commits.Register(s)
	n.queues.Register(s)
	n.rowLocks.Register(s)
	n.series.Register(s)
	n.sealer.Register(s)
	n.deadLetters.Register(s)

	n.metrics.Add(func(scrape *monitor.Scrape) { n.servers.report(scrape, &n.ports) })
}

// loops returns the functions that serve the ports. Each blocks until its server is stopped.
func (s *servers) loops(p *ports, scope *lifetime.Scope) []func() error {
	return []func() error{
		p.shared.Run,
		func() error { return unlessStopped(s.grpc.Serve(p.shared.GRPC)) },
		func() error { return unlessStopped(s.refusing.Serve(p.shared.Refused)) },
		func() error { return s.pg.Serve(network.Clients.Limit(p.pg, nil)) },
		func() error { return s.kafka.Serve(network.Clients.Limit(p.kafka, nil)) },
		func() error {
			return s.http.Serve(listener.Web(network.Probes.Limit(p.http, s.http.MakeRoom), p.certs, scope))
		},
	}
}

// unlessStopped discards the error of a gRPC server that was stopped before it began to serve.
func unlessStopped(err error) error {
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// stopClients stops the PostgreSQL, Kafka and gRPC servers, and waits at most timeout for each.
func (s *servers) stopClients(p *ports, timeout time.Duration, log *slog.Logger) {
	p.pg.Close()
	pgStop, cancelPG := context.WithTimeout(context.Background(), timeout)
	s.pg.Shutdown(pgStop)
	cancelPG()
	p.kafka.Close()
	kafkaStop, cancelKafka := context.WithTimeout(context.Background(), timeout)
	s.kafka.Shutdown(kafkaStop)
	cancelKafka()
	// Only the streams of peers and of idle producers remain, and they resume on other nodes.
	stopped := make(chan struct{})
	go func() {
		s.refusing.Stop()
		s.grpc.Stop()
		close(stopped)
	}()
	select {
	case <-stopped:
	case <-time.After(timeout):
		log.Warn("calls did not end in time; stopping without waiting for them")
	}
}

// report reports the metrics of the clients' connections.
func (s *servers) report(to *monitor.Scrape, p *ports) {
	to.Put("sessions", float64(s.pg.Connections()), session.ProtocolPG)
	to.Put("sessions", float64(p.shared.Clients()), session.ProtocolGRPC)
	k := s.kafka.Stats()
	to.Put("sessions", float64(k.Connections), session.ProtocolKafka)
	to.Put("kafka_received_bytes_total", float64(k.BytesIn))
	to.Put("kafka_sent_bytes_total", float64(k.BytesOut))
	to.Put("kafka_fetched_bytes_total", float64(k.FetchedSameZone), "same_zone")
	to.Put("kafka_fetched_bytes_total", float64(k.FetchedOtherZone), "other_zone")
	to.Put("kafka_fetched_bytes_total", float64(k.FetchedUnknownZone), "unknown")
	to.Put("kafka_connections_closed_total", float64(k.Refused), "limit")
	to.Put("kafka_connections_closed_total", float64(k.Broken), "malformed")
	for _, l := range s.kafka.Lags(context.Background()) {
		to.Put("kafka_group_lag_records", float64(l.Records), l.Group, l.Topic, l.Partition)
	}
}
