package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition/logformat"
)

// MaxKeys bounds the keys or claims that are locked individually in a log. Beyond it, a transaction locks the whole log. A primary remembers up
// to twice as many changed keys.
const MaxKeys = 1 << 16

// changes is what a primary knows of who changed which keys of a log last, for appends on the condition that nobody has since a tick. It is in memory
// alone: a new primary takes all that was there before for changed at that time.
type changes struct {
	known      ids.Tick // changes up to here aren't told apart by key
	young, old map[uint64]ids.Tick
	oldest     ids.Tick                // the highest in old
	newest     ids.Tick                // the highest in young
	locks      map[uint64]uint64       // keys that a transaction has changed that hasn't ended: its id
	claims     map[uint64]*claimants   // by fact; see Claims
	pending    map[uint64]*pendingKeys // of open Kafka transactions, by producer
	all        uint64                  // a transaction that has changed, or claims, more than MaxKeys; 0: none
}

// lockedKey is a key that a transaction holds; all: the whole log.
type lockedKey struct {
	stream ids.StreamID
	key    uint64
	all    bool
}

// changedAfter reports whether a key has a recorded change after a tick. It avoids the lookups that cannot find one, which would miss the CPU cache.
func (c *changes) changedAfter(key uint64, t ids.Tick) bool {
	return c.newest > t && c.young[key] > t || c.oldest > t && c.old[key] > t
}

// note remembers a change.
func (c *changes) note(key uint64, t ids.Tick) {
	if len(c.young) >= MaxKeys {
		c.known = max(c.known, c.oldest)
		clear(c.old)
		c.old, c.oldest, c.young, c.newest = c.young, c.newest, c.old, 0
	}
	if c.young == nil {
		c.young = map[uint64]ids.Tick{}
	}
	c.young[key], c.newest = t, max(c.newest, t)
}

// changesOf returns what is known of a log, from now on.
func (r *Replica) changesOf(s ids.StreamID, st *streamLog) *changes {
	ps := &r.primary
	c := ps.changes[s]
	if c == nil {
		c = &changes{locks: map[uint64]uint64{}}
		if st != nil {
			if c.known = st.lastTick; st.next > st.committed {
				c.known = r.lastTick
			}
		}
		if ps.changes == nil {
			ps.changes = map[ids.StreamID]*changes{}
		}
		ps.changes[s] = c
	}
	c.known = max(c.known, r.lastOldTick(s))
	return c
}

// changed tells whether an append comes too late for its condition: somebody has changed its keys (without keys: the log) since the tick, or is about
// to, in a transaction that hasn't ended. For the latter's sake a transaction's batch without a condition is refused too.
func (r *Replica) changed(q *Request) bool {
	if q.InClusterTxn() && !logformat.IsBulk(q.Producer) && r.lockedByBulk(q.Stream) {
		return true
	}
	if q.UnchangedSince == 0 && (!q.InClusterTxn() || len(q.Keys) == 0) {
		return false
	}
	st := r.streams[q.Stream]
	for _, x := range r.primary.own {
		if x.id != q.Producer && (slices.Contains(x.streams, q.Stream) && (x.inherited || len(q.Keys) == 0) || r.endsIn(x, q.Stream)) {
			return true
		}
	}
	if len(q.Keys) == 0 {
		return q.UnchangedSince < r.lastOldTick(q.Stream) || st != nil && (st.next > st.committed || st.lastTick > q.UnchangedSince)
	}
	c := r.changesOf(q.Stream, st)
	if q.UnchangedSince != 0 && max(c.known, r.primary.definedTicks[q.Stream]) > q.UnchangedSince || c.all != 0 && c.all != q.Producer {
		return true
	}
	for _, k := range q.Keys {
		if by := c.locks[k]; by != 0 && by != q.Producer || q.UnchangedSince != 0 && c.changedAfter(k, q.UnchangedSince) || c.relied(k, q.Producer) {
			return true
		}
	}
	return false
}

// relied tells whether a transaction besides one relies on a row.
func (c *changes) relied(key, but uint64) bool {
	by := c.claims[key]
	return by != nil && others(by.relying, but)
}

// noteChange remembers what an append has changed.
func (r *Replica) noteChange(q *Request, t ids.Tick) {
	c := r.primary.changes[q.Stream]
	if q.InClusterTxn() && len(q.Keys) > 0 {
		c = r.changesOf(q.Stream, r.streams[q.Stream])
	}
	switch {
	case q.Claims != nil:
		r.claim(r.primary.ownOf(q.Producer), q, c)
	case c == nil || q.IsCopy: // nobody asks for it; a copy changes nothing
	case q.InClusterTxn() && len(q.Keys) > 0:
		r.lock(r.primary.ownOf(q.Producer), q, c)
	case len(q.Keys) == 0:
		c.known = max(c.known, t)
	default:
		for _, k := range q.Keys {
			c.note(k, t)
		}
	}
}

