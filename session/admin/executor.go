// Package admin executes the administrative statements that do not change the catalog: CANCEL STATEMENT, ALTER CONSUMER GROUP and TEST RECEIVER.
// They take effect immediately, and are recorded in the audit log.
package admin

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/authz"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// Auditor records an administrative action.
type Auditor interface {
	Succeeded(who access.Identity, action, object string)
}

// Statements finds and cancels running statements on all nodes. See activity.Cluster.
type Statements interface {
	Statements(context.Context, *internalv1.StatementsRequest) peers.Answers[internalv1.StatementsResponse]
	CancelAnywhere(context.Context, *internalv1.CancelRequest) bool
}

// Groups changes Kafka consumer groups. It checks the privileges itself, because only a group's coordinator knows its owner.
type Groups interface {
	ResetOffsets(context.Context, access.Identity, *syntax.ResetOffsets) ([]OffsetChange, error)
}

// Receivers sends test notifications.
type Receivers interface {
	TestReceiver(context.Context, *internalv1.ReceiverDef) error
}

// Config lists the components that an Executor uses.
type Config struct {
	Catalog    *catalogcache.Applied
	Auditor    Auditor
	Statements Statements
	Groups     Groups
	Receivers  Receivers
}

// Executor runs the statements of one session.
type Executor struct {
	cfg  *Config
	auth *authz.Principal
	tx   *txn.Controller
}

// New returns the executor of a session.
func New(c *Config, auth *authz.Principal, tx *txn.Controller) *Executor {
	return &Executor{cfg: c, auth: auth, tx: tx}
}
