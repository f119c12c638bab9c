package replica

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// MaxKeys bounds the keys or claims that are locked individually in a log. Beyond it, a transaction locks the whole log. A primary remembers up
// to twice as many changed keys.
const MaxKeys = 1 << 16

// conflictTracker detects write conflicts on a primary. It tracks changed and locked keys, claims (claims.go) and reservations (reserve.go).
// All of that is only in memory, so a new primary treats every key as changed at the last tick of its log.
type conflictTracker struct {
	log  *entryLog
	txns *clusterTxns

	changes map[ids.StreamID]*changes
	began   ids.Tick // no earlier primary has appended after it; 0: not known yet

	definedAt    uint64                    // the Raft index up to which definedTicks is complete
	definedTicks map[ids.StreamID]ids.Tick // by table, a tick that has its current definition
}

// changes is the state of one log in a conflictTracker.
type changes struct {
	known      ids.Tick // any key may have changed through this tick
	forgotten  ids.Tick // as known, but it ignores appends without keys, which never come from SQL
	shared     ids.Tick // the newest commit of a transaction that has locked rows FOR SHARE
	young, old map[uint64]ids.Tick
	oldest     ids.Tick                // the highest in old
	newest     ids.Tick                // the highest in young
	locks      map[uint64]uint64       // by key, the open transaction that has changed it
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

// usedAfter is changedAfter, but also counts a lock FOR SHARE.
func (c *changes) usedAfter(key uint64, t ids.Tick) bool {
	return c.changedAfter(key, t) || c.shared > t && c.changedAfter(SharedFact(key), t)
}

// forgetThrough treats all keys as changed through a tick.
func (c *changes) forgetThrough(t ids.Tick) {
	c.known, c.forgotten = max(c.known, t), max(c.forgotten, t)
}

// note remembers a change.
func (c *changes) note(key uint64, t ids.Tick) {
	if len(c.young) >= MaxKeys {
		c.forgetThrough(c.oldest)
		clear(c.old)
		c.old, c.oldest, c.young, c.newest = c.young, c.newest, c.old, 0
	}
	if c.young == nil {
		c.young = map[uint64]ids.Tick{}
	}
	c.young[key], c.newest = t, max(c.newest, t)
}

// changesOf returns the state of a log, and starts to track it if necessary.
func (ct *conflictTracker) changesOf(s ids.StreamID, st *streamLog) *changes {
	c := ct.changes[s]
	if c == nil {
		c = &changes{locks: map[uint64]uint64{}}
		if st != nil {
			if c.known = st.lastTick; st.next > st.committed {
				c.known = ct.log.lastTick
			}
			c.forgotten = min(c.known, cmp.Or(ct.began, c.known)) // SQL has not written to the log since, or it would be tracked
		}
		if ct.changes == nil {
			ct.changes = map[ids.StreamID]*changes{}
		}
		ct.changes[s] = c
	}
	c.forgetThrough(ct.lastOldTick(s))
	return c
}

// forget drops the state of a log that has been deleted.
func (ct *conflictTracker) forget(s ids.StreamID) { delete(ct.changes, s) }

// changed reports whether an append's condition fails: its keys have changed since its tick, or an open transaction is changing them. An append
// without keys stands for the whole log. An open transaction also conflicts with another transaction's unconditional batch.
func (ct *conflictTracker) changed(q *Request) bool {
	if q.InClusterTxn() && !logformat.IsBulk(q.Producer) && ct.txns.lockedByBulk(q.Stream) {
		return true
	}
	if q.UnchangedSince == 0 && (!q.InClusterTxn() || len(q.Keys) == 0) {
		return false
	}
	st := ct.log.streams[q.Stream]
	for _, x := range ct.txns.open {
		if x.id != q.Producer && (slices.Contains(x.streams, q.Stream) && (x.inherited || len(q.Keys) == 0) || ct.txns.endsIn(x, q.Stream)) {
			return true
		}
	}
	if len(q.Keys) == 0 {
		return q.UnchangedSince < ct.lastOldTick(q.Stream) || st != nil && (st.next > st.committed || st.lastTick > q.UnchangedSince)
	}
	c := ct.changesOf(q.Stream, st)
	if q.UnchangedSince != 0 && max(c.known, ct.definedTicks[q.Stream]) > q.UnchangedSince || c.all != 0 && c.all != q.Producer {
		return true
	}
	for _, k := range q.Keys {
		if by := c.locks[k]; by != 0 && by != q.Producer || q.UnchangedSince != 0 && c.usedAfter(k, q.UnchangedSince) || c.relied(k, q.Producer) {
			return true
		}
	}
	return false
}

// relied reports whether a transaction other than but relies on a row.
func (c *changes) relied(key, but uint64) bool {
	by := c.claims[key]
	return by != nil && others(by.relying, but)
}

// noteChange records the keys or claims of a batch that was appended in tick t.
func (ct *conflictTracker) noteChange(q *Request, t ids.Tick) {
	c := ct.changes[q.Stream]
	if q.InClusterTxn() && len(q.Keys) > 0 {
		c = ct.changesOf(q.Stream, ct.log.streams[q.Stream])
	}
	switch {
	case q.Claims != nil:
		ct.claim(ct.txns.find(q.Producer), q, c)
	case c == nil || q.IsCopy: // the log is not tracked, or the batch changes no row
	case q.InClusterTxn() && len(q.Keys) > 0:
		ct.lock(ct.txns.find(q.Producer), q, c)
	case len(q.Keys) == 0:
		c.known = max(c.known, t)
	default:
		for _, k := range q.Keys {
			c.note(k, t)
		}
	}
}

// lock holds a batch's keys for its transaction.
func (ct *conflictTracker) lock(x *clusterTxn, q *Request, c *changes) {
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

// unlock releases the keys and claims of a transaction that has ended. If it has committed, they count as changed at its commit tick.
func (ct *conflictTracker) unlock(x *clusterTxn) {
	ct.unclaim(x)
	for _, k := range x.keys {
		c := ct.changes[k.stream]
		switch {
		case c == nil:
		case k.all:
			c.all = 0
			c.forgetThrough(x.tick)
		default:
			delete(c.locks, k.key)
			if x.tick != 0 {
				c.note(k.key, x.tick)
			}
		}
	}
	if x.inherited {
		for _, s := range x.streams {
			if c := ct.changes[s]; c != nil {
				c.forgetThrough(x.tick)
			}
		}
	}
}

// locked reports whether an open transaction holds, or may hold, one of an append's keys.
func (ct *conflictTracker) locked(q *Request) bool {
	c := ct.changes[q.Stream]
	return slices.ContainsFunc(ct.txns.open, func(x *clusterTxn) bool {
		return slices.Contains(x.streams, q.Stream) && (x.inherited || len(q.Keys) == 0 || c == nil || c.all == x.id ||
			slices.ContainsFunc(q.Keys, func(k uint64) bool { return c.locks[k] == x.id || c.relied(k, 0) }))
	})
}

// lastOldTick returns the tick up to which the keys of a widened table may have been changed in other partitions.
func (ct *conflictTracker) lastOldTick(table ids.StreamID) ids.Tick {
	return ids.Tick(ct.log.cat.Streams[table].GetWidening().GetLastOldTick())
}
