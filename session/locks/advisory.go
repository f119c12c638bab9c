package locks

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
)

// lock identifies one of the session's locks.
type lock struct {
	pgcatalog.Lock
	table uint64 // see internalv1.AdvisoryLock
}

type heldLock struct{ session, transaction int }

// Lock acquires a lock, or increments its count if the session holds it. With transaction, the lock ends with the transaction.
func (ls *Set) Lock(ctx context.Context, l pgcatalog.Lock, transaction, wait bool) (bool, error) {
	return ls.acquire(ctx, lock{Lock: l}, transaction, wait)
}

func (ls *Set) acquire(ctx context.Context, l lock, transaction, wait bool) (bool, error) {
	held, again := ls.of[l]
	if !again {
		if got, err := ls.takeLock(ctx, l, wait); !got || err != nil {
			return false, err
		}
		ls.reader.SeeEarlierHolders()
	}
	if transaction {
		held.transaction++
		ls.tx.OnRollbackTo(func() {
			ls.of[l] = heldLock{ls.of[l].session, ls.of[l].transaction - 1}
			ls.rolledBack = true
		})
	} else {
		held.session++
	}
	if ls.of == nil {
		ls.of = map[lock]heldLock{}
	}
	ls.of[l] = held
	return true, nil
}

// takeLock requests a lock from the leader. With wait, it retries until no other session holds a conflicting lock.
func (ls *Set) takeLock(ctx context.Context, l lock, wait bool) (got bool, err error) {
	if ls.Owner == nil {
		return false, fault.SQL(fault.Unsupported, "0A000", "advisory locks require a PostgreSQL connection, because they end with it")
	}
	ls.asked = true
	err = ls.await(ctx, ls.lockDef(l), func(ctx context.Context) (bool, error) {
		err := ls.changeLocks(ctx, &internalv1.ChangeLocks{Take: ls.lockDef(l)})
		if fault.HasReason(err, catalog.ReasonLocked) {
			return !wait, nil
		}
		got = err == nil
		return true, err
	})
	return got, err
}

func (ls *Set) lockDef(l lock) *internalv1.AdvisoryLock {
	return &internalv1.AdvisoryLock{Key: l.Key, Pair: l.Pair, Shared: l.Shared, Table: l.table, Session: ls.Owner}
}

// changeLocks proposes a change of locks, which is not audited. It also frees the leftovers of earlier changes.
func (ls *Set) changeLocks(ctx context.Context, c *internalv1.ChangeLocks) error {
	ctx, cancel := retry.WithinDeadline(ctx, ls.tx.Timeout())
	defer cancel()
	c.Free = append(c.Free, ls.leftovers...)
	err := ls.propose(ctx, c)
	if err == nil {
		ls.leftovers = nil
	}
	if err == nil && c.Take.GetWaiting() || err != nil && c.Take != nil && !fault.HasReason(err, catalog.ReasonLocked) {
		ls.leftovers = append(ls.leftovers, c.Take)
	}
	return err
}

// propose waits for a tick that includes the change.
func (ls *Set) propose(ctx context.Context, c *internalv1.ChangeLocks) error {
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
	if ls.of[lock{Lock: l}].session == 0 {
		return false, nil
	}
	return true, ls.unlock(func(other lock, held heldLock) heldLock {
		if other == (lock{Lock: l}) {
			held.session--
		}
		return held
	})
}

// UnlockAll implements pgcatalog.Locks.
func (ls *Set) UnlockAll() error {
	return ls.unlock(func(_ lock, held heldLock) heldLock { return heldLock{transaction: held.transaction} })
}

// ReleaseTransaction releases the locks of a transaction that has ended, or of the part that was rolled back. A failure must not fail the COMMIT, so
// the next statement or the end of the session retries.
func (ls *Set) ReleaseTransaction() {
	ls.tx.ReleaseRows()
	switch {
	case len(ls.of) == 0 && len(ls.leftovers) == 0:
		return
	case !ls.tx.CanContinue():
		for l, held := range ls.of {
			ls.of[l] = heldLock{session: held.session}
		}
	case !ls.rolledBack && len(ls.leftovers) == 0:
		return
	}
	if err := ls.unlock(func(_ lock, held heldLock) heldLock { return held }); err != nil {
		ls.log.Info("could not release the advisory locks of a transaction; retrying with the next statement", "error", err)
	}
}

// unlock updates the count of each lock with left, and releases those that reach zero. After an error the counts are unchanged.
func (ls *Set) unlock(left func(lock, heldLock) heldLock) error {
	var free []*internalv1.AdvisoryLock
	rest := make(map[lock]heldLock, len(ls.of))
	for l, held := range ls.of {
		if held = left(l, held); held == (heldLock{}) {
			free = append(free, ls.lockDef(l))
		} else {
			rest[l] = held
		}
	}
	if len(free)+len(ls.leftovers) > 0 {
		if err := ls.changeLocks(context.Background(), &internalv1.ChangeLocks{Free: free}); err != nil {
			return err
		}
	}
	ls.of, ls.rolledBack = rest, false
	return nil
}
