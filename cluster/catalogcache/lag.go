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
	heard := a.Clock.reception()
	// After a pause, the process first receives the ticks that waited in its socket, so a new tick does not prove that none is missing.
	// Only the first requests of an outage wait for the leader.
	if (heard.silent || heard.gaps > a.checkedGaps.Load()) && a.cutOffAfter.Load() != uint64(heard.last) {
		return a.askLeader(ctx, heard.gaps)
	}
	return a.awaitIndex(ctx, heard.index)
}

// askLeader waits for the leader's catalog, which covers the given number of gaps between ticks. The node counts as cut off only if neither an
// answer nor a tick arrives.
func (a *Applied) askLeader(ctx context.Context, gaps uint64) error {
	for began := time.Now(); time.Since(began) < syncTimeout; {
		if index, ok := a.leaderIndex(ctx); ok {
			err := a.awaitIndex(ctx, index)
			if err == nil {
				a.checkedGaps.Store(gaps)
			}
			return err
		}
		if ctx.Err() != nil {
			return fault.Wrap(fault.Unavailable, ctx.Err(), "timed out waiting for the cluster's leader").WithReason("TIMED_OUT")
		}
		if heard := a.Clock.reception(); heard.silent {
			a.cutOffAfter.Store(uint64(heard.last))
			return a.awaitIndex(ctx, heard.index)
		}
	}
	return errLagging()
}

// leaderIndex returns the Raft index of the leader's catalog, if a leader answers within StaleGrace.
func (a *Applied) leaderIndex(ctx context.Context) (index uint64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, StaleGrace)
	defer cancel()
	err := retry.Do(ctx, retry.Promptly, func(int) (again bool, err error) {
		index, err = a.leader.Barrier(ctx)
		return err != nil, err
	})
	return index, err == nil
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
