package reading

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/views"
)

// recentWritesTimeout is how long a statement waits for the tick of writes that were acknowledged just before it began.
const recentWritesTimeout = 100 * time.Millisecond

// tickSearch is the state of one call of Readable. It has three lower bounds for the tick, which differ in how long the call waits for them.
type tickSearch struct {
	inputs       []Input
	maxStaleness time.Duration

	minTick ids.Tick // is required
	wanted  ids.Tick // is given up after catalogcache.StaleGrace, and by a node that reads alone
	recent  ids.Tick // includes recent writes, and is given up after one attempt of recentWritesTimeout

	past         bool // the input is a replaced view, which has no newer tick to wait for, and whose past does not become stale
	awaitedWrite bool // the call must not wait for a further tick that the primaries report as unclosed
}

// Readable returns a snapshot at the newest tick at which all inputs can be read in all partitions. It waits until that tick is at least minTick, and
// no older than maxStaleness. For a limited time it also waits for wanted, and for the writes that were acknowledged just before the call.
//
// If the primaries do not respond for catalogcache.StaleGrace, it returns what this node can read alone, provided that is no older than maxStaleness.
// It fails at once if no tick has arrived for that long.
func (gw *Gateway) Readable(ctx context.Context, inputs []Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*Snapshot, error) {
	s := &tickSearch{inputs: inputs, minTick: minTick, wanted: wanted, maxStaleness: maxStaleness}
	if !resource.InBackground(ctx) { // background work does not speed up the ticks
		s.recent = gw.awaits()
	}
	return gw.awaitReadable(ctx, s)
}

// oneTickPatience is how long ReadableAfterChange relies on a single tick. It exceeds the longest interval of awaited ticks.
const oneTickPatience = 50 * time.Millisecond

// ReadableAfterChange is Readable for a writer whose row has changed since the tick that it has tried. Such a writer needs one more tick. Readable
// would speed up all ticks for a while, and a busy table has enough of these writers to make that permanent.
func (gw *Gateway) ReadableAfterChange(ctx context.Context, inputs []Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*Snapshot, error) {
	defer time.AfterFunc(oneTickPatience, gw.applied.WantTick).Stop()
	return gw.awaitReadable(ctx, &tickSearch{inputs: inputs, minTick: minTick, wanted: wanted, recent: gw.awaitsOne(), maxStaleness: maxStaleness})
}

// awaitReadable is Readable after the leader has been notified.
func (gw *Gateway) awaitReadable(ctx context.Context, s *tickSearch) (*Snapshot, error) {
	begun := time.Now()
	if s.past = gw.readsReplaced(s.inputs); s.past {
		s.recent = 0
	}
	s.awaitedWrite = s.past || resource.InBackground(ctx)
	var alone error // why this node cannot answer alone
	var bulk error  // set while an input is applying a bulk transaction
	for {
		overdue := time.Since(begun) >= catalogcache.StaleGrace
		if overdue || gw.applied.Fresh(catalogcache.StaleGrace) != nil {
			var snap *Snapshot
			if snap, alone = gw.readableHere(s.inputs, s.minTick, s.maxStaleness); alone == nil {
				return snap, nil
			}
			if stale := gw.applied.Fresh(s.maxStaleness); stale != nil {
				return nil, fault.New(fault.Unavailable, "%v; %v", stale, alone).WithReason(catalogcache.ReasonTooStale)
			}
		}
		if overdue {
			s.wanted = 0 // an older answer is better than none
		}
		snap, timedOut, err := gw.askPrimaries(ctx, s)
		switch {
		case errors.Is(err, errAskAgain):
			continue
		case err == nil:
			return snap, nil
		case fault.HasReason(err, views.ReasonNotReadable):
			bulk = err
		case !timedOut: // an attempt that timed out may have been too short to learn the cause
			bulk = nil
		}
		// Only the timeout of an attempt is retried, and not that of the statement.
		if retries := fault.Retryable(err) || timedOut && ctx.Err() == nil || bulk != nil; !retries || IsReplaced(err) {
			return nil, err
		}
		if werr := retry.Pause(ctx, retry.Soon); werr != nil && bulk != nil {
			return nil, fault.New(fault.KindOfContext(ctx), "%v", bulk).WithReason(views.ReasonNotReadable)
		} else if werr != nil {
			return nil, notReadable(err, alone, s.minTick)
		}
	}
}

// errAskAgain means that askPrimaries has changed tickSearch.recent, and must be repeated without a pause.
var errAskAgain = errors.New("the primaries must be asked for another tick")

// askPrimaries makes one attempt to find a tick that satisfies the bounds.
func (gw *Gateway) askPrimaries(ctx context.Context, s *tickSearch) (_ *Snapshot, timedOut bool, _ error) {
	least, timeout := max(s.minTick, s.wanted), catalogcache.StaleGrace
	forRecent := s.recent > least
	if forRecent {
		least, timeout = s.recent, recentWritesTimeout
		if until, ok := ctx.Deadline(); ok {
			timeout = min(timeout, time.Until(until)/4)
		}
	}
	s.recent = 0
	try, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	snap, err := gw.tryReadable(try, s.inputs, least)
	// gRPC may report the deadline a moment before the context does.
	timedOut = try.Err() == context.DeadlineExceeded || fault.KindOf(err) == fault.Deadline
	switch {
	case err != nil && forRecent && timedOut && ctx.Err() == nil:
		s.awaitedWrite = true // an older answer is better than a late one
		return nil, true, errAskAgain
	case err != nil:
		return nil, timedOut, err
	// A primary has acknowledged writes above the tick. They are not worth waiting for if an input lags far behind them.
	case !s.awaitedWrite && snap.unclosed > snap.Tick && snap.unclosed-snap.Tick < ids.Tick(catalogcache.StaleGrace.Microseconds()):
		s.recent, s.awaitedWrite = snap.unclosed, true
		gw.applied.WantTick()
		return nil, false, errAskAgain
	}
	if age := gw.applied.TickAge(snap.Tick); age > s.maxStaleness && !s.past {
		return nil, timedOut, fault.New(fault.Unavailable, "the newest tick that can be read in all partitions, %d, is %v old, more than max_staleness (%v)",
			snap.Tick, age.Round(time.Second), s.maxStaleness).WithReason(catalogcache.ReasonTooStale)
	}
	snap.maxStaleness = s.maxStaleness
	return snap, false, nil
}

// readsReplaced reports whether the only input is a replaced view as of a tick.
func (gw *Gateway) readsReplaced(inputs []Input) bool {
	return len(inputs) == 1 && inputs[0].AsOf != 0 && gw.catalog().Views[ids.StreamID(inputs[0].Object)].GetReplacedBy() != 0
}

// notReadable is the error of a statement whose time is over: err is what the last try of the primaries met, alone why this
// node has no answer of its own, if it looked for one.
func notReadable(err, alone error, minTick ids.Tick) error {
	if fault.KindOf(err) == fault.Deadline || fault.KindOf(err) == fault.Canceled || errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("some of their primaries are not responding")
	}
	if alone != nil {
		err = fmt.Errorf("%w; %w", err, alone)
	}
	return fault.Wrap(fault.Unavailable, err, "timed out waiting for tick %d or later to be readable in all partitions", minTick).
		WithReason(views.ReasonNotReadable)
}
