package auth

import (
	"context"
	"crypto/rand"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/chores"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Coordinator proposes changes of the catalog.
type Coordinator interface {
	IsLeader() bool
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Maintenance makes the catalog changes that authorization needs and no client requests.
type Maintenance struct {
	Applied          *catalogcache.Applied
	Coord            Coordinator
	Chores           *chores.Clock
	Log              *slog.Logger
	StatementTimeout time.Duration
}

// revokedRetry is how often Run checks while the catalog does not change, in case a proposal failed or this node became the leader.
const revokedRetry = 5 * time.Second

// Run pauses the sources and sinks whose owners have lost the privileges for them, until ctx ends. They have no client that could be denied,
// and would otherwise keep moving data after a REVOKE. It also ensures that the cluster has a signing secret.
func (m *Maintenance) Run(ctx context.Context) error {
	every := m.Chores.Every(revokedRetry)
	defer every.Stop()
	var done *catalogcache.Snapshot // the last catalog in which nothing was left to pause
	for {
		changed := m.Applied.NextState()
		if c := m.Applied.Snapshot(); c != nil && c != done && m.Coord.IsLeader() && m.pauseIn(ctx, c) {
			done = c
		}
		m.ensureSecret(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-every.C:
		}
	}
}

// pauseIn reports whether it has paused everything that it should.
func (m *Maintenance) pauseIn(ctx context.Context, c *catalogcache.Snapshot) bool {
	ctx, cancel := context.WithTimeout(ctx, m.StatementTimeout)
	defer cancel()
	all, paused := true, true
	for _, u := range c.Unauthorized() {
		if !u.Running {
			continue
		}
		alter := &internalv1.AlterConnector{Name: u.Name, IfExists: true, Paused: &paused}
		if u.Kind == "sink" {
			alter.Kind = internalv1.ObjectKind_OBJECT_KIND_SINK
		}
		_, err := m.Coord.Propose(ctx, &internalv1.Command{
			Op:     &internalv1.Command_AlterConnector{AlterConnector: alter},
			Origin: &internalv1.Origin{Role: access.Node.Name, Action: "PAUSE", Object: u.Name},
		})
		m.Log.Warn("pausing a connector whose owner lacks privileges", "name", u.Name, "reason", u.Refusal, "err", err)
		all = all && err == nil
	}
	return all
}

// ensureSecret gives a restored cluster a secret for signing cookies, which backups omit. Until then a signature is valid only on the node that
// made it. If several nodes propose a secret, the first one wins.
func (m *Maintenance) ensureSecret(ctx context.Context) {
	c := m.Applied.Snapshot()
	if c == nil || c.Policy.Open() || c.State.Access == nil || len(c.State.Access.Secret) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, m.StatementTimeout)
	defer cancel()
	_, err := m.Coord.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeAccess{ChangeAccess: &internalv1.ChangeAccess{Secret: NewSecret()}}})
	if err != nil {
		m.Log.Debug("cannot create the cluster's signing secret yet", "err", err)
	}
}

// NewSecret returns a random secret for signing cookies.
func NewSecret() []byte {
	b := make([]byte, 32)
	rand.Read(b) // never fails
	return b
}
