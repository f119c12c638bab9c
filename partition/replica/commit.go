package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/invariants"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record/formats"
)

// A transaction of this cluster's own has batches in any logs, and counts in all of them at one tick. Its last batch in a log prepares it there: the
// primary's answer has a bound, and no tick from that bound on closes in the partition before the transaction has ended there. So whoever decides
// may take any tick from the highest bound on: nobody has read it yet. ../DESIGN.md says why that is enough.

// ownTransaction is one that hasn't ended, as the primary of a partition knows it.
type ownTransaction struct {
	id        uint64
	streams   []ids.StreamID // with batches of it
	bound     ids.Tick       // the least of its batches'; 0: it isn't prepared
	inherited bool           // begun under another primary, or before a restart: which keys it changes isn't known
	decided   bool
	tick      ids.Tick // from which on it counts; 0: it is aborted
	keys      []lockedKey
	claims    []heldClaim
	ends      []ids.StreamID // tables in which a Kafka producer's transaction ends with it; see AppendRequest.Ends
	markers   []*Request     // of that one, as the decision brings them
	since     time.Duration  // when it was last heard of
	asked     time.Duration  // when it was last asked how it ends; 0: never
	done      []func(AppendResult, error)
}

const (
	// askAfter is how long a prepared transaction may be undecided before it is asked how it ends: whoever commits it may be gone, and ticks
	// wait.
	askAfter = 500 * time.Millisecond
	// idleAfter is the same for one that isn't prepared, and makes nobody wait but retention.
	idleAfter = 30 * time.Second
)

// ownOf finds a transaction.
func (ps *primaryState) ownOf(id uint64) *ownTransaction {
	if i := slices.IndexFunc(ps.own, func(x *ownTransaction) bool { return x.id == id }); i >= 0 {
		return ps.own[i]
	}
	return nil
}

// inherit finds the transactions that an earlier primary, or process, has left open.
func (r *Replica) inherit(now time.Duration) {
	ps := &r.primary
	for s, st := range r.streams {
		for _, t := range st.open {
			if !logformat.IsClusterTxn(t.producer) || t.end != 0 {
				continue
			}
			x := ps.ownOf(t.producer)
			if x == nil {
				x = &ownTransaction{id: t.producer, inherited: true, since: now}
				ps.own = append(ps.own, x)
			}
			x.streams = append(x.streams, s)
			x.prepare(t.bound)
		}
	}
	for _, x := range ps.own {
		slices.Sort(x.streams)
	}
	slices.SortFunc(ps.own, func(a, b *ownTransaction) int { return compareIDs(a.id, b.id) })
}

