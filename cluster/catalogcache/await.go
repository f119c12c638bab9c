package catalogcache

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Bell wakes everyone who waits for a change. Ringing it while nobody waits costs one atomic load.
type Bell struct {
	Waiting atomic.Int32 // those who listen
	mu      sync.Mutex
	ch      chan struct{}
}

// Listen returns a channel that closes at the next ring. Call Leave when done with it.
func (b *Bell) Listen() <-chan struct{} {
	b.Waiting.Add(1)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Leave ends what Listen began.
func (b *Bell) Leave() { b.Waiting.Add(-1) }

// Ring wakes those who listen.
func (b *Bell) Ring() {
	if b.Waiting.Load() == 0 {
		return
	}
	b.mu.Lock()
	ch := b.ch
	b.ch = nil
	b.mu.Unlock()
	if ch != nil {
		close(ch)
	}
}

// Applied is the newest state that this node has applied, how old that is, and who waits for a newer one.
type Applied struct {
	leader  Leader
	began   time.Time                // when the node started
	Current atomic.Pointer[Snapshot] // the newest one; nil: none has come. Stored by whoever takes states to the node's parts
	Changed Bell                     // rings with each new state, and each tick that comes or closes
	Clock   tickClock
	states  stateSignal

	cutOffAfter atomic.Uint64 // the last tick before the leader was found to be unreachable
	checkedGaps atomic.Uint64 // the gaps between ticks after which the catalog has been compared with the leader's
}

// Leader is what is asked of the cluster's leader, and heard of it.
type Leader interface {
	// Barrier returns the Raft index of all that was committed before the call.
	Barrier(context.Context) (index uint64, err error)
	// LastTick returns the newest tick that came, and when; 0: none.
	LastTick() (ids.Tick, time.Time)
	// WantTick asks for a tick at once, for somebody who waits for it; it doesn't wait itself.
	WantTick()
}

// WantTick asks the leader for a tick at once, for somebody who waits for it.
func (a *Applied) WantTick() { a.leader.WantTick() }

// Follow tells a whose ticks and states they are, before any comes.
func (a *Applied) Follow(l Leader, began time.Time) { a.leader, a.began = l, began }

// closedPolicy is the policy of a node that doesn't know the cluster's yet.
var closedPolicy = access.NewPolicy(&internalv1.Access{Closed: true})

// Policy returns who may do what, by the newest state that this node has applied.
func (a *Applied) Policy() *access.Policy {
	if c := a.Current.Load(); c != nil {
		return c.Policy
	}
	return closedPolicy
}

// Await calls done at once and after each new state and each tick that comes or closes, until it says true or fails, or ctx ends.
func (a *Applied) Await(ctx context.Context, done func(*Snapshot) (bool, error)) error {
	for {
		changed := a.Changed.Listen()
		ok, err := done(a.Current.Load())
		if ok || err != nil {
			a.Changed.Leave()
			return err
		}
		select {
		case <-changed:
			a.Changed.Leave()
		case <-ctx.Done():
			a.Changed.Leave()
			return fault.Wrap(fault.Unavailable, ctx.Err(), "timed out waiting for the cluster").WithReason("TIMED_OUT")
		}
	}
}

// Lookup finds what f looks for in the catalog; when it isn't there, once more in one as new as the leader's.
func (a *Applied) Lookup(ctx context.Context, f func(*Snapshot) bool) (bool, error) {
	if f(a.Current.Load()) {
		return true, nil
	}
	if err := a.Sync(ctx); err != nil {
		return false, err
	}
	return f(a.Current.Load()), nil
}

// syncTimeout is how long a statement that names what this node doesn't know waits for the leader's word.
const syncTimeout = 5 * time.Second

// Sync waits until this node has applied all that the leader has committed now; while there is none, for the next one.
func (a *Applied) Sync(ctx context.Context) error {
	ctx, cancel := retry.WithinDeadline(ctx, syncTimeout)
	defer cancel()
	return retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
		index, err := a.leader.Barrier(ctx)
		switch {
		case err == nil:
			return false, a.Reached(ctx, index)
		case ctx.Err() == nil && !fault.Retryable(err):
			return false, err
		}
		return true, fault.New(fault.Unavailable, "this node's catalog may be out of date, and the cluster's leader is not responding; run millrace cluster status to see which nodes are reachable").WithReason("NO_LEADER").WithRetryAfter(retry.Soon)
	})
}

