package catalogcache

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
)

// suspectSilence is how long a node may receive no tick before it assumes that it has missed some. An idle cluster issues two a second.
const suspectSilence = 1500 * time.Millisecond

// AwaitCurrent waits until the catalog has every change that this node can know of, and fails if that takes too long. It succeeds on a node that
// cannot reach a leader, whose reads are limited by max_staleness instead.
func (a *Applied) AwaitCurrent(ctx context.Context) error {
	last, at := a.lastTickHeard()
	// The process may have been paused. Only the first requests of an outage wait for the leader.
	if time.Since(at) > suspectSilence && a.cutOffAfter.Load() != uint64(last) {
		try, cancel := context.WithTimeout(ctx, StaleGrace)
		defer cancel()
		var index uint64
		if retry.Do(try, retry.Promptly, func(int) (again bool, err error) {
			index, err = a.leader.Barrier(try)
			return err != nil, err
		}) == nil {
			return a.awaitIndex(ctx, index)
		} else if ctx.Err() == nil {
			a.cutOffAfter.Store(uint64(last))
		}
	}
	_, index := a.Clock.Newest()
	return a.awaitIndex(ctx, index)
}

func (a *Applied) awaitIndex(ctx context.Context, index uint64) error {
	if a.State().GetIndex() >= index { // the usual case needs no timer
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	err := a.Reached(wait, index)
	if err != nil && ctx.Err() == nil {
		return errLagging()
	}
	return err
}

// RequireTick waits until the catalog is at least as new as a tick that has been issued, and fails if that takes too long.
func (a *Applied) RequireTick(ctx context.Context, tick ids.Tick) error {
	if a.Covers(tick) {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	_, err := a.Covering(wait, tick)
	if err != nil && ctx.Err() == nil {
		return errLagging()
	}
	return err
}

// Predates reports whether a catalog may lack changes that are in effect at a tick.
func (a *Applied) Predates(c *Snapshot, tick ids.Tick) bool { return !a.covers(c, tick) }

// Lagging reports whether the catalog has been lagging behind the ticks for so long that AwaitCurrent fails.
func (a *Applied) Lagging() bool {
	last, _ := a.Clock.Newest()
	return !a.Covers(last - min(last, ids.Tick(syncTimeout.Microseconds())))
}

func errLagging() error {
	return fault.New(fault.Unavailable, "this node's catalog lags behind the cluster's; retry, or use another node").WithReason(ReasonTooStale).WithRetryAfter(retry.Soon)
}