// lock lets a transaction hold the keys that it has changed until it ends.
func (r *Replica) lock(x *ownTransaction, q *Request, c *changes) {
	for _, k := range q.Keys {
		switch {
		case c.all == x.id:
			return
		case len(c.locks) >= MaxKeys:
			c.all = x.id
			x.keys = append(x.keys, lockedKey{stream: q.Stream, all: true})
			return
		case c.locks[k] == 0:
			c.locks[k] = x.id
			x.keys = append(x.keys, lockedKey{stream: q.Stream, key: k})
		}
	}
}

// unlock lets go of them, at the tick from which on they are changed.
func (r *Replica) unlock(x *ownTransaction) {
	r.unclaim(x)
	for _, k := range x.keys {
		c := r.primary.changes[k.stream]
		switch {
		case c == nil:
		case k.all:
			c.all, c.known = 0, max(c.known, x.tick)
		default:
			delete(c.locks, k.key)
			if x.tick != 0 {
				c.note(k.key, x.tick)
			}
		}
	}
	if x.inherited {
		for _, s := range x.streams {
			if c := r.primary.changes[s]; c != nil {
				c.known = max(c.known, x.tick)
			}
		}
	}
}

// mustWait tells whether an append without a condition has to wait for a transaction that changes the same rows of a table (without keys: any): it would be
// overwritten by what hasn't seen it.
func (r *Replica) mustWait(q *Request) bool {
	ps := &r.primary
	if len(q.Ends) > 0 {
		return slices.ContainsFunc(ps.own, func(x *ownTransaction) bool {
			return x.id != q.Producer && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool { return slices.Contains(q.Ends, s) })
		})
	}
	if len(ps.own) == 0 && len(ps.blocked) == 0 || q.UnchangedSince != 0 || q.IsCopy || q.InClusterTxn() {
		return false
	}
	if def := r.cat.Streams[q.Stream]; def == nil || len(def.Stream.GetPrimaryKey()) == 0 {
		return false
	}
	if slices.ContainsFunc(ps.blocked, func(o *Request) bool { return o.Stream == q.Stream }) {
		return true // its producer's batches must not pass each other
	}
	c := ps.changes[q.Stream]
	return slices.ContainsFunc(ps.own, func(x *ownTransaction) bool {
		return slices.Contains(x.streams, q.Stream) && (x.inherited || len(q.Keys) == 0 || c == nil || c.all == x.id ||
			slices.ContainsFunc(q.Keys, func(k uint64) bool { return c.locks[k] == x.id || c.relied(k, 0) }))
	})
}

// endsIn tells whether a Kafka producer's transaction is about to end in a table with x. What an earlier primary has prepared may end in any.
func (r *Replica) endsIn(x *ownTransaction, table ids.StreamID) bool {
	return slices.Contains(x.ends, table) || x.inherited && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool {
		def := r.cat.Streams[s]
		return def.GetInternal() && def.GetStream().GetName() == internaltable.Ends
	})
}

// givesWay tells whether a transaction comes to a table where the end of a Kafka producer's waits for others: with ever more of them it would wait for ever.
func (r *Replica) givesWay(q *Request) bool {
	if len(r.primary.blocked) == 0 || len(q.Ends) > 0 {
		return false
	}
	if x := r.primary.ownOf(q.Producer); x != nil && slices.Contains(x.streams, q.Stream) {
		return false
	}
	return slices.ContainsFunc(r.primary.blocked, func(o *Request) bool { return slices.Contains(o.Ends, q.Stream) })
}

// tables returns those of some logs that are a table's.
func (r *Replica) tables(logs []ids.StreamID) (out []ids.StreamID) {
	for _, s := range logs {
		if len(r.cat.Streams[s].GetStream().GetPrimaryKey()) > 0 {
			out = append(out, s)
		}
	}
	return out
}

// block holds an append back until the transactions have ended that it waits for.
func (r *Replica) block(now time.Duration, q *Request) {
	ps := &r.primary
	if len(ps.blocked) >= maxHeld {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d appends are waiting for transactions to end; retry", r.id, len(ps.blocked)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	if q.deadline == 0 {
		q.deadline = now + r.opt.HoldWait
	}
	ps.blocked = append(ps.blocked, q)
}

// unblock looks at them again, in their order.
func (r *Replica) unblock(now time.Duration) {
	ps := &r.primary
	all := ps.blocked
	ps.blocked = nil
	for _, q := range all {
		r.Append(now, q)
	}
}

// Unchanged reports whether the row with a key hash is certain not to have changed after tick since. width is the number of partitions by which the
// caller placed the key. heard is the newest tick that the caller has seen, which a deposed primary has not received.
func (r *Replica) Unchanged(log ids.StreamID, width int, key uint64, since, heard ids.Tick) bool {
	ps, def := &r.primary, r.cat.Streams[log]
	if catalog.IsFenced(def) || wasWidened(def) && uint32(width) != r.cat.WidthOf(def) { // the key may already be written elsewhere
		return false
	}
	return !r.removed && r.role == RolePrimary && !ps.superseded && ps.newest >= heard && ps.established &&
		!r.changed(&Request{Header: logformat.Header{Stream: log}, UnchangedSince: since, Keys: []uint64{key}})
}