func compareIDs(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func (x *ownTransaction) prepare(bound ids.Tick) {
	if bound != 0 && (x.bound == 0 || bound < x.bound) {
		x.bound = bound
	}
}

// admitOwn notes in e what a batch is to its transaction. False: it was refused.
func (r *Replica) admitOwn(now time.Duration, q *Request, e *entry) bool {
	ps, st := &r.primary, r.streams[q.Stream]
	e.Flags |= logformat.FlagTransactional
	if st == nil || st.openOf(q.Producer) < 0 {
		e.Flags |= logformat.FlagBegins
		if st != nil && len(st.open) >= maxOpenTransactions {
			r.refuse(q, fault.New(fault.Exhausted, "partition %d: %d transactions are open in stream %d; retry when some have ended", r.id, len(st.open), q.Stream).
				WithRetryAfter(100*time.Millisecond))
			return false
		}
	}
	x := ps.ownOf(q.Producer)
	if x != nil && x.decided {
		r.refuse(q, fault.New(fault.Conflict, "partition %d: the transaction has ended", r.id).WithReason(ReasonEnded))
		return false
	}
	if x == nil {
		x = &ownTransaction{id: q.Producer}
		ps.own = append(ps.own, x)
	}
	x.since, x.ends = now, append(x.ends, q.Ends...)
	if !slices.Contains(x.streams, q.Stream) {
		x.streams = append(x.streams, q.Stream)
	}
	r.lockTables(x, q.Locks)
	if q.Prepares {
		e.Bound = max(ps.newest, ps.open)
		x.prepare(e.Bound)
	}
	return true
}

// EndTransaction commits a cluster transaction at a tick, or aborts it if tick is 0. since is the epoch in which it was prepared; a primary of an earlier
// epoch rejects the call. markers end Kafka transactions at the same tick. done is called once the outcome is committed here.
func (r *Replica) EndTransaction(now time.Duration, id uint64, tick ids.Tick, since ids.Epoch, markers []*Request, done func(AppendResult, error)) {
	ps := &r.primary
	if r.role != RolePrimary || r.Epoch() < since || ps.superseded {
		for _, q := range markers {
			r.refuse(q, r.MovedError())
		}
		r.fx.Done = append(r.fx.Done, Completion{Done: done, Err: r.MovedError()})
		return
	}
	x := ps.ownOf(id)
	if x == nil {
		r.unblockEnds(id)
		// Mostly the markers are there already, and others change nothing.
		for _, q := range markers {
			r.Append(now, q)
		}
		r.awaitEnd(id, done)
		return
	}
	if invariants.Enabled && x.decided && x.tick != tick {
		invariants.Failed("partition %d: transaction %d ends at tick %d, then at %d", r.id, id, x.tick, tick)
	}
	r.refuseMarkers(x, fault.New(fault.Unavailable, "partition %d: the transaction's outcome was submitted again", r.id))
	x.decided, x.tick, x.markers, x.done = true, tick, markers, append(x.done, done)
	r.moveOn(now)
}

// unblockEnds refuses what waits of a transaction that has ended.
func (r *Replica) unblockEnds(id uint64) {
	ps := &r.primary
	ps.blocked = slices.DeleteFunc(ps.blocked, func(q *Request) bool {
		over := q.InClusterTxn() && q.Producer == id
		if over {
			r.refuse(q, fault.New(fault.Conflict, "partition %d: the transaction has ended", r.id).WithReason(ReasonEnded))
		}
		return over
	})
}

func (r *Replica) refuseMarkers(x *ownTransaction, err error) {
	for _, q := range x.markers {
		r.refuse(q, err)
	}
	x.markers = nil
}

// takesMarkers tells whether the producers' records can take the markers now: see the bound in admitKafka. Their clients have heard of all that they wrote
// before they commit, so this is for batches that come late.
func (r *Replica) takesMarkers(x *ownTransaction) bool {
	return !slices.ContainsFunc(x.markers, func(q *Request) bool {
		rec, err := r.producers.get(logformat.ProducerKey{Stream: q.Stream, ID: q.Producer}, r.opDone)
		return err == nil && rec.Full(r.commit)
	})
}

// awaitEnd answers for a transaction that has ended here, or was never here, once its marker is committed.
func (r *Replica) awaitEnd(id uint64, done func(AppendResult, error)) {
	last := logformat.LSN(0)
	for _, st := range r.streams {
		for _, t := range st.open {
			if t.producer == id {
				last = max(last, t.end)
			}
		}
	}
	if e := r.tail.at(last); last > r.commit && e != nil {
		e.wait(waiter{done: done})
		return
	}
	r.fx.Done = append(r.fx.Done, Completion{Done: done})
}

// moveOn opens the newest tick, or the highest that the transactions allow: one that is undecided may yet count from its bound on, and the markers
// of the decided ones are stamped with their ticks.
func (r *Replica) moveOn(now time.Duration) {
	ps := &r.primary
	if ps.newest == 0 || r.awaitsStartupCheck() {
		return
	}
	if ps.open == 0 {
		ps.open = r.firstOpen()
	}
	for {
		limit, next := ps.newest, (*ownTransaction)(nil)
		ps.crowded = false
		for _, x := range ps.own {
			switch {
			case !x.decided && x.bound != 0:
				limit = min(limit, x.bound)
			case x.decided && !r.takesMarkers(x):
				limit, ps.crowded = min(limit, x.bound), true
			case x.decided && (next == nil || x.tick < next.tick):
				next = x
			}
		}
		if next == nil || next.tick > limit {
			r.openTick(limit)
			break
		}
		r.openTick(next.tick)
		r.mark(now, next)
	}
	r.release(now)
	r.closeTicks()
}

// firstOpen is the tick that a new primary opens first. The one before may have closed all that were issued before the epoch; but not
// from the bound of a transaction on that hasn't ended in this log.
func (r *Replica) firstOpen() ids.Tick {
	first := r.primary.newest
	for _, x := range r.primary.own {
		if x.bound != 0 {
			first = min(first, x.bound)
		}
	}
	return max(first, r.lastTick)
}

// openTick closes the open tick once all that is in the log now is committed, and opens t, if that is later.
func (r *Replica) openTick(t ids.Tick) {
	ps := &r.primary
	if t <= ps.open {
		return
	}
	if n := len(ps.closing); n > 0 && (ps.closing[n-1].end == r.end || n >= maxClosing) {
		ps.closing[n-1] = pendingClose{ps.open, r.end}
	} else {
		ps.closing = append(ps.closing, pendingClose{ps.open, r.end})
	}
	ps.open = t
}

// mark ends a decided transaction in all its logs here, at the open tick.
func (r *Replica) mark(now time.Duration, x *ownTransaction) {
	ps := &r.primary
	if invariants.Enabled && x.tick != 0 && (x.tick != ps.open || x.tick < x.bound) {
		invariants.Failed("partition %d: transaction %d with bound %d commits at tick %d, but tick %d is open", r.id, x.id, x.bound, x.tick, ps.open)
	}
	ps.own = slices.DeleteFunc(ps.own, func(o *ownTransaction) bool { return o == x })
	// The producers' markers come first: a primary that finds only some of them finds the transaction open as well, and asks.
	for _, q := range x.markers {
		r.admit(now, q)
	}
	var last *entry
	for _, s := range x.streams {
		st := r.streams[s]
		if st == nil {
			continue // dropped
		}
		if i := st.openOf(x.id); i >= 0 {
			last = r.marker(now, s, st, &st.open[i], x.tick != 0)
		}
	}
	r.unlock(x)
	for _, done := range x.done {
		if last != nil {
			last.wait(waiter{done: done})
		} else {
			r.fx.Done = append(r.fx.Done, Completion{Done: done})
		}
	}
	// What was held back for its sake must not close before everybody in sync knows the end: the next primary goes by its log.
	for i := range ps.closing {
		if x.bound != 0 && ps.closing[i].tick >= x.bound {
			ps.closing[i].end = r.end
		}
	}
	if len(ps.blocked) > 0 {
		r.unblock(now)
	}
}

var markerPayload = logformat.MarkerPayload()

// marker appends the end of a transaction to a log.
func (r *Replica) marker(now time.Duration, s ids.StreamID, st *streamLog, t *transaction, commits bool) *entry {
	e := &entry{at: now, Entry: logformat.Entry{Payload: markerPayload, Header: logformat.Header{
		Stream: s, Base: st.next, Count: 1, Producer: t.producer, Sequence: uint64(st.next - t.first), Bound: t.bound, Flags: logformat.FlagTransactional | logformat.FlagControl,
		StreamBytes: st.nextBytes, HighestTimestamp: st.highest, Uncompressed: uint32(len(markerPayload)), PayloadLen: uint32(len(markerPayload)), PayloadCRC: formats.Checksum(markerPayload),
	}}}
	if commits {
		e.Flags |= logformat.FlagCommits
	}
	r.enter(now, e, 0)
	return e
}

// askEnds asks how transactions end that have been open for too long. Whoever is asked decides, if nobody has.
func (r *Replica) askEnds(now time.Duration) {
	for _, x := range r.primary.own {
		after := idleAfter
		switch {
		case x.inherited && (x.bound != 0 || logformat.IsBulk(x.id)): // an inherited bulk transaction cannot continue, and blocks its tables
			after = 0
		case x.bound != 0:
			after = askAfter
		}
		if !x.decided && now-x.since >= after && (x.asked == 0 || now-x.asked >= askAfter) {
			x.asked = max(now, 1)
			r.fx.Unresolved = append(r.fx.Unresolved, x.id)
		}
	}
}

// blockedBy returns the lowest bound of what hasn't ended; no tick from there on may close.
func (ps *primaryState) blockedBy() ids.Tick {
	least := ^ids.Tick(0)
	for _, x := range ps.own {
		if x.bound != 0 {
			least = min(least, x.bound)
		}
	}
	return least
}
