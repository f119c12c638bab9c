// Package locks implements advisory locks and LOCK TABLE.
//
// Locks are part of the cluster state, so they hold across nodes. A session that acquires a lock reads at a tick at which the lock is in effect,
// and therefore sees everything that the previous holder committed.
package locks

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/txn"
)

// Leader changes the cluster state.
type Leader interface {
	Propose(context.Context, *internalv1.Command) (*internalv1.CommandResult, error)
}

// Lifetime ends waits when the node stops serving.
type Lifetime interface {
	Serving() context.Context
	WhileServing(context.Context) (context.Context, context.CancelFunc)
}

// Set holds the locks of one session.
type Set struct {
	Owner   *internalv1.Session // nil if the session has no lasting connection, and cannot hold locks
	Timeout time.Duration       // lock_timeout; 0: none

	catalog  *catalogcache.Applied
	leader   Leader
	lifetime Lifetime
	log      *slog.Logger
	tx       *txn.Controller
	reader   *txn.Reader
	of       map[lock]heldLock // a lock whose counts are zero still has to be released
	asked    bool              // the cluster may hold a lock for the session, even if the statement failed

	leftovers  []*internalv1.AdvisoryLock // a recorded wait, and locks whose request has failed but may have taken effect
	rolledBack bool                       // ROLLBACK TO has lowered some counts
}

// New returns an empty set.
func New(catalog *catalogcache.Applied, leader Leader, lifetime Lifetime, log *slog.Logger, tx *txn.Controller, reader *txn.Reader) *Set {
	return &Set{catalog: catalog, leader: leader, lifetime: lifetime, log: log, tx: tx, reader: reader}
}

// MayHoldLocks reports whether the session has ever requested a lock.
func (ls *Set) MayHoldLocks() bool { return ls.asked }

// ReleaseSession releases all locks of a session that has ended. It retries until the node stops, because the leader only releases the locks
// of processes that have ended.
func (ls *Set) ReleaseSession(owner *internalv1.Session) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		err := ls.changeLocks(ctx, &internalv1.ChangeLocks{Ended: []*internalv1.Session{owner}})
		cancel()
		if err == nil || retry.Pause(ls.lifetime.Serving(), time.Second) != nil {
			return
		}
		ls.log.Info("could not release the advisory locks of a closed session; retrying", "error", err)
	}
}
