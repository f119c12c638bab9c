// Package show executes SHOW, DESCRIBE and EXPLAIN. It changes nothing, and omits what the current role may not see.
package show

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/alerts"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
)

// Monitor reports the state of the cluster.
type Monitor interface {
	Describe(context.Context) (*millracev1.DescribeResponse, error)
	Problems(context.Context) ([]health.Problem, error)
	// ReceiverResults returns the last delivery to each receiver, by name.
	ReceiverResults(context.Context) (map[string]alerts.ReceiverResult, error)
	// Groups returns the partitions of all Kafka consumer groups, ordered by group.
	Groups(context.Context) ([]GroupRow, error)
}

// Lists are the sources of the lists that are not in the catalog.
type Lists struct {
	Resources  Resources
	Backups    Backups
	Statements Statements
	Usage      Usage
	Logs       Logs
	Subjects   Subjects
	Queues     Queues
	Rules      Rules

	Subscribers   Subscribers
	Verifications Verifications
}

// Stats gathers the statistics of all nodes. See stats.Collector.
type Stats interface {
	resolve.RowCounter
	connectors.Members
	All(ctx context.Context, req *internalv1.StatsRequest, limit time.Duration) (reports []*internalv1.StatsResponse, silent []string)
	ViewTotals(ctx context.Context, view uint64) map[uint64]*stats.ViewTotals
	ViewStatus(*catalogcache.Snapshot, *internalv1.ViewDef, *stats.ViewTotals) stats.ViewStatus
}

// Ticks reports the newest tick that this node has received.
type Ticks interface {
	LastTick() (ids.Tick, time.Time)
}

// GroupRow is one partition of a Kafka consumer group. A group without partitions has one row with an empty Topic.
type GroupRow struct {
	Group, State, ProtocolType string
	Members                    int
	Topic                      string
	Partition                  int32
	Offset, End, Lag           int64 // -1 if unknown
	Member, Client, Host       string
	Committed                  time.Time
}

// Node reads with the privileges of the node.
type Node interface {
	QueryAsNode(ctx context.Context, seen ids.Tick, query string, out result.Output) error
}

// Settings are the settings of the session.
type Settings interface {
	// SettingNames returns the names that SHOW ALL lists.
	SettingNames() []string
	ShowSetting(name string) (string, error)
}

// Config lists the components that an Executor uses.
type Config struct {
	Catalog *catalogcache.Applied
	Stats   Stats
	Ticks   Ticks
	Monitor Monitor
	Lists   *Lists
	Node    Node

	// The other parts of the session.
	Settings Settings
	Auth     *authz.Principal
	Names    *resolve.Resolver
	Tx       *txn.Controller
	Reader   *txn.Reader
	Metrics  MetricsReader
}

// Executor runs the statements of one session.
type Executor struct {
	catalog  *catalogcache.Applied
	stats    Stats
	ticks    Ticks
	monitor  Monitor
	lists    *Lists
	node     Node
	settings Settings
	auth     *authz.Principal
	names    *resolve.Resolver
	tx       *txn.Controller
	reader   *txn.Reader
	metrics  MetricsReader
}

// New returns the executor of a session.
func New(c Config) *Executor {
	return &Executor{catalog: c.Catalog, stats: c.Stats, ticks: c.Ticks, monitor: c.Monitor, lists: c.Lists, node: c.Node, settings: c.Settings, auth: c.Auth, names: c.Names, tx: c.Tx, reader: c.Reader, metrics: c.Metrics}
}