// Reached waits until this node's parts know the state of a Raft index.
func (a *Applied) Reached(ctx context.Context, index uint64) error {
	return a.Await(ctx, func(c *Snapshot) (bool, error) { return c.State.Index >= index, nil })
}

// StaleGrace is how long a statement looks for a tick to read before it gives up because the cluster's clock stands still:
// a change of leaders takes less.
const StaleGrace = time.Second

// CatchUp waits until names mean here what they meant at a tick that a client has seen: a node that lags would take one that was
// dropped and made anew for the old one. Where no tick comes it goes on with what it knows; whether that is enough
// is decided by who reads.
func (a *Applied) CatchUp(ctx context.Context, seen ids.Tick) error {
	if a.covers(a.Current.Load(), seen) { // the usual case needs no timer
		return nil
	}
	try, cancel := context.WithTimeout(ctx, StaleGrace)
	defer cancel()
	err := a.Await(try, func(c *Snapshot) (bool, error) { return a.covers(c, seen), nil })
	if ctx.Err() == nil {
		return nil
	}
	return err
}

// Covers reports whether the current catalog is at least as new as a tick.
func (a *Applied) Covers(tick ids.Tick) bool { return a.covers(a.Current.Load(), tick) }

// covers reports whether a catalog is at least as new as a tick.
func (a *Applied) covers(c *Snapshot, tick ids.Tick) bool {
	if tick == 0 {
		return true
	}
	index, ok := a.Clock.at(tick)
	return ok && c.State.Index >= index
}

// Covering waits for a catalog that is at least as new as a tick. Unlike CatchUp, it does not give up before ctx ends.
func (a *Applied) Covering(ctx context.Context, tick ids.Tick) (*Snapshot, error) {
	now := a.Current.Load()
	if a.covers(now, tick) {
		return now, nil
	}
	err := a.Await(ctx, func(c *Snapshot) (bool, error) {
		now = c
		return a.covers(c, tick), nil
	})
	return now, err
}

// Stream finds a stream by name.
func (a *Applied) Stream(ctx context.Context, name string) (*streamv1.Stream, error) {
	var def *streamv1.Stream
	var view bool
	_, err := a.Lookup(ctx, func(c *Snapshot) bool {
		if o := c.ByName[name]; o != nil {
			def, view = o.Stream, o.Stream == nil
		}
		return def != nil || view
	})
	switch {
	case err != nil:
		return nil, err
	case view:
		return nil, fault.SQL(fault.Invalid, "42809", "%q is a view; records can be appended to and read from streams only", name).WithReason("NOT_A_STREAM")
	case def == nil:
		return nil, fault.SQL(fault.NotFound, "42P01", "unknown stream or table %q; list them with SHOW STREAMS and SHOW TABLES, or create one with CREATE STREAM", name).
			WithReason("UNKNOWN_STREAM")
	}
	return def, nil
}

// ReasonTooStale is the reason of an error when a node that is cut off knows nothing young enough to answer from.
const ReasonTooStale = "TOO_STALE"

// futureTicks is how far a client's tick may be ahead of this node's clock, and of the cluster's.
const futureTicks = 60_000_000 // microseconds

// tellsTicks is how old the newest tick may be for a node that tells which were never issued.
const tellsTicks = time.Second

