// Package connectorddl executes the statements about other systems: secrets, connections, sources and sinks, VERIFY and RESYNC.
//
// A statement contacts the other system immediately, so that an error points at the option that caused it. Secrets are read for each call, and
// never appear in definitions, errors or notices.
package connectorddl

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/sources"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/txn"
)

// Sources runs the streams and tables that are read from other systems. See sources.Runner.
type Sources interface {
	Drop(ctx context.Context, before *catalogcache.Snapshot, def *internalv1.StreamDef) error
	Verify(ctx context.Context, c *catalogcache.Snapshot, def *internalv1.StreamDef, halted sources.Halted) (*connect.Differences, error)
	AwaitSnapshot(ctx context.Context, def *internalv1.StreamDef, halted sources.Halted) (ids.Tick, error)
}

// Cluster reaches the nodes that run connectors.
type Cluster interface {
	// RetryConnector restarts a source or sink that waits for its next attempt.
	RetryConnector(ctx context.Context, object uint64)
	// RequireUpgrade rejects a feature that a node of the cluster does not support yet.
	RequireUpgrade(feature string) error
	QueryClient(ids.NodeID) (internalv1.QueryClient, error)
}

// Config lists the components of the node that an Executor uses.
type Config struct {
	Binder  *Binder
	Sources Sources
	Cluster Cluster
	Stats   connectors.Members
}

// Executor runs the statements of one session.
type Executor struct {
	// DryRun is the cluster's catalog if the session changes only a private copy. Other systems are then contacted only to describe a new source.
	DryRun *catalogcache.Snapshot

	binder  *Binder
	sources Sources
	cluster Cluster
	stats   connectors.Members
	catalog *catalogcache.Applied
	auth    *authz.Principal
	names   *resolve.Resolver
	tx      *txn.Controller
	reader  *txn.Reader
}

// New returns the executor of a session.
func New(c Config, catalog *catalogcache.Applied, auth *authz.Principal, names *resolve.Resolver, tx *txn.Controller, reader *txn.Reader) *Executor {
	return &Executor{binder: c.Binder, sources: c.Sources, cluster: c.Cluster, stats: c.Stats, catalog: catalog, auth: auth, names: names, tx: tx, reader: reader}
}
