package locks

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
)

type heldLock struct{ session, transaction int }

// Lock acquires a lock, or increments its count if the session holds it. With transaction, the lock ends with the transaction.
func (ls *Set) Lock(ctx context.Context, l pgcatalog.Lock, transaction, wait bool) (bool, error) {
	held, again := ls.of[l]
	if !again {
		if got, err := ls.takeLock(ctx, l, wait); !got || err != nil {
			return false, err
		}
	}
	if transaction {
		held.transaction++
	} else {
		held.session++
	}
	if ls.of == nil {
		ls.of = map[pgcatalog.Lock]heldLock{}
	}
	ls.of[l] = held
	return true, nil
}

// takeLock requests a lock from the leader. With wait, it retries until no other session holds a conflicting lock.
func (ls *Set) takeLock(ctx context.Context, l pgcatalog.Lock, wait bool) (bool, error) {
	if ls.Owner == nil {
		return false, fault.SQL(fault.Unsupported, "0A000", "advisory locks require a PostgreSQL connection, because they end with it")
	}
	ctx, cancel := ls.lifetime.WhileServing(ctx)
	defer cancel()
	// The timeout must not interrupt a proposal, which could then acquire the lock unnoticed.
	waiting := ctx
	if ls.Timeout > 0 {
		waiting, cancel = context.WithTimeout(ctx, ls.Timeout)
		defer cancel()
	}
	take := ls.lockDef(l)
	ls.asked = true
	for {
		err := ls.changeLocks(ctx, &internalv1.ChangeLocks{Take: take})
		switch {
		case err == nil:
			return true, nil
		case !fault.HasReason(err, catalog.ReasonLocked):
			return false, err
		case !wait:
			return false, nil
		}
		if retry.Pause(waiting, retry.Soon) == nil { // this node may not know of the holder yet
			_ = ls.catalog.Await(waiting, func(c *catalogcache.Snapshot) (bool, error) { return !catalog.LockConflicts(c.State, take), nil }) // ctx is checked below
		}
		switch {
		case ls.lifetime.Serving().Err() != nil:
			return false, reading.Stopping()
		case ctx.Err() != nil:
			return false, fault.SQL(fault.Deadline, "57014", "canceling statement while waiting for an advisory lock")
		case waiting.Err() != nil:
			return false, fault.SQL(fault.Conflict, "55P03", "canceling statement due to lock timeout")
		}
	}
}

func (ls *Set) lockDef(l pgcatalog.Lock) *internalv1.AdvisoryLock {
	return &internalv1.AdvisoryLock{Key: l.Key, Pair: l.Pair, Shared: l.Shared, Session: ls.Owner}
}

// changeLocks proposes a change of locks, which is not audited.
func (ls *Set) changeLocks(ctx context.Context, c *internalv1.ChangeLocks) error {
	ctx, cancel := retry.WithinDeadline(ctx, ls.tx.Timeout())
	defer cancel()
	res, err := ls.leader.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeLocks{ChangeLocks: c}})
	if err != nil {
		return err
	}
	if err := ls.catalog.Reached(ctx, res.Index); err != nil {
		return err
	}
	first, err := ls.catalog.InEffect(ctx, res.Index)
	ls.reader.Seen = max(ls.reader.Seen, first)
	return err
}

// Unlock implements pgcatalog.Locks.
func (ls *Set) Unlock(l pgcatalog.Lock) (bool, error) {
	if ls.of[l].session == 0 {
		return false, nil
	}
	return true, ls.unlock(func(other pgcatalog.Lock, held heldLock) heldLock {
		if other == l {
			held.session--
		}
		return held
	})
}

// UnlockAll implements pgcatalog.Locks.
func (ls *Set) UnlockAll() error {
	return ls.unlock(func(_ pgcatalog.Lock, held heldLock) heldLock { return heldLock{transaction: held.transaction} })
}

// ReleaseTransaction releases the locks of a transaction that has ended. A failure must not fail the COMMIT, so the next statement or the end of
// the session retries.
func (ls *Set) ReleaseTransaction() {
	if ls.tx.ReleaseRows(); len(ls.of) == 0 || ls.tx.CanContinue() {
		return
	}
	for l, held := range ls.of {
		ls.of[l] = heldLock{session: held.session}
	}
	if err := ls.unlock(func(_ pgcatalog.Lock, held heldLock) heldLock { return held }); err != nil {
		ls.log.Info("could not release the advisory locks of a transaction; retrying with the next statement", "error", err)
	}
}

// unlock updates the count of each lock with left, and releases those that reach zero. After an error the counts are unchanged.
func (ls *Set) unlock(left func(pgcatalog.Lock, heldLock) heldLock) error {
	var free []*internalv1.AdvisoryLock
	rest := make(map[pgcatalog.Lock]heldLock, len(ls.of))
	for l, held := range ls.of {
		if held = left(l, held); held == (heldLock{}) {
			free = append(free, ls.lockDef(l))
		} else {
			rest[l] = held
		}
	}
	if len(free) > 0 {
		if err := ls.changeLocks(context.Background(), &internalv1.ChangeLocks{Free: free}); err != nil {
			return err
		}
	}
	ls.of = rest
	return nil
}
