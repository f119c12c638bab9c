package partition

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
)

// maxKeys bounds the changed keys that a primary knows of a log, twice over, and those that one transaction holds by themselves: beyond, it holds
// the whole log.
const maxKeys = 1 << 16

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
	all        uint64                  // a transaction that has changed, or claims, more than maxKeys; 0: none
}

// lockedKey is a key that a transaction holds; all: the whole log.
type lockedKey struct {
	stream ids.StreamID
	key    uint64
	all    bool
}

func (c *changes) last(key uint64) ids.Tick { return max(c.young[key], c.old[key]) }

// note remembers a change.
func (c *changes) note(key uint64, t ids.Tick) {
	if len(c.young) >= maxKeys {
		c.known = max(c.known, c.oldest)
		c.old, c.oldest, c.young, c.newest = c.young, c.newest, nil, 0
	}
	if c.young == nil {
		c.young = map[uint64]ids.Tick{}
	}
	c.young[key], c.newest = t, max(c.newest, t)
}

// changesOf returns what is known of a log, from now on.
func (r *replica) changesOf(s ids.StreamID, st *streamLog) *changes {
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
func (r *replica) changed(q *appendReq) bool {
	if q.own() && !IsBulk(q.producer) && r.lockedByBulk(q.stream) {
		return true
	}
	if q.since == 0 && (!q.own() || len(q.keys) == 0) {
		return false
	}
	st := r.streams[q.stream]
	for _, x := range r.primary.own {
		if x.id != q.producer && (slices.Contains(x.streams, q.stream) && (x.inherited || len(q.keys) == 0) || r.endsIn(x, q.stream)) {
			return true
		}
	}
	if len(q.keys) == 0 {
		return q.since < r.lastOldTick(q.stream) || st != nil && (st.next > st.committed || st.lastTick > q.since)
	}
	c := r.changesOf(q.stream, st)
	if q.since != 0 && c.known > q.since || c.all != 0 && c.all != q.producer {
		return true
	}
	for _, k := range q.keys {
		if by := c.locks[k]; by != 0 && by != q.producer || q.since != 0 && c.last(k) > q.since || c.relied(k, q.producer) {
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
func (r *replica) noteChange(q *appendReq, t ids.Tick) {
	c := r.primary.changes[q.stream]
	if q.own() && len(q.keys) > 0 {
		c = r.changesOf(q.stream, r.streams[q.stream])
	}
	switch {
	case q.claims != nil:
		r.claim(r.primary.ownOf(q.producer), q, c)
	case c == nil || q.copy: // nobody asks for it; a copy changes nothing
	case q.own() && len(q.keys) > 0:
		r.lock(r.primary.ownOf(q.producer), q, c)
	case len(q.keys) == 0:
		c.known = max(c.known, t)
	default:
		for _, k := range q.keys {
			c.note(k, t)
		}
	}
}

// lock lets a transaction hold the keys that it has changed until it ends.
func (r *replica) lock(x *ownTransaction, q *appendReq, c *changes) {
	for _, k := range q.keys {
		switch {
		case c.all == x.id:
			return
		case len(c.locks) >= maxKeys:
			c.all = x.id
			x.keys = append(x.keys, lockedKey{stream: q.stream, all: true})
			return
		case c.locks[k] == 0:
			c.locks[k] = x.id
			x.keys = append(x.keys, lockedKey{stream: q.stream, key: k})
		}
	}
}

// unlock lets go of them, at the tick from which on they are changed.
func (r *replica) unlock(x *ownTransaction) {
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
func (r *replica) mustWait(q *appendReq) bool {
	ps := &r.primary
	if len(q.ends) > 0 {
		return slices.ContainsFunc(ps.own, func(x *ownTransaction) bool {
			return x.id != q.producer && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool { return slices.Contains(q.ends, s) })
		})
	}
	if len(ps.own) == 0 && len(ps.blocked) == 0 || q.since != 0 || q.copy || q.own() {
		return false
	}
	if def := r.cat.streams[q.stream]; def == nil || len(def.Stream.GetPrimaryKey()) == 0 {
		return false
	}
	if slices.ContainsFunc(ps.blocked, func(o *appendReq) bool { return o.stream == q.stream }) {
		return true // its producer's batches must not pass each other
	}
	c := ps.changes[q.stream]
	return slices.ContainsFunc(ps.own, func(x *ownTransaction) bool {
		return slices.Contains(x.streams, q.stream) && (x.inherited || len(q.keys) == 0 || c == nil || c.all == x.id ||
			slices.ContainsFunc(q.keys, func(k uint64) bool { return c.locks[k] == x.id || c.relied(k, 0) }))
	})
}

// endsIn tells whether a Kafka producer's transaction is about to end in a table with x. What an earlier primary has prepared may end in any.
func (r *replica) endsIn(x *ownTransaction, table ids.StreamID) bool {
	return slices.Contains(x.ends, table) || x.inherited && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool {
		def := r.cat.streams[s]
		return def.GetInternal() && def.GetStream().GetName() == internaltable.Ends
	})
}

// givesWay tells whether a transaction comes to a table where the end of a Kafka producer's waits for others: with ever more of them it would wait for ever.
func (r *replica) givesWay(q *appendReq) bool {
	if len(r.primary.blocked) == 0 || len(q.ends) > 0 {
		return false
	}
	if x := r.primary.ownOf(q.producer); x != nil && slices.Contains(x.streams, q.stream) {
		return false
	}
	return slices.ContainsFunc(r.primary.blocked, func(o *appendReq) bool { return slices.Contains(o.ends, q.stream) })
}

// tables returns those of some logs that are a table's.
func (r *replica) tables(logs []ids.StreamID) (out []ids.StreamID) {
	for _, s := range logs {
		if len(r.cat.streams[s].GetStream().GetPrimaryKey()) > 0 {
			out = append(out, s)
		}
	}
	return out
}

// block holds an append back until the transactions have ended that it waits for.
func (r *replica) block(now time.Duration, q *appendReq) {
	ps := &r.primary
	if len(ps.blocked) >= maxHeld {
		r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d appends are waiting for transactions to end; retry", r.id, len(ps.blocked)).
			WithRetryAfter(20*time.Millisecond))
		return
	}
	if q.deadline == 0 {
		q.deadline = now + r.opt.holdWait
	}
	ps.blocked = append(ps.blocked, q)
}

// unblock looks at them again, in their order.
func (r *replica) unblock(now time.Duration) {
	ps := &r.primary
	all := ps.blocked
	ps.blocked = nil
	for _, q := range all {
		r.append(now, q)
	}
}
