// Package ddl executes the statements that create, alter and drop the objects of the catalog.
//
// Executor runs those that are a single catalog change. Alterer plans the jobs of those that also read or rewrite a table's rows, and does the parts
// of these jobs that need SQL. Temporaries tracks the objects that end with the session. The catalog decides whether a change is valid.
package ddl

import (
	"context"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/connectorddl"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/roles"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// Cluster coordinates a catalog change with the other nodes.
type Cluster interface {
	// AwaitWriters waits until no reachable node still commits a change that was checked against a catalog older than index. It reports
	// whether all live nodes have answered.
	AwaitWriters(ctx context.Context, index uint64) (all bool)
	// RequireUpgrade rejects a feature that a node of the cluster does not support yet.
	RequireUpgrade(feature string) error
	// DrainTable is widener.Widener.Drain.
	DrainTable(ctx context.Context, log uint64, width int) (*internalv1.Command, error)
}

// Runner runs statements that DDL generates, in the same session.
type Runner interface {
	RunNested(ctx context.Context, st syntax.Statement, out result.Output) (tag string, err error)
	// SaveSettings returns the settings that the session has set.
	SaveSettings() map[string]string
}

// Node acts with the privileges of the node.
type Node interface {
	// QueryAsNode runs a query at a tick no older than seen.
	QueryAsNode(ctx context.Context, seen ids.Tick, query string, out result.Output) error
	// Names returns a catalog for the planner that checks no privileges.
	Names(*catalogcache.Snapshot) sql.Catalog
	// MakeInternal creates an internal table unless it exists.
	MakeInternal(ctx context.Context, name string) error
}

// Stats reports the state of streams and views across the cluster.
type Stats interface {
	All(ctx context.Context, req *internalv1.StatsRequest, limit time.Duration) (stats []*internalv1.StatsResponse, silent []string)
	ViewTotals(ctx context.Context, view uint64) map[uint64]*stats.ViewTotals
}

// Config lists the components that an Executor uses.
type Config struct {
	Catalog  *catalogcache.Applied
	Cluster  Cluster
	Registry Registry
	Node     Node
	Stats    Stats

	// The other parts of the session.
	Session    Runner
	Auth       *authz.Principal
	Names      *resolve.Resolver
	Tx         *txn.Controller
	Reader     *txn.Reader
	Writer     *txn.Writer
	Connectors *connectorddl.Executor
	Roles      *roles.Executor
}

// Executor runs CREATE, DROP, RENAME and COMMENT for one session.
type Executor struct {
	dry   bool   // see DryRun
	draft *draft // see BeginDraft

	dryCensus func(context.Context) (stats.Census, error) // see UseCensus

	catalog    *catalogcache.Applied
	cluster    Cluster
	stats      Stats
	session    Runner
	auth       *authz.Principal
	names      *resolve.Resolver
	tx         *txn.Controller
	writer     *txn.Writer
	connectors *connectorddl.Executor
	roles      *roles.Executor
	subjects   *subjects
	alter      *Alterer
	temp       *Temporaries
}

// Alterer changes the columns, constraints and indexes of existing relations for one session.
type Alterer struct {
	catalog  *catalogcache.Applied
	cluster  Cluster
	node     Node
	session  Runner
	auth     *authz.Principal
	names    *resolve.Resolver
	tx       *txn.Controller
	reader   *txn.Reader
	subjects *subjects
	temp     *Temporaries
	views    *Executor // replaces the views that read a converted column
}

// New returns the parts of a new session.
func New(c Config) (*Executor, *Alterer, *Temporaries) {
	temp := &Temporaries{catalog: c.Catalog, session: c.Session, auth: c.Auth, tx: c.Tx}
	subjects := &subjects{catalog: c.Catalog, cluster: c.Cluster, registry: c.Registry, auth: c.Auth, names: c.Names, tx: c.Tx}
	alter := &Alterer{
		catalog: c.Catalog, cluster: c.Cluster, node: c.Node, session: c.Session, auth: c.Auth, names: c.Names, tx: c.Tx, reader: c.Reader,
		subjects: subjects, temp: temp,
	}
	alter.views = &Executor{
		catalog: c.Catalog, cluster: c.Cluster, stats: c.Stats, session: c.Session, auth: c.Auth, names: c.Names, tx: c.Tx, writer: c.Writer, connectors: c.Connectors, roles: c.Roles,
		subjects: subjects, alter: alter, temp: temp,
	}
	return alter.views, alter, temp
}

// runText runs a generated statement, whose names are stored names.
func runText(ctx context.Context, session Runner, text string) (string, error) {
	list, err := parser.Parse(text)
	if err != nil {
		return "", err
	}
	return session.RunNested(ctx, list[0], nil)
}