// CheckSeenTick refuses a tick that the cluster can't have issued, which would hold the append back for long.
func (a *Applied) CheckSeenTick(seen ids.Tick) error {
	last, _ := a.leader.LastTick()
	newest := max(last, ids.Tick(a.Current.Load().State.TickCeiling), ids.Tick(time.Now().UnixMicro()))
	if seen > newest+futureTicks {
		// Ticks may be far ahead of this clock: a leader's clock was. Only a node that has heard the newest can tell.
		if err := a.Fresh(tellsTicks); err != nil {
			return err
		}
		if last == 0 {
			return fault.New(fault.Unavailable, "this node has not received a tick from the cluster's leader yet; retry, or use another node").WithReason(ReasonTooStale)
		}
		return fault.New(fault.Invalid, "tick %d was never issued; it is more than a minute in the future", seen).WithReason("TICK_IN_FUTURE")
	}
	return nil
}

// CheckNotLost refuses ticks that a restore has lost. A client that names one has seen changes that this cluster does not have.
func (a *Applied) CheckNotLost(ticks ...ids.Tick) error {
	st := a.Current.Load().State
	for _, t := range ticks {
		if err := catalog.CheckNotLost(st, t); err != nil {
			return err
		}
	}
	return nil
}

// lastTickHeard is the newest tick that the leader has sent, and when it came; before the first one, 0 and the node's start, from
// when on it could have come.
func (a *Applied) lastTickHeard() (ids.Tick, time.Time) {
	last, at := a.leader.LastTick()
	if at.IsZero() {
		at = a.began
	}
	return last, at
}

// TickAge is how long ago a tick was the newest: ticks are the cluster's microseconds, so that no two machines' clocks
// are compared. Only a node that has received no tick since its start uses its own clock, because it may have been down for any time.
func (a *Applied) TickAge(tick ids.Tick) time.Duration {
	last, at := a.lastTickHeard()
	age := time.Since(at)
	if last == 0 {
		return max(age, time.Since(time.UnixMicro(int64(tick))))
	}
	if tick < last {
		age += time.Duration(last-tick) * time.Microsecond
	}
	return age
}

// Fresh refuses to answer once the cluster's clock has stood still for longer than maxStaleness: this node is cut off, or
// there is no leader.
func (a *Applied) Fresh(maxStaleness time.Duration) error {
	_, at := a.lastTickHeard()
	if age := time.Since(at); age > maxStaleness {
		return fault.New(fault.Unavailable, "this node has received no tick from the cluster's leader for %v, which exceeds max_staleness (%v); use another node",
			age.Round(time.Second), maxStaleness).WithReason(ReasonTooStale)
	}
	return nil
}

// InEffect waits for the first tick at which what was changed at a Raft index is in effect.
func (a *Applied) InEffect(ctx context.Context, index uint64) (first ids.Tick, err error) {
	err = a.Await(ctx, func(*Snapshot) (ok bool, _ error) {
		if _, first, ok = a.Clock.Change(index); !ok {
			a.leader.WantTick()
		}
		return ok, nil
	})
	return first, err
}

// View finds a view by name.
func (a *Applied) View(ctx context.Context, name string) (*sql.Object, error) {
	var o *sql.Object
	_, err := a.Lookup(ctx, func(c *Snapshot) bool {
		o = c.ByName[name]
		return o != nil
	})
	switch {
	case err != nil:
		return nil, err
	case o == nil:
		return nil, fault.SQL(fault.NotFound, "42P01", "unknown view %q; SHOW VIEWS lists them", name).WithReason("UNKNOWN_VIEW")
	case o.Kind == syntax.ObjectPlainView:
		return nil, fault.SQL(fault.Invalid, "42809", "%q is not a materialized view; create a MATERIALIZED VIEW over it, and subscribe to that", name).WithReason("NOT_A_VIEW")
	case o.Kind == syntax.ObjectStream:
		return nil, fault.SQL(fault.Invalid, "42809", "%q is a stream; create a materialized view over it, or read it with millrace read", name).WithReason("NOT_A_VIEW")
	}
	return o, nil
}

// CreatedTick is the first tick at which a view can be read.
func (a *Applied) CreatedTick(o *sql.Object) ids.Tick {
	if v := a.Current.Load().Views[ids.StreamID(o.ID)]; v != nil {
		return ids.Tick(v.CreatedTick)
	}
	return 0
}
