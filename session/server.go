package session

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/fanout"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/cluster/viewcheck"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/activity"
	"github.com/millrace/millrace/service/promquery"
	"github.com/millrace/millrace/service/verifier"
	"github.com/millrace/millrace/session/admin"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/ddl"
	"github.com/millrace/millrace/session/notify"
	"github.com/millrace/millrace/session/project"
	"github.com/millrace/millrace/session/queuesql"
	"github.com/millrace/millrace/session/show"
	"github.com/millrace/millrace/session/tracing"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/plancache"
)

// withSystem adds pg_catalog to a catalog, for callers without a session.
type withSystem struct {
	*catalogcache.Snapshot
	*pgcatalog.Catalog
}

// Lifetime ties work to the lifetime of the node.
type Lifetime interface {
	// Serving returns a context that ends when the node stops accepting requests.
	Serving() context.Context
	// WhileServing returns a context that also ends with Serving.
	WhileServing(context.Context) (context.Context, context.CancelFunc)
	// Go starts a goroutine that the node waits for when it stops.
	Go(func())
}

// Member is this node as a member of the cluster.
type Member interface {
	ID() ids.NodeID
	// Incarnation is different for each start of the process.
	Incarnation() string
	LastTick() (ids.Tick, time.Time)
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Auditor records denied statements.
type Auditor interface {
	// Refused ignores errors other than denials.
	Refused(who access.Identity, action, object string, err error)
	// Read ignores the relations whose reads are not audited.
	Read(who access.Identity, relation string)
}

// Metrics records the duration and outcome of statements.
type Metrics interface {
	Statement(protocol, kind string, began time.Time, err error)
}

// Config lists the components that sessions use.
type Config struct {
	MaxConnections int           // the value of the setting max_connections
	HasTLS         bool          // the node has certificates
	Encryption     func() string // the value of the setting encryption_key
	// ClusterEncrypted reports whether any running member has an encryption key.
	ClusterEncrypted func() bool

	Log        *slog.Logger
	Catalog    *catalogcache.Applied
	Statements *plancache.Cache // caches syntax trees and plans
	Follower   *subscribe.Follower
	Fanout     *fanout.Hub
	Lifetime   Lifetime
	Member     Member
	Auditor    Auditor
	Metrics    Metrics

	Engine     *txn.Engine
	Tables     *systable.Store
	Connectors connectorddl.Config
	Cluster    ddl.Cluster
	Registry   ddl.Registry
	Erasures   ddl.Erasures
	Stats      show.Stats
	Census     tracing.Stats
	Monitor    show.Monitor
	Lists      show.Lists
	Admin      admin.Config
	Queues     queuesql.Config
	Activity   *activity.Tracker
	PromQL     *promquery.Service
	ViewCheck  *viewcheck.Checker
	Verifier   *verifier.Service
	Projects   project.Config
}

// Server holds what the sessions of a node share. It can be allocated before Init, because some of its dependencies also depend on it.
type Server struct {
	cfg         Config
	catalog     *catalogcache.Applied
	notify      *notify.Service
	connections atomic.Uint64 // lasting sessions since the process started
}

// Init must be called once, before any other method.
func (srv *Server) Init(c Config) {
	srv.cfg, srv.catalog = c, c.Catalog
	srv.notify = notify.NewService(c.Member.ID(), c.Catalog, srv, c.Follower, c.Lifetime, c.Engine.Limits().StatementTimeout)
}

// known reports whether the catalog has a name. Cached syntax trees keep this function, so it must not refer to a session.
func (srv *Server) known(name string) bool { return srv.catalog.Snapshot().Known(name) }

// Configure is called with each new state of the catalog.
func (srv *Server) Configure(c *catalogcache.Snapshot) { srv.cfg.Engine.Configure(c) }

// LimitMemory returns a context that limits the rows held for a client to its role's query_memory.
func LimitMemory(ctx context.Context, srv *Server, who access.Identity) context.Context {
	return reading.WithMemory(ctx, srv.catalog.Policy().RoleByID(who.Role).GetQueryMemory())
}

// SettleWriters is txn.Engine.AwaitWriters.
func (srv *Server) SettleWriters(ctx context.Context, index uint64) error {
	return srv.cfg.Engine.AwaitWriters(ctx, index)
}

// Names returns the catalog for the node's own statements, including pg_catalog.
func (srv *Server) Names(c *catalogcache.Snapshot) sql.Catalog {
	return withSystem{c, pgcatalog.New(Own(srv).names.System)}
}

// CheckSetting returns the error that SET would return.
func (srv *Server) CheckSetting(name, value string) error { return Own(srv).set(name, value) }

// Redact is authz.Principal.RedactViewError for a client without a session.
func (srv *Server) Redact(who access.Identity, c *catalogcache.Snapshot, d *internalv1.ViewDef, text string) string {
	if text == "" {
		return ""
	}
	return authz.New(srv.catalog, who).RedactViewError(c, d, text)
}
