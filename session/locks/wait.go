package locks

import (
	"context"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
)

// await calls try until it is done or fails. Between the calls it waits until no other session holds a lock that conflicts with wanted.
func (ls *Set) await(ctx context.Context, wanted *internalv1.AdvisoryLock, try func(context.Context) (done bool, err error)) error {
	ctx, cancel := ls.lifetime.WhileServing(ctx)
	defer cancel()
	// The timeout must not interrupt a proposal, which could then acquire the lock unnoticed.
	waiting := ctx
	if ls.Timeout > 0 {
		waiting, cancel = context.WithTimeout(ctx, ls.Timeout)
		defer cancel()
	}
	for first := true; ; first = false {
		if done, err := try(ctx); done || err != nil {
			return err
		}
		// A session without locks cannot be part of a deadlock.
		if first && len(ls.of) > 0 && catalog.Upgraded(ls.catalog.State()) {
			wanted.Waiting = true
			if err := ls.changeLocks(ctx, &internalv1.ChangeLocks{Take: wanted}); err != nil {
				return err
			}
		}
		if retry.Pause(waiting, retry.Soon) == nil { // this node may not know of the holder yet
			_ = ls.catalog.Await(waiting, func(c *catalogcache.Snapshot) (bool, error) { return !catalog.LockConflicts(c.State, wanted), nil }) // ctx is checked below
		}
		switch {
		case ls.lifetime.Serving().Err() != nil:
			return reading.Stopping()
		case ctx.Err() != nil:
			return fault.SQL(fault.Deadline, "57014", "canceling statement while waiting for a lock")
		case waiting.Err() != nil:
			return fault.SQL(fault.Conflict, "55P03", "canceling statement due to lock timeout")
		}
	}
}
